pub(crate) mod cleanup;
pub(crate) mod partitions;
pub(crate) mod retention;
pub(crate) mod warnings;
