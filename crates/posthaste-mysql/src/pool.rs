//! Connections that the stores of one server share.

use std::fmt;
use std::sync::{Arc, Mutex, PoisonError, Weak};

use posthaste::Error;
use posthaste::internal::schema::check_initial_additions;
use posthaste_connect::pool::{Source, check_max_connections, check_options};

use crate::connection::{Connections, Target};
use crate::options::MySqlOptions;

/// A bounded set of connections to one server, for any number of outboxes in any of its databases. Clones share them.
/// They are opened on demand, and closed when the pool and all of its stores are dropped.
///
/// Each outbox holds only a share of the connections, and waits for them in FIFO order. A fifth of the pool is reserved
/// for leases. A statement waits at most 1 s for a lock, and outboxes whose last statement timed out share a minority of
/// the connections, so a locked table does not delay the others. Connections from
/// [`MySqlStore::client`](crate::MySqlStore::client) belong to the caller and do not count.
///
/// ```
/// use posthaste_mysql::{MySqlOptions, MySqlPool, MySqlStore};
///
/// let options = MySqlOptions::new("mysql://relay@db.internal/billing");
/// let pool = MySqlPool::new(options.clone(), 16)?;
/// let billing = MySqlStore::in_pool(options.clone(), &pool)?;
/// let shipping = MySqlStore::in_pool(options.table("shipping.outbox"), &pool)?;
/// # Ok::<(), posthaste::Error>(())
/// ```
#[derive(Clone)]
pub struct MySqlPool(Arc<Shared>);

struct Shared {
    options: MySqlOptions,
    connections: Connections,
}

impl MySqlPool {
    /// Creates a pool of at most `max_connections`. It takes the URL, the password provider and the timeouts from
    /// `options`, and connects on first use.
    ///
    /// # Errors
    /// [`InvalidInput`](posthaste::ErrorKind::InvalidInput) if a setting is invalid, or `max_connections` is not from 2 to
    /// 1,024.
    pub fn new(options: MySqlOptions, max_connections: usize) -> Result<Self, Error> {
        check_max_connections(max_connections)?;
        Self::create(options, Some(max_connections))
    }

    /// Creates the pool of a standalone store.
    pub(crate) fn private(options: MySqlOptions) -> Result<Self, Error> {
        Self::create(options, None)
    }

    fn create(options: MySqlOptions, shared_size: Option<usize>) -> Result<Self, Error> {
        check(&options)?;
        let url_file = options.url_file.clone();
        let password = options.password.clone();
        let has_provider = password.is_some();
        let parse = move |url: &str| Target::parse(url, has_provider);
        let source = Source::new("the database URL", &options.url, url_file, password, parse)?;

        let connect_timeout = options.connect_timeout;
        // The server times out first, so that the connection can be kept.
        let lock_timeout = options.statement_timeout.mul_f64(0.75);
        let connections = match shared_size {
            Some(size) => Connections::shared(source, size, connect_timeout, lock_timeout),
            None => Connections::private(source, options.connections, connect_timeout, lock_timeout),
        };
        Ok(Self(Arc::new(Shared { options, connections })))
    }

    /// A store's access to the connections.
    pub(crate) fn admit(&self, options: &MySqlOptions) -> Result<Connections, Error> {
        check(options)?;
        let database = self.database_of(options)?.ok_or_else(|| {
            posthaste_connect::invalid(
                "the store's URL and credentials differ from its pool's; only the database name may differ",
            )
        })?;
        Ok(self.0.connections.share(database))
    }

    /// The database in a store's URL, if the store connects as this pool does.
    fn database_of(&self, options: &MySqlOptions) -> Result<Option<String>, Error> {
        let own = &self.0.options;
        let initial = self.0.connections.source().initial();
        if own.url_file != options.url_file || own.password != options.password {
            return Ok(None);
        }
        if own.url == options.url {
            return Ok(Some(initial.database.clone()));
        }
        let target = Target::parse(&options.url, own.password.is_some())?;
        Ok(initial.connects_like(&target).then_some(target.database))
    }
}

fn check(options: &MySqlOptions) -> Result<(), Error> {
    check_initial_additions(&options.additions)?;
    let timeouts = [options.connect_timeout, options.statement_timeout, options.migration_timeout];
    check_options(options.lanes, options.connections, timeouts)
}

impl fmt::Debug for MySqlPool {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("MySqlPool").finish_non_exhaustive()
    }
}

/// The pools that are in use, one for each server and login.
#[doc(hidden)]
#[derive(Debug, Default)]
pub struct MySqlPools(Mutex<Vec<Weak<Shared>>>);

impl MySqlPools {
    /// Returns the pool that suits a store, and creates it if necessary.
    ///
    /// # Errors
    /// See [`MySqlPool::new`].
    pub fn get(&self, options: &MySqlOptions, max_connections: usize) -> Result<MySqlPool, Error> {
        let mut pools = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        pools.retain(|pool| pool.strong_count() > 0);
        for pool in pools.iter().filter_map(Weak::upgrade).map(MySqlPool) {
            if pool.database_of(options)?.is_some() {
                return Ok(pool);
            }
        }

        let pool = MySqlPool::new(options.clone(), max_connections)?;
        pools.push(Arc::downgrade(&pool.0));
        Ok(pool)
    }
}
