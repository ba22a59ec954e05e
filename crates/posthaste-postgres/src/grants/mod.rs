//! Privileges. `roles.rs` defines those of each role, `script.rs` writes them as statements, and `inherit.rs` gives a new
//! branch those of its outbox. `objects.rs` names what they are granted on. `public.rs` withholds them from roles that
//! anyone can use.

pub(crate) mod held;
pub(crate) mod inherit;
mod objects;
pub(crate) mod public;
mod roles;
pub(crate) mod script;

pub(crate) use roles::ROLES;
