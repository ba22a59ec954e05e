//! Creates the files of `init`: all of them or none, and never over an existing one.

use std::fs::{self, DirBuilder, OpenOptions};
use std::io::{self, Write};
#[cfg(unix)]
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

use crate::config::FILE_NAME;
use crate::failure::Failure;

/// A directory of our own, so that its `.gitignore` affects none of the user's files.
const SECRETS: &str = "posthaste-secrets";

/// The secrets that the configuration refers to.
#[derive(Default)]
pub(super) struct Secrets(Vec<(PathBuf, String)>);

impl Secrets {
    /// Plans a file with one line, and returns its path.
    pub(super) fn add(&mut self, name: &str, secret: &str) -> PathBuf {
        let path = Path::new(SECRETS).join(name);
        self.0.push((path.clone(), format!("{secret}\n")));
        path
    }

    pub(super) fn paths(&self) -> impl Iterator<Item = &Path> {
        self.0.iter().map(|(path, _)| path.as_path())
    }

    fn write(&self) -> io::Result<()> {
        if self.0.is_empty() {
            return Ok(());
        }
        let mut directory = DirBuilder::new();
        #[cfg(unix)]
        directory.mode(0o700);
        directory.create(SECRETS)?;

        let mut private = OpenOptions::new();
        #[cfg(unix)]
        private.mode(0o600);
        let ignore = (Path::new(SECRETS).join(".gitignore"), "*\n".to_owned());
        let mut files = [&ignore].into_iter().chain(&self.0);
        let written = files.try_for_each(|(path, text)| create(&mut private, path, text));
        written.inspect_err(|_| _ = fs::remove_dir_all(SECRETS))
    }
}

/// Writes the configuration and its secrets into the current directory.
pub(super) fn write(config: &str, secrets: &Secrets) -> Result<(), Failure> {
    // Commands ignore a file that other users can write, and a umask can allow that.
    let mut options = OpenOptions::new();
    #[cfg(unix)]
    options.mode(0o644);
    create(&mut options, Path::new(FILE_NAME), config).map_err(|error| failure(FILE_NAME, &error))?;
    secrets.write().map_err(|error| {
        _ = fs::remove_file(FILE_NAME);
        failure(SECRETS, &error)
    })
}

fn create(options: &mut OpenOptions, path: &Path, text: &str) -> io::Result<()> {
    let mut file = options.write(true).create_new(true).open(path)?;
    file.write_all(text.as_bytes()).inspect_err(|_| _ = fs::remove_file(path))
}

fn failure(name: &str, error: &io::Error) -> Failure {
    if error.kind() == io::ErrorKind::AlreadyExists {
        return Failure::bad_input(format!("{name} already exists, and nothing was written"))
            .hint("run the command in a new directory");
    }
    Failure::failed(format!("cannot write {name}: {error}"))
}
