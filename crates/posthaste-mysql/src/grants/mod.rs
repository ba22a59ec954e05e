//! Privileges. `roles.rs` defines those of each role, `script.rs` writes them as statements, and `inherit.rs` gives a new
//! branch those of its outbox. `account.rs` parses the name of a grantee.

mod account;
pub(crate) mod held;
pub(crate) mod inherit;
mod roles;
pub(crate) mod script;

pub(crate) use roles::ROLES;
