//! The state shared by all requests, and the context of one request.

use std::convert::Infallible;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use axum::extract::{ConnectInfo, FromRequestParts, OriginalUri};
use axum::http::request::Parts;
use posthaste::ops::{Operations, format_aggregate};
use posthaste::{Admin, Clock, Key, MessageId, SystemClock};

use crate::access::User;
use crate::history::Changes;
use crate::query::Query;
use crate::sampler::Sampler;

#[derive(Debug)]
pub(crate) struct Settings {
    pub(crate) title: String,
    /// The program name and global options that start every displayed command.
    pub(crate) cli: String,
    pub(crate) refresh: Duration,
    pub(crate) read_only: bool,
    pub(crate) hide_payloads: bool,
}

pub(crate) struct App {
    pub(crate) admin: Arc<dyn Admin>,
    pub(crate) operations: Operations,
    pub(crate) settings: Settings,
    pub(crate) sampler: Sampler,
    pub(crate) changes: Changes,
}

#[derive(Clone)]
pub(crate) struct Context {
    pub(crate) app: Arc<App>,
    pub(crate) query: Query,
    pub(crate) now: SystemTime,
    pub(crate) user: String,
    pub(crate) peer: Option<SocketAddr>,
    /// The last path segment. axum's `Path` would also see the parameters of the mount prefix.
    pub(crate) segment: String,
    /// The relative URL of the mount point, with a trailing slash.
    root: String,
}

impl Context {
    /// The URL of a path below the mount point. It is relative, because a proxy may add a prefix that the server cannot see.
    pub(crate) fn url(&self, path: impl AsRef<str>) -> String {
        format!("{}{}", self.root, path.as_ref())
    }

    pub(crate) fn message_url(&self, id: MessageId) -> String {
        self.url(format!("messages/{id}"))
    }

    pub(crate) fn timeline_url(&self, key: &Key) -> String {
        self.url(Query::default().with("aggregate", format_aggregate(key)).on("timeline"))
    }

    /// Adds the configured global options to a `posthaste` command.
    pub(crate) fn command(&self, command: &str) -> String {
        match command.strip_prefix("posthaste ") {
            Some(arguments) => format!("{} {arguments}", self.app.settings.cli),
            None => command.to_owned(),
        }
    }
}

impl FromRequestParts<Arc<App>> for Context {
    type Rejection = Infallible;

    async fn from_request_parts(parts: &mut Parts, app: &Arc<App>) -> Result<Self, Infallible> {
        let path = parts.uri.path();
        let full_path = parts.extensions.get::<OriginalUri>().map_or(path, |uri| uri.path());
        let root = match full_path.rsplit_once('/') {
            Some((_, mount)) if path == "/" && !mount.is_empty() => format!("./{mount}/"),
            _ => format!("./{}", "../".repeat(path.matches('/').count().saturating_sub(1))),
        };
        Ok(Self {
            app: app.clone(),
            query: Query::of(&parts.uri),
            now: SystemClock.now(),
            user: parts.extensions.get::<User>().map_or("anonymous", |user| &user.0).to_owned(),
            peer: parts.extensions.get::<ConnectInfo<SocketAddr>>().map(|peer| peer.0),
            segment: path.rsplit('/').next().unwrap_or_default().to_owned(),
            root,
        })
    }
}
