//! The URL, files and password with which new connections are opened, and which may change at any time.
//!
//! A [`Target`] is a snapshot of the URL and of the files that it names. When any of them changes, a new snapshot is
//! tried first, and the last one that worked is the fallback until the new one has worked too.

use std::fs::File;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::io::Read;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use posthaste::{Error, ErrorKind};
use tokio::time::Instant;

use super::password::{Login, PasswordProvider};
use crate::secret::Secret;

/// The interval between checks of the URL file while no connection is opened.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// No file that a URL names may be larger.
const MAX_FILE_BYTES: u64 = 4 << 20;

/// A parsed URL, with the contents of its files.
pub trait Target: Send + Sync {
    /// The certificate, key and password files.
    fn files(&self) -> Vec<&Path>;

    /// Why a running store must not switch to `new`, if so.
    fn refuses(&self, new: &Self) -> Option<&'static str>;

    /// Whether both log in to the same servers as the same user.
    fn has_same_login(&self, other: &Self) -> bool;
}

type Parse<T> = dyn Fn(&str) -> Result<T, Error> + Send + Sync;

/// The current [`Target`] of one URL.
pub struct Source<T> {
    /// What logs call the URL.
    label: &'static str,
    url_file: Option<PathBuf>,
    password: Option<PasswordProvider>,
    parse: Box<Parse<T>>,
    initial: Arc<T>,
    state: Mutex<State<T>>,
}

struct State<T> {
    /// The newest usable URL, its snapshot, and the fingerprint of both.
    url: String,
    latest: Arc<T>,
    fingerprint: u64,
    /// The last snapshot with which a connection was opened.
    working: Arc<T>,
    revision: u64,
    /// The content of the URL file at the last poll.
    polled_url: Option<String>,
    polled_at: Instant,
    /// The last problem with the files that was logged.
    problem: Option<String>,
    has_reported_fallback: bool,
}

impl<T: Target> Source<T> {
    /// Parses `url`. The content of `url_file` replaces it as soon as that is usable.
    ///
    /// # Errors
    /// The error of `parse`.
    pub fn new(
        label: &'static str,
        url: &str,
        url_file: Option<PathBuf>,
        password: Option<PasswordProvider>,
        parse: impl Fn(&str) -> Result<T, Error> + Send + Sync + 'static,
    ) -> Result<Self, Error> {
        let initial = Arc::new(parse(url)?);
        let state = Mutex::new(State {
            url: url.to_owned(),
            latest: initial.clone(),
            fingerprint: fingerprint(url, &*initial),
            working: initial.clone(),
            revision: 0,
            polled_url: Some(url.to_owned()),
            polled_at: Instant::now(),
            problem: None,
            has_reported_fallback: false,
        });

        // A pipe can be read only once.
        let url_file = url_file.filter(|path| !path.exists() || path.is_file());
        Ok(Self { label, url_file, password, parse: Box::new(parse), initial, state })
    }

    /// The snapshot that this was created with.
    pub fn initial(&self) -> &Arc<T> {
        &self.initial
    }

    /// The snapshot with which the last connection was opened.
    pub fn current(&self) -> Arc<T> {
        self.state().working.clone()
    }

    /// The time that getting a password may take.
    pub fn password_time(&self) -> Duration {
        self.password.as_ref().map_or(Duration::ZERO, PasswordProvider::time_limit)
    }

    /// A number that changes with the user or the servers. Connections of an earlier revision must be replaced: the old
    /// user may lose its privileges, and a store must not use two servers at once.
    pub fn revision(&self) -> u64 {
        let mut state = self.state();
        if let Some(path) = &self.url_file
            && state.polled_at.elapsed() >= POLL_INTERVAL
        {
            let content = read_url(path).ok();
            state.polled_at = Instant::now();
            if content != state.polled_url {
                state.polled_url = content;
                self.reload(&mut state);
            }
        }
        state.revision
    }

