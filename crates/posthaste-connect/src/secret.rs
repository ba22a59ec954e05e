//! Secrets, and the files that hold them.

use std::fmt;
use std::path::{Path, PathBuf};

use posthaste::Error;

use crate::files::{MAX_BYTES, is_recording, is_stream};
use crate::{invalid, read_text_file};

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

/// Watches the file that a variable names, or else the one at `default` in the home directory. Returns its text if it is
/// watched and readable. The caller must keep that, because it may have to outlast the file.
pub fn watch_variable_or_home(variable: &str, default: &str) -> Option<Secret> {
    let named = std::env::var_os(variable).map(PathBuf::from);
    let path = named.or_else(|| Some(std::env::home_dir()?.join(default)))?;
    (is_recording() && !is_stream(&path)).then(|| read_text_file(&path, MAX_BYTES).ok())?.map(Secret::from)
}
