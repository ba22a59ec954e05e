pub(crate) mod enqueue_function;
pub(crate) mod indexes;
pub(crate) mod relay_health;
