pub(crate) mod dead_letters;
pub(crate) mod diagnostics;
pub(crate) mod search;
pub(crate) mod stats;
