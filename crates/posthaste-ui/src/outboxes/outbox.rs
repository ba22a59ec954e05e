//! One of several outboxes, and how its store is opened.

use std::fmt;
use std::sync::Arc;

use posthaste::{Admin, Error, Route};

type Open = dyn Fn() -> Result<Arc<dyn Admin>, Error> + Send + Sync;

/// A named outbox in a set of [`Outboxes`](crate::Outboxes).
#[must_use]
#[non_exhaustive]
pub struct Outbox {
    pub(crate) name: String,
    pub(crate) routes: Option<Vec<Route>>,
    pub(super) open: Box<Open>,
}

impl Outbox {
    /// Names a store. The name can be any text. Displayed commands pass it to `--outbox`.
    pub fn new(name: impl Into<String>, admin: Arc<dyn Admin>) -> Self {
        Self::lazy(name, move || Ok(admin.clone()))
    }

    /// Names a store that exists only while it is needed. Each check for the list calls `open`, and so does the first visit
    /// to the outbox's pages. It must not block. The dashboard shows its errors.
    pub fn lazy(
        name: impl Into<String>,
        open: impl Fn() -> Result<Arc<dyn Admin>, Error> + Send + Sync + 'static,
    ) -> Self {
        Self { name: name.into(), routes: None, open: Box::new(open) }
    }

    /// Sets the routes of this outbox, in place of [`Dashboard::routes`](crate::Dashboard::routes).
    pub fn routes(mut self, routes: Vec<Route>) -> Self {
        self.routes = Some(routes);
        self
    }
}

impl fmt::Debug for Outbox {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Outbox").field("name", &self.name).finish_non_exhaustive()
    }
}
