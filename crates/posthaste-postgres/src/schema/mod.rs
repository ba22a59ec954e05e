pub(crate) mod additions;
pub(crate) mod migrator;
pub(crate) mod restore;
pub(crate) mod row_security;
pub(crate) mod search_path;
pub(crate) mod sequence;
pub(crate) mod wake_trigger;
