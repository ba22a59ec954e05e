//! Reads secret and certificate files, and records which ones a piece of code has read.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, Read};
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// The size limit of a certificate file, or of any other file that has no smaller one.
pub const MAX_BYTES: usize = 4 << 20;

/// The contents of some files at one time. It has no `Debug`, because they are secrets.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Snapshot(BTreeMap<Key, Entry>);

/// A path and its size limit.
type Key = (PathBuf, usize);

#[derive(Clone, PartialEq, Eq)]
struct Entry {
    content: Result<Arc<[u8]>, String>,
    is_stream: bool,
}

struct Recording {
    known: Snapshot,
    read: Snapshot,
}

thread_local! {
    static RECORDING: RefCell<Option<Recording>> = const { RefCell::new(None) };
}

/// Restores the enclosing recording, also after a panic.
struct Restore(Option<Recording>);

impl Drop for Restore {
    fn drop(&mut self) {
        RECORDING.set(self.0.take());
    }
}

impl Snapshot {
    /// Runs `code`, and returns its result with the files that it has [read] on this thread. It sees this snapshot's files
    /// as they are here, so a pipe is not read twice.
    pub fn record<T>(&self, code: impl FnOnce() -> T) -> (T, Self) {
        let recording = Recording { known: self.clone(), read: Self::default() };
        let _restore = Restore(RECORDING.replace(Some(recording)));
        let result = code();
        (result, RECORDING.take().map_or_default(|recording| recording.read))
    }

    /// Whether it has a file that exists and can be read again.
    pub fn can_change(&self) -> bool {
        self.0.values().any(|entry| !entry.is_stream && entry.content.is_ok())
    }

    /// The same files as they are now. Contents are compared, because a replacement can keep the size and the time.
    pub(crate) fn reread(&self) -> Self {
        let reread = |key: &Key, entry: &Entry| match entry {
            Entry { is_stream: true, .. } => entry.clone(),
            // The file has become a pipe or a device, so opening it could block.
            _ if is_stream(&key.0) => {
                Entry { content: Err("it is not a regular file".into()), is_stream: false }
            }
            _ => Entry::load(key),
        };
        Self(self.0.iter().map(|(key, entry)| (key.clone(), reread(key, entry))).collect())
    }

    pub(crate) fn extend(&mut self, other: Self) {
        self.0.extend(other.0);
    }

    /// The names of the files that are different in `later`, separated by commas.
    pub(crate) fn changes(&self, later: &Self) -> String {
        let changed = self.0.iter().filter(|(key, entry)| later.0.get(key) != Some(entry));
        changed.map(|((path, _), _)| path.to_string_lossy()).collect::<Vec<_>>().join(", ")
    }

    /// A file that has content here, but is unreadable or empty in `later`.
    pub(crate) fn lost(&self, later: &Self) -> Option<&Path> {
        let is_lost = |key: &Key| later.0.get(key).is_some_and(|entry| !entry.has_content());
        self.0.iter().find(|(key, entry)| entry.has_content() && is_lost(key)).map(|((path, _), _)| &**path)
    }
}

impl Entry {
    fn load((path, max_bytes): &Key) -> Self {
        let content = read_now(path, *max_bytes).map(Into::into).map_err(|error| error.to_string());
        Self { content, is_stream: is_stream(path) }
    }

    fn has_content(&self) -> bool {
        self.content.as_ref().is_ok_and(|bytes| !bytes.trim_ascii().is_empty())
    }
}

/// Whether a path is a pipe or a device, which can be read only once.
pub fn is_stream(path: &Path) -> bool {
    path.metadata().is_ok_and(|file| !file.is_file() && !file.is_dir())
}

/// Whether files are being [recorded](Snapshot::record). Whatever is created now will be replaced when they change, so it
/// must keep their contents and not read them again.
pub fn is_recording() -> bool {
    RECORDING.with_borrow(Option::is_some)
}

/// Reads a file. It returns one byte more than `max_bytes` if the file is larger.
///
/// # Errors
/// The file is unreadable.
pub fn read(path: &Path, max_bytes: usize) -> io::Result<Vec<u8>> {
    RECORDING.with_borrow_mut(|recording| {
        let Some(Recording { known, read }) = recording else { return read_now(path, max_bytes) };
        let key = (path.to_owned(), max_bytes);
        let entry = known.0.entry(key.clone()).or_insert_with_key(Entry::load);
        read.0.insert(key, entry.clone());
        entry.content.as_deref().map(<[u8]>::to_vec).map_err(|error| io::Error::other(error.clone()))
    })
}

fn read_now(path: &Path, max_bytes: usize) -> io::Result<Vec<u8>> {
    read_open(File::open(path)?, max_bytes)
}

pub(crate) fn read_open(file: File, max_bytes: usize) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    file.take((max_bytes as u64).saturating_add(1)).read_to_end(&mut bytes)?;
    Ok(bytes)
}

/// Declares a file that the factory of a [`ReloadingPublisher`](crate::ReloadingPublisher) depends on, but that other code
/// reads, such as a client library. Its first 4 MiB are watched. Outside of a factory this does nothing.
pub fn watch_file(path: impl AsRef<Path>) {
    if is_recording() && !is_stream(path.as_ref()) {
        // The code that uses the file reports its errors.
        let _ = read(path.as_ref(), MAX_BYTES);
    }
}
