//! Reads small text files with a size limit, so that a wrong path cannot exhaust memory.

use std::fs::File;
use std::io::{self, Read};
use std::path::Path;

pub(super) fn read(path: impl AsRef<Path>, max_bytes: usize) -> io::Result<String> {
    let mut bytes = Vec::new();
    File::open(path)?.take(max_bytes as u64 + 1).read_to_end(&mut bytes)?;
    if bytes.len() > max_bytes {
        return Err(io::Error::other(format!("it is larger than the limit of {max_bytes} bytes")));
    }
    String::from_utf8(bytes).map_err(|_| io::Error::other("it is not valid UTF-8"))
}
