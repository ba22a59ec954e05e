pub(crate) mod ctid_cache;
pub(crate) mod page;
pub(crate) mod ranges;
pub(crate) mod reader;
pub(crate) mod rewind;
pub(crate) mod schedule;
pub(crate) mod watermark;
