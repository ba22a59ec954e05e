//! Connections that the stores of one database share.

use std::fmt;
use std::sync::{Arc, Mutex, PoisonError, Weak};

use posthaste::Error;
use posthaste::internal::schema::check_initial_additions;
use posthaste_connect::pool::{Source, check_max_connections, check_options};

use crate::connection::{Connections, Target};
use crate::options::PostgresOptions;
use crate::wake::Listener;

const DATABASE_URL: &str = "the database URL";

/// A bounded set of connections to one database, and one `LISTEN` connection, for any number of outboxes. Clones share
/// them. They are opened on demand, and closed when the pool and all of its stores are dropped.
///
/// Each outbox holds only a share of the connections, and waits for them in FIFO order. A fifth of the pool is reserved
/// for leases. A statement waits at most 250 ms for a lock, and outboxes whose last statement timed out share a minority
/// of the connections, so a locked table does not delay the others. Connections from
/// [`PostgresStore::client`](crate::PostgresStore::client) belong to the caller and do not count.
///
/// ```
/// use posthaste_postgres::{PostgresOptions, PostgresPool, PostgresStore};
///
/// let options = PostgresOptions::new("postgres://relay@db.internal/shop");
/// let pool = PostgresPool::new(options.clone(), 16)?;
/// let billing = PostgresStore::in_pool(options.clone().table("billing.outbox"), &pool)?;
/// let shipping = PostgresStore::in_pool(options.table("shipping.outbox"), &pool)?;
/// # Ok::<(), posthaste::Error>(())
/// ```
#[derive(Clone)]
pub struct PostgresPool(Arc<Shared>);

struct Shared {
    options: PostgresOptions,
    connections: Arc<Connections>,
    listener: Arc<Listener>,
}

impl PostgresPool {
    /// Creates a pool of at most `max_connections`, including the listener. It takes the URLs, the password provider and
    /// the timeouts from `options`, and connects on first use.
    ///
    /// # Errors
    /// [`InvalidInput`](posthaste::ErrorKind::InvalidInput) if a setting is invalid, or `max_connections` is not from 2 to
    /// 1,024.
    pub fn new(options: PostgresOptions, max_connections: usize) -> Result<Self, Error> {
        check_max_connections(max_connections)?;
        Self::create(options, Some(max_connections - 1))
    }

    /// Creates the pool of a standalone store.
    pub(crate) fn private(options: PostgresOptions) -> Result<Self, Error> {
        Self::create(options, None)
    }

    fn create(options: PostgresOptions, shared_size: Option<usize>) -> Result<Self, Error> {
        check(&options)?;

        let connect_timeout = options.connect_timeout;
        let statement_timeout = options.statement_timeout;
        let has_provider = options.password.is_some();
        let source = |label, url: &str, file| {
            let parse =
                move |url: &str| Target::parse(label, url, has_provider, connect_timeout, statement_timeout);
            Source::new(label, url, file, options.password.clone(), parse).map(Arc::new)
        };

        let database = source(DATABASE_URL, &options.url, options.url_file.clone())?;
        let listen = match &options.listen_url {
            Some(url) => source("the listen URL", url, options.listen_url_file.clone())?,
            None => database.clone(),
        };

        let connections = Arc::new(match shared_size {
            Some(size) => Connections::shared(database, size, statement_timeout),
            None => Connections::private(database, options.connections, statement_timeout),
        });
        let listener = Arc::new(Listener::new(listen, connections.clone(), connect_timeout));
        Ok(Self(Arc::new(Shared { options, connections, listener })))
    }

    pub(crate) fn listener(&self) -> &Arc<Listener> {
        &self.0.listener
    }

    /// A store's access to the connections, and the `schema` parameter of its URL.
    pub(crate) fn admit(&self, options: &PostgresOptions) -> Result<(Connections, Option<String>), Error> {
        check(options)?;
        let target = self.target_of(options)?.ok_or_else(|| {
            posthaste_connect::invalid(
                "the store's URLs and credentials differ from its pool's; only the schema parameter may differ",
            )
        })?;
        Ok((self.0.connections.share(options.statement_timeout), target.schema.clone()))
    }

    /// The target of a store, if it connects as this pool does.
    fn target_of(&self, options: &PostgresOptions) -> Result<Option<Arc<Target>>, Error> {
        let own = &self.0.options;
        let initial = self.0.connections.source().initial();
        let has_same_sources = own.url_file == options.url_file
            && own.listen_url == options.listen_url
            && own.listen_url_file == options.listen_url_file
            && own.password == options.password;
        if !has_same_sources {
            return Ok(None);
        }
        if own.url == options.url {
            return Ok(Some(initial.clone()));
        }

        let has_provider = own.password.is_some();
        let target = Target::parse(
            DATABASE_URL,
            &options.url,
            has_provider,
            own.connect_timeout,
            own.statement_timeout,
        )?;
        Ok(initial.connects_like(&target).then(|| Arc::new(target)))
    }
}

fn check(options: &PostgresOptions) -> Result<(), Error> {
    check_initial_additions(&options.additions)?;
    let timeouts = [options.connect_timeout, options.statement_timeout, options.migration_timeout];
    check_options(options.lanes, options.connections, timeouts)
}

impl fmt::Debug for PostgresPool {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("PostgresPool").finish_non_exhaustive()
    }
}

/// The pools that are in use, one for each database and login.
#[doc(hidden)]
#[derive(Debug, Default)]
pub struct PostgresPools(Mutex<Vec<Weak<Shared>>>);

impl PostgresPools {
    /// Returns the pool that suits a store, and creates it if necessary.
    ///
    /// # Errors
    /// See [`PostgresPool::new`].
    pub fn get(&self, options: &PostgresOptions, max_connections: usize) -> Result<PostgresPool, Error> {
        let mut pools = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        pools.retain(|pool| pool.strong_count() > 0);
        for pool in pools.iter().filter_map(Weak::upgrade).map(PostgresPool) {
            if pool.target_of(options)?.is_some() {
                return Ok(pool);
            }
        }

        let pool = PostgresPool::new(options.clone(), max_connections)?;
        pools.push(Arc::downgrade(&pool.0));
        Ok(pool)
    }
}