    /// The provider's password for one server, if there is a provider.
    ///
    /// # Errors
    /// The provider fails.
    pub async fn password(&self, host: &str, port: u16, user: &str) -> Result<Option<Secret>, Error> {
        let Some(provider) = &self.password else { return Ok(None) };
        let login = Login { host: host.to_owned(), port, user: user.to_owned() };
        provider.password(login).await.map(Some)
    }

    /// Opens a connection with `open`. Also returns the connection's revision.
    ///
    /// # Errors
    /// The error of the newest snapshot if none works.
    pub async fn connect<C, E, F>(&self, open: impl Fn(Arc<T>) -> F) -> Result<(C, u64), E>
    where
        F: Future<Output = Result<C, E>>,
    {
        let (latest, working, revision) = {
            let mut state = self.state();
            self.reload(&mut state);
            (state.latest.clone(), state.working.clone(), state.revision)
        };

        let error = match Box::pin(open(latest.clone())).await {
            Ok(connection) => return Ok((connection, self.accept(&latest).unwrap_or(revision))),
            Err(error) if Arc::ptr_eq(&latest, &working) => return Err(error),
            Err(error) => error,
        };

        let Ok(connection) = Box::pin(open(working)).await else { return Err(error) };
        let was_reported = std::mem::replace(&mut self.state().has_reported_fallback, true);
        if !was_reported {
            tracing::warn!(
                "{} or a file that it names has changed, but connecting with the new value failed; using the previous one",
                self.label
            );
        }
        Ok((connection, revision))
    }

    /// Records that a snapshot works, and returns its revision. Returns `None` if there is a newer one by now.
    fn accept(&self, target: &Arc<T>) -> Option<u64> {
        let mut state = self.state();
        if !Arc::ptr_eq(target, &state.latest) {
            return None;
        }

        if !Arc::ptr_eq(target, &state.working) {
            let is_same = state.working.has_same_login(target);
            let change = if is_same { "new credentials" } else { "another user or server" };
            tracing::info!("{} or a file that it names has changed; connected with {change}", self.label);
            if !is_same {
                state.revision += 1;
            }
            state.working = target.clone();
        }
        Some(state.revision)
    }

    fn reload(&self, state: &mut State<T>) {
        let previous = state.url.clone();
        let url = match &self.url_file {
            Some(path) => read_url(path),
            None => Ok(previous.clone()),
        };
        let Err(error) = url.and_then(|url| self.load(state, url)) else {
            state.problem = None;
            return;
        };

        let problem = error.to_string();
        if state.problem.as_ref() != Some(&problem) {
            tracing::warn!(reason = problem, "cannot reload {}; keeping the previous value", self.label);
            state.problem = Some(problem);
        }

        if self.url_file.is_some() {
            // The files of the previous URL may have changed too. The warning above covers a failure.
            let _ = self.load(state, previous);
        }
    }

    /// Takes a new snapshot if anything has changed.
    fn load(&self, state: &mut State<T>, url: String) -> Result<(), Error> {
        // The fingerprint is taken before parsing, so that a change in between is noticed the next time.
        let fingerprint = fingerprint(&url, &*state.latest);
        if fingerprint == state.fingerprint {
            return Ok(());
        }

        let target = (self.parse)(&url)?;
        if let Some(reason) = self.initial.refuses(&target) {
            return Err(Error::new(ErrorKind::InvalidInput, format!("{reason}, which requires a restart")));
        }

        if !state.latest.has_same_login(&target) {
            state.revision += 1;
        }
        state.url = url;
        state.latest = Arc::new(target);
        state.fingerprint = fingerprint;
        state.has_reported_fallback = false;
        Ok(())
    }

