pub(crate) mod admin;
pub(crate) mod handle;
