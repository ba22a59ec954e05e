pub(crate) mod additions;
pub(crate) mod enqueue_procedure;
pub(crate) mod layout;
pub(crate) mod migrate;
pub(crate) mod relay_health;
pub(crate) mod restore;
pub(crate) mod sequence;
