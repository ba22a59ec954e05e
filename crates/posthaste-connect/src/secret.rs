//! Secrets, and the files that hold them.

use std::fmt;
use std::io;
use std::path::Path;

use posthaste::Error;

use crate::{decode_text, files, invalid};

const MAX_FILE_BYTES: usize = 64 * 1024;

/// A password, token or key. Its `Debug` output is `***`.
#[derive(Clone, PartialEq, Eq)]
pub struct Secret(String);

impl Secret {
    /// Reads a file of at most 64 KiB, without the whitespace around its content.
    ///
    /// # Errors
    /// The file is unreadable, too large or empty.
    pub fn from_file(path: impl AsRef<Path>) -> Result<Self, Error> {
        let path = path.as_ref();
        let text = read_text_file(path, MAX_FILE_BYTES)
            .map_err(|error| invalid(format!("{} cannot be read: {error}", path.display())))?;
        match text.trim() {
            "" => Err(invalid(format!("{} is empty", path.display()))),
            secret => Ok(secret.into()),
        }
    }

    /// The secret itself.
    pub fn expose(&self) -> &str {
        &self.0
    }
}

impl<T: Into<String>> From<T> for Secret {
    fn from(secret: T) -> Self {
        Self(secret.into())
    }
}

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("***")
    }
}

/// Reads a text file with a size limit, so that a wrong path cannot exhaust memory. Removes a byte order mark.
///
/// # Errors
/// The file is unreadable, too large or not UTF-8.
pub fn read_text_file(path: impl AsRef<Path>, max_bytes: usize) -> io::Result<String> {
    let bytes = files::read(path.as_ref(), max_bytes)?;
    if bytes.len() > max_bytes {
        return Err(io::Error::other(format!("it is larger than the limit of {max_bytes} bytes")));
    }
    decode_text(&bytes).map(str::to_owned)
}
