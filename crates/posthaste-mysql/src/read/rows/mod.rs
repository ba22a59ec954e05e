//! Loads rows by primary key (`loader.rs`), decodes them (`decode.rs`), and reloads truncated JSON (`large_json.rs`).

pub(super) mod column;
pub(super) mod decode;
pub(super) mod large_json;
pub(super) mod loader;
