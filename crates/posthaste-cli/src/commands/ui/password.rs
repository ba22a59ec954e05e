//! The dashboard's password: a generated one, or a file that may change while it runs.

use std::path::PathBuf;
use std::sync::{Mutex, PoisonError};

use posthaste_connect::{Secret, invalid};

use crate::failure::Failure;

/// A password of 128 random bits.
pub(super) fn generate() -> Result<String, Failure> {
    let mut bytes = [0; 16];
    getrandom::fill(&mut bytes)
        .map_err(|error| Failure::failed(format!("cannot generate a password: {error}")))?;
    Ok(format!("{:032x}", u128::from_be_bytes(bytes)))
}

pub(super) struct PasswordFile {
    path: PathBuf,
    state: Mutex<State>,
}

struct State {
    password: Secret,
    /// Whether the last read failed, so that a failure is logged once.
    is_failing: bool,
}

impl PasswordFile {
    /// `password` is what the file contained at startup.
    pub(super) fn new(path: PathBuf, password: Secret) -> Self {
        Self { path, state: Mutex::new(State { password, is_failing: false }) }
    }

    /// Reads the file, or returns the last password if it is missing, empty or unreadable, or has gained a line.
    pub(super) fn current(&self) -> String {
        let mut state = self.state.lock().unwrap_or_else(PoisonError::into_inner);
        // A pipe can be read only once, and opening it again could block.
        let is_stream = self.path.metadata().is_ok_and(|file| !file.is_file() && !file.is_dir());
        let read = || match Secret::from_file(&self.path)? {
            // Nobody could enter a password with a line break in a browser.
            password if password != state.password && password.expose().contains('\n') => {
                Err(invalid(format!("{} has more than one line", self.path.display())))
            }
            password => Ok(password),
        };
        match (!is_stream).then(read) {
            Some(Ok(password)) => {
                if password != state.password {
                    tracing::info!(file = %self.path.display(), "the dashboard password has changed");
                }
                *state = State { password, is_failing: false };
            }
            Some(Err(error)) if !state.is_failing => {
                tracing::warn!(%error, "the dashboard keeps its previous password");
                state.is_failing = true;
            }
            Some(Err(_)) | None => {}
        }
        state.password.expose().to_owned()
    }
}
