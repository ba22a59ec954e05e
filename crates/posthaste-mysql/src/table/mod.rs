pub(crate) mod order;
pub(crate) mod sql;
pub(crate) mod value;
