-- Keeps the characters that the database can store and return. EUC_TW and EUC_JIS_2004 accept some that they cannot
-- convert back. The block writes nothing, so its subtransactions take no transaction ids.
DO $$
DECLARE
    candidate bytea;
    storable text := '';
BEGIN
    FOREACH candidate IN ARRAY current_setting('posthaste.characters')::bytea[] LOOP
        BEGIN
            IF convert_to(convert_from(candidate, 'UTF8'), 'UTF8') = candidate THEN
                storable := storable || convert_from(candidate, 'UTF8');
            END IF;
        EXCEPTION WHEN untranslatable_character OR character_not_in_repertoire THEN
            NULL;
        END;
    END LOOP;
    PERFORM set_config('posthaste.characters', storable, true);
END
$$
