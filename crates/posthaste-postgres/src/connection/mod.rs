//! Connections to the server. Nothing here depends on a table, so outboxes can share one [`Connections`].
//!
//! `target.rs` interprets a connection string, using `dialects.rs`, `defaults.rs`, `hosts.rs` and `ssl.rs`. `open.rs`
//! connects to it. `connector.rs` applies `settings.rs` to a new connection if `direct.rs` finds no pooler in between.
//! `pool.rs` hands out connections as sessions, and `session.rs` runs statements on them.

mod connector;
mod defaults;
mod dialects;
mod direct;
mod hosts;
mod open;
mod passfile;
mod pool;
mod session;
mod settings;
mod ssl;
mod target;

pub(crate) use dialects::first_schema;
pub(crate) use direct::is_direct_to_primary;
pub(crate) use hosts::Server;
pub(crate) use open::open;
pub(crate) use pool::Connections;
pub(crate) use posthaste_connect::pool::Purpose;
pub(crate) use session::{Params, Query, Session};
pub(crate) use settings::Begin;
pub(crate) use ssl::SslMode;
pub(crate) use target::Target;
