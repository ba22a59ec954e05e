//! Connections that the outboxes in one file share. Each connection parses the whole schema, so without sharing,
//! memory would grow with the square of their number.

use std::path::Path;
use std::sync::{Arc, Mutex, PoisonError, Weak};

use posthaste::Error;

use crate::connection::{Connections, Settings};
use crate::options::SqliteOptions;
use crate::store::SqliteStore;

/// The pairs of connections that are in use. A pair is closed with its last store.
#[doc(hidden)]
#[derive(Debug, Default)]
#[non_exhaustive]
pub struct SqlitePools(Mutex<Vec<Weak<Connections>>>);

impl SqlitePools {
    /// Creates a store. Once its file has `max_connections`, it shares the pair with the fewest users.
    ///
    /// # Errors
    /// As [`SqliteStore::open`].
    pub fn open(
        &self,
        path: &Path,
        options: SqliteOptions,
        max_connections: usize,
    ) -> Result<SqliteStore, Error> {
        let settings = Settings::new(path, &options)?;
        let mut all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        all.retain(|pair| pair.strong_count() > 0);

        let pairs: Vec<_> =
            all.iter().filter_map(Weak::upgrade).filter(|pair| *pair.settings() == settings).collect();
        let is_full = pairs.len() >= max_connections / 2;
        let connections = match pairs.into_iter().min_by_key(Arc::strong_count) {
            Some(pair) if is_full => pair,
            _ => {
                let pair = Arc::new(Connections::start(settings)?);
                all.push(Arc::downgrade(&pair));
                pair
            }
        };
        SqliteStore::with_connections(connections, options)
    }
}
