DROP TRIGGER IF EXISTS {mark_trigger};

DROP TRIGGER IF EXISTS {forward_trigger};
