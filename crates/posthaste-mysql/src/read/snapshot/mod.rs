pub(crate) mod scanner;
pub(crate) mod schedule;
pub(crate) mod uncommitted;
