pub(crate) mod pending;
pub(crate) mod reader;
pub(crate) mod rows;
pub(crate) mod snapshot;
pub(crate) mod watermark;
