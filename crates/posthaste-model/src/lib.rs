//! A model of the protocol by which relays share an outbox, for exhaustive model checking. It does not run the relay's
//! code.
//!
//! A relay leases lanes, reads and admits pages, persists attempts in advance during crash recovery, publishes, and
//! settles with the lane's fencing token. Meanwhile leases expire, processes crash or freeze, transactions commit late,
//! destinations fail and operators redrive. Each [`Step`] is one transaction or one iteration of the relay's loop, and
//! steps interleave freely.
//!
//! A [`Scenario`] defines the relays, the messages and the number of faults. Disabling a [`Rule`] must produce a
//! violation, which shows that the checks can fail.
//!
//! The model omits the buffer's total size, fairness between keys, and real time. A deadline can pass at any moment.
//! The only assumption about clocks is that a relay's own deadline is never later than its lease's expiry in the
//! database.

mod invariants;
mod relay;
mod rule;
mod scenario;
mod scenarios;
mod state;
mod step;

pub use rule::Rule;
pub use scenario::{Scenario, Sort, Trouble};
pub use state::{Fault, State};
pub use step::Step;
