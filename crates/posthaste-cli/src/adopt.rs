//! Forwarding of another outbox's table into ours. See `docs/adr/adoption.md`.
//!
//! A [`Mapping`] of columns is resolved against the [`catalog`] into a [`Plan`], which generates the SQL that [`switch`]
//! runs. The [`registry`] records the adoption for [`check`].

mod catalog;
mod check;
mod dialect;
mod expressions;
mod mapping;
mod obstacles;
mod plan;
mod registry;
mod session;
mod switch;

pub(crate) use self::check::diagnose;
pub(crate) use self::mapping::Mapping;
pub(crate) use self::plan::{Backlog, Plan};
pub(crate) use self::session::Session;
pub(crate) use self::switch::{Undo, install};
