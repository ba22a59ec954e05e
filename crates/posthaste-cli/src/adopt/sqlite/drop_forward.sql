DROP TRIGGER IF EXISTS {forward_trigger};
