pub(crate) mod open;
pub(crate) mod session;
pub(crate) mod ssl;
pub(crate) mod target;
#[cfg(unix)]
pub(crate) mod tunnel;
