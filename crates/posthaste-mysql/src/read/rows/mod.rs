pub(crate) mod decode;
pub(crate) mod large_json;
pub(crate) mod loader;
