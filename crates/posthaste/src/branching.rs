//! What a store provides for fan-out.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::{Arc, Mutex, PoisonError};

use async_trait::async_trait;

use crate::admin::{Admin, RelayInfo};
use crate::diagnostics::Diagnose;
use crate::error::{Advise, Error, ErrorKind};
use crate::record::{Record, SOURCE_POSITION};
use crate::store::Store;
use crate::support::FanOutSupport;
use crate::wake::Waker;

/// A store whose outbox can have branches.
///
/// **Audience:** store authors. Return it from [`Store::fan_out`] and [`Admin::branching`]. Test it with
/// `branching_conformance!` from `posthaste-testkit`.
#[async_trait]
pub trait Branching: Store + Admin {
    /// The branch of a destination: an ordinary outbox that one transaction can change together with this one. It does no
    /// I/O, and the tables need not exist. It shares this store's connections.
    ///
    /// # Errors
    /// [`ErrorKind::InvalidInput`] if the branch can have no table.
    fn branch(&self, destination: &str) -> Result<Branch, Error>;

    /// Makes these names known as destinations, as a relay's first lease does. Idempotent.
    async fn register(&self, names: &[String]) -> Result<(), Error>;

    /// The relays of [`Admin::stats`]. A store should override it if counting messages can be slow.
    async fn relays(&self) -> Result<Vec<RelayInfo>, Error> {
        Ok(self.stats(Some(0)).await?.relays)
    }

    /// Moves messages into branches in one transaction, and returns how many it moved.
    ///
    /// - It locks the messages first, skips those that are no longer pending, and deletes the others. It waits for no other row.
    /// - It inserts them into each of their branches in order of position, unless the branch has the id already.
    /// - A copy has no attempts or error, and has the header [`Transfer::POSITION_HEADER`]. All else is unchanged.
    /// - It runs its statements for a branch without messages too, so that a missing table or privilege is an error.
    async fn transfer(&self, transfer: &Transfer) -> Result<usize, Error>;
}

impl FanOutSupport {
    /// Declares that this store supports fan-out.
    pub fn new(store: impl Branching) -> Self {
        Self { store: Arc::new(Arc::new(store) as Arc<dyn Branching>), backend: None }
    }

    /// The store.
    pub fn store(self) -> Arc<dyn Branching> {
        self.store.downcast_ref().cloned().unwrap_or_else(|| unreachable!("it always holds a `Branching`"))
    }
}

/// The outbox that holds one destination's copies of messages.
#[derive(Clone)]
#[non_exhaustive]
pub struct Branch {
    /// The destination's name.
    pub destination: String,
    /// Its table, in the form that a store's options take.
    pub table: String,
    /// The relay's interface.
    pub store: Arc<dyn Store>,
    /// The administrative interface.
    pub admin: Arc<dyn Admin>,
    /// Wakes the relays that use [`store`](Self::store).
    pub waker: Waker,
    pub(crate) diagnostics: Option<Arc<dyn Diagnose>>,
}

impl Branch {
    /// Describes a branch, for implementations of [`Branching`].
    pub fn new(destination: &str, table: String, store: Arc<impl Store + Admin>, waker: Waker) -> Self {
        Self {
            destination: destination.to_owned(),
            table,
            admin: store.clone(),
            store,
            waker,
            diagnostics: None,
        }
    }

    /// Like [`new`](Self::new), for a store whose checks `posthaste doctor` runs on the branch too.
    #[doc(hidden)]
    pub fn with_diagnostics(
        destination: &str,
        table: String,
        store: Arc<impl Store + Admin + Diagnose>,
        waker: Waker,
    ) -> Self {
        Self { diagnostics: Some(store.clone()), ..Self::new(destination, table, store, waker) }
    }

    /// Names the branch in an error of its store, and adds the fix for a missing table or privilege.
    pub(crate) fn explain(&self, error: &Error) -> Error {
        let Self { destination, table, .. } = self;
        let explained = match error.kind() {
            ErrorKind::NotMigrated => {
                let problem = format!("its table {table} is missing, incomplete or hidden from this user");
                Error::new(ErrorKind::NotMigrated, problem).with_specific_fix(&format!(
                    "run `posthaste migrate` with the relay's configuration, or `posthaste migrate --add-branch \
                     {destination}` (`Branches::create` in Rust); if it was dropped on purpose, run \
                     `posthaste migrate --remove-branch {destination}` instead"
                ))
            }
            ErrorKind::PermissionDenied => error.copy_without_source().with_specific_fix(&format!(
                "on {table} and its side tables a user needs the privileges that it has on the outbox, and a relay \
                 also needs INSERT; `posthaste migrate --print --grant ROLE=NAME` prints the statements"
            )),
            _ => error.copy_without_source(),
        };
        explained.in_context(format_args!("the branch of {destination}"))
    }
}

impl fmt::Debug for Branch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Branch").field("table", &self.table).finish_non_exhaustive()
    }
}

/// The messages of one [`Branching::transfer`].
///
/// **Audience:** store authors.
#[derive(Debug, Clone, Default)]
#[non_exhaustive]
pub struct Transfer {
    /// Every message once, in order of position. There are at most [`Self::MAX_RECORDS`].
    pub records: Vec<Arc<Record>>,
    /// The messages of each destination's branch, in the same order.
    pub copies: BTreeMap<String, Vec<Arc<Record>>>,
}

impl Transfer {
    /// The maximum number of messages.
    pub const MAX_RECORDS: usize = 500;

    /// The header in which a copy keeps the message's [`Position::major`](crate::Position::major), in decimal digits. It
    /// is not published.
    pub const POSITION_HEADER: &'static str = SOURCE_POSITION;
}

/// The branches that a store has opened, so that it connects to each only once.
///
/// **Audience:** store authors.
#[derive(Debug)]
#[non_exhaustive]
pub struct OpenBranches<S>(Mutex<BTreeMap<String, S>>);

impl<S> Default for OpenBranches<S> {
    fn default() -> Self {
        Self(Mutex::default())
    }
}

impl<S: Clone> OpenBranches<S> {
    /// Returns the store with this name, and opens it on first use.
    ///
    /// # Errors
    /// The error of `open`.
    pub fn get(&self, name: &str, open: impl FnOnce() -> Result<S, Error>) -> Result<S, Error> {
        let mut stores = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(store) = stores.get(name) {
            return Ok(store.clone());
        }
        Ok(stores.entry(name.to_owned()).or_insert(open()?).clone())
    }
}
