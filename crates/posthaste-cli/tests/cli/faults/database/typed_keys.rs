//! A UUID or an integer as the idempotency key of PostgreSQL's enqueue function.

use posthaste_test_macros::needs;

use crate::support::{Engine, Fixture, doctor, postgres_sql};

const UUID: &str = "0a890a5d-ac96-474b-bcce-b302099a8057";

fn postgres() -> Fixture {
    Fixture::many_lanes(Engine::Postgres)
}

/// Runs a statement for each overload that meets a condition. `%s` is its signature.
fn for_overloads(db: &Fixture, condition: &str, statement: &str) {
    db.sql(&format!(
        "DO $$ DECLARE f regprocedure; BEGIN FOR f IN SELECT oid FROM pg_proc
         WHERE pronamespace = '{{}}'::regnamespace AND proname = 'outbox_enqueue' AND {condition}
         LOOP EXECUTE format('{statement}', f); END LOOP; END $$"
    ));
}

/// An outbox as version 0.1.2 left it.
fn released() -> Fixture {
    let db = postgres();
    for_overloads(&db, "proargtypes[6] = 'anyelement'::regtype", "DROP FUNCTION %s");
    db
}

/// The SQLSTATE and message with which a statement fails.
fn error_of(db: &Fixture, statement: &str) -> String {
    db.schema().sql(&format!(
        "DO $$ BEGIN {statement}; EXCEPTION WHEN OTHERS THEN
         PERFORM set_config('test.error', SQLSTATE || ' ' || SQLERRM, false); END $$; SHOW test.error"
    ))
}

#[needs(postgres)]
#[test]
fn a_postgres_key_is_its_text_whatever_its_type() {
    let db = postgres();
    db.sql("CREATE DOMAIN request AS uuid");
    let is_new = |key: &str| {
        db.schema().sql(&format!("SELECT {{}}.outbox_enqueue('e', idempotency_key => {key}) IS NOT NULL"))
    };
    let (uuid, text, domain) =
        (format!("'{UUID}'::uuid"), format!("'{UUID}'"), format!("'{UUID}'::{{}}.request"));
    for (key, expected) in
        [(&*uuid, "t"), (&text, "f"), (&domain, "f"), ("'7'", "t"), ("7", "f"), ("7::int8", "f")]
    {
        assert_eq!(is_new(key), expected, "{key}");
    }
    let mut keys: Vec<_> = db.drain().iter().map(|it| it["idempotency_key"].to_string()).collect();
    keys.sort();
    assert_eq!(keys, [format!("{UUID:?}"), "\"7\"".to_owned()]);
    let delay =
        error_of(&db, "PERFORM {}.outbox_enqueue('e', NULL, NULL, NULL, NULL, NULL, interval '1 hour')");
    assert_eq!(delay, "22023 idempotency_key must be text, a UUID or an integer, not interval");
}

#[needs(postgres)]
#[test]
fn no_postgres_call_is_ambiguous() {
    let db = postgres();
    let mut calls = vec!["'e'::name, idempotency_key => 'k'".to_owned()];
    for event in ["'e'", "'e'::text", "'e'::varchar", "'e'::char(1)"] {
        calls.push(event.to_owned());
        for payload in ["NULL", "'1'", "'1'::text", "'1'::varchar", "'1'::bytea", "'1'::json", "'1'::jsonb"] {
            calls.push(format!("{event}, {payload}"));
            for key in ["NULL", "''", "''::text", "''::varchar", "NULL::uuid", "gen_random_uuid()"] {
                calls.push(format!("{event}, {payload}, 't', 7, NULL, NULL, {key}, NULL"));
                calls.push(format!("idempotency_key => {key}, aggregate_id => '', payload => {payload}, event_type => {event}"));
            }
        }
    }
    let statements: Vec<_> = calls.iter().map(|call| format!("SELECT outbox_enqueue({call})")).collect();
    db.sql(&statements.join(";"));
    assert_eq!(db.schema().sql("SELECT count(*) FROM {}.outbox"), calls.len().to_string());
    let json = "SELECT count(*) FROM {}.outbox WHERE content_type = 'application/json'";
    assert_eq!(
        db.schema().sql(json),
        calls.iter().filter(|call| call.contains("::json")).count().to_string()
    );
    let inferred = "PREPARE call AS SELECT {}.outbox_enqueue($1, $2, $3, $4, $5, $6, $7, $8);
                    SELECT parameter_types FROM pg_prepared_statements";
    assert_eq!(db.schema().sql(inferred), "{text,text,text,text,jsonb,text,text,interval}");
}

#[needs(postgres)]
#[test]
fn migrating_postgres_adds_the_overloads_and_keeps_grants_and_security_definer() {
    let db = released();
    let producer = db.schema().role();
    for_overloads(&db, "true", "REVOKE ALL ON FUNCTION %s FROM PUBLIC");
    for_overloads(&db, "true", "ALTER FUNCTION %s SECURITY DEFINER");
    for_overloads(&db, "proargtypes[1] = 'text'::regtype", "GRANT EXECUTE ON FUNCTION %s TO {}");
    db.sql("GRANT USAGE ON SCHEMA {} TO {}; GRANT SELECT ON outbox_migrations TO {}");
    assert!(doctor(&db, "").expect("enqueue_function", "info").contains("UUID"));
    let unprivileged = db.run(&["migrate", "--database-url", &producer]);
    assert!(
        unprivileged.code == 0 && unprivileged.stderr.contains("could not be updated"),
        "{unprivileged:?}"
    );
    assert_eq!(db.ok(&["migrate", "--dry-run"]), "would update enqueue-function\n");

    assert_eq!(db.ok(&["migrate"]), "updated enqueue-function\n");
    assert_eq!(db.ok(&["migrate", "--dry-run"]), "up to date\n");
    assert!(doctor(&db, "").find("enqueue_function", "info").is_none());
    let call =
        format!("SELECT {}.outbox_enqueue('e', idempotency_key => gen_random_uuid())", db.schema().name);
    postgres_sql(producer.split('?').next().unwrap(), &call);
    assert_eq!(db.drain().len(), 1);
    let allowed =
        "SELECT array_agg(DISTINCT proargtypes[1]::regtype) FROM pg_proc WHERE proname = 'outbox_enqueue'
                   AND pronamespace = '{}'::regnamespace AND has_function_privilege('{}', oid, 'EXECUTE')";
    assert_eq!(db.schema().sql(allowed), "{text}");
}

#[needs(postgres)]
#[test]
fn a_missing_postgres_overload_is_named_instead_of_called_forever() {
    let db = postgres();
    for_overloads(&db, "proargtypes[6] = 'text'::regtype", "DROP FUNCTION %s");
    let error = error_of(&db, "PERFORM {}.outbox_enqueue('e', idempotency_key => 7)");
    assert!(error.starts_with("42883") && error.contains("posthaste migrate"), "{error}");
    db.ok(&["migrate"]);
    db.sql("SELECT outbox_enqueue('e', idempotency_key => 7)");
    assert_eq!(db.drain().len(), 1);
}
