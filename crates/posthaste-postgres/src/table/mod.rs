pub(crate) mod sql;
pub(crate) mod value;