    fn state(&self) -> MutexGuard<'_, State<T>> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Reads a file that holds a URL.
///
/// # Errors
/// The file is unreadable, empty or not a regular file, or has more than one line.
pub fn read_url(path: &Path) -> Result<String, Error> {
    let unusable = |reason| Error::new(ErrorKind::InvalidInput, format!("{} {reason}", path.display()));
    if path.exists() && !path.is_file() {
        return Err(unusable("is not a regular file"));
    }
    let url = Secret::from_file(path)?;
    if url.expose().contains('\n') {
        Err(unusable("has more than one line"))
    } else {
        Ok(url.expose().to_owned())
    }
}

/// A hash of a URL, and of the content and permissions of a target's files.
fn fingerprint(url: &str, target: &impl Target) -> u64 {
    let mut hasher = DefaultHasher::new();
    url.hash(&mut hasher);
    for path in target.files() {
        let metadata = path.metadata().ok().filter(std::fs::Metadata::is_file);
        #[cfg(unix)]
        metadata.as_ref().map(std::os::unix::fs::MetadataExt::mode).hash(&mut hasher);
        let mut bytes = Vec::new();
        let read =
            metadata.and_then(|_| File::open(path).ok()?.take(MAX_FILE_BYTES).read_to_end(&mut bytes).ok());
        (read, bytes).hash(&mut hasher);
    }
    hasher.finish()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// `user:password/database`.
    struct Login([String; 3]);

    impl Target for Login {
        fn files(&self) -> Vec<&Path> {
            Vec::new()
        }

        fn refuses(&self, new: &Self) -> Option<&'static str> {
            (self.0[2] != new.0[2]).then_some("another database")
        }

        fn has_same_login(&self, other: &Self) -> bool {
            self.0[0] == other.0[0]
        }
    }

    fn source(file: &Path) -> Source<Login> {
        let parse = |url: &str| {
            let parts: Vec<_> = url.split([':', '/']).map(str::to_owned).collect();
            parts.try_into().map(Login).map_err(|_| Error::new(ErrorKind::InvalidInput, "malformed"))
        };
        Source::new("the URL", "ann:1/shop", Some(file.to_owned()), None, parse).unwrap()
    }

    /// Connects to a server that accepts some passwords. Returns the one that was used, and the revision.
    async fn connect(source: &Source<Login>, accepted: &str) -> Option<(String, u64)> {
        let open = |login: Arc<Login>| async move {
            let password = login.0[1].clone();
            accepted
                .contains(&password)
                .then_some(password)
                .ok_or(Error::new(ErrorKind::PermissionDenied, "no"))
        };
        source.connect(open).await.ok()
    }

    #[tokio::test]
    async fn the_last_value_that_worked_is_the_fallback() {
        let directory = tempfile::tempdir().unwrap();
        let file = directory.path().join("url");
        let source = source(&file);
        assert_eq!(connect(&source, "12").await.unwrap().0, "1", "the file is missing");
        for (content, accepted, used) in [
            ("ann:2/shop\n", "1", Some("1")),
            ("ann:2/shop\n", "12", Some("2")),
            ("ann:2/shop\n", "1", None),
            ("", "123", Some("2")),
            ("ann:3", "123", Some("2")),
            ("ann:3/sho", "123", Some("2")),
            ("ann:3/shop\nann:3/shop", "123", Some("2")),
            ("ann:3/shop", "123", Some("3")),
        ] {
            std::fs::write(&file, content).unwrap();
            let expected = used.map(|used| (used.to_owned(), 0));
            assert_eq!(connect(&source, accepted).await, expected, "{content:?} with {accepted}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn another_user_retires_open_connections() {
        let directory = tempfile::tempdir().unwrap();
        let file = directory.path().join("url");
        let source = source(&file);
        let (_, first) = connect(&source, "1").await.unwrap();
        std::fs::write(&file, "bob:2/shop").unwrap();
        tokio::time::advance(POLL_INTERVAL).await;
        assert_ne!(source.revision(), first);
        let (_, fallback) = connect(&source, "1").await.unwrap();
        assert_eq!(source.revision(), fallback, "a refused user causes no further reconnects");
        let (_, accepted) = connect(&source, "12").await.unwrap();
        assert_eq!((source.revision(), accepted == fallback), (accepted, false));
    }
}
