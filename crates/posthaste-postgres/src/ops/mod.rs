pub(crate) mod bloat;
pub(crate) mod diagnostics;
pub(crate) mod repair;
pub(crate) mod search;
