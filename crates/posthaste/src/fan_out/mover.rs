//! The id of a *mover*: a relay without routes that moves every message into its own branch.
//!
//! Only the id distinguishes its lease from that of a relay with routes. The id ends with 24 bits of a hash of the branch's
//! name, and 32 zero bits.

use uuid::Uuid;

use crate::admin::RelayInfo;
use crate::hash::fnv1a;
use crate::store::RelayId;

const ZERO_BITS: u32 = 32;
const TAG_MASK: u128 = (1 << (24 + ZERO_BITS)) - 1;

fn tag_of(branch: &str) -> u128 {
    (u128::from(fnv1a(branch)) << ZERO_BITS) & TAG_MASK
}

fn tag_in(relay: &RelayInfo) -> Option<u128> {
    let id = Uuid::parse_str(&relay.id).ok()?.as_u128();
    (id.trailing_zeros() >= ZERO_BITS).then_some(id & TAG_MASK)
}

/// A new id for a mover into this destination's branch.
pub(crate) fn mover_id(branch: &str) -> RelayId {
    let random = RelayId::random().0.as_u128() & !TAG_MASK;
    RelayId(Uuid::from_u128(random | tag_of(branch)))
}

pub(crate) fn is_mover(relay: &RelayInfo) -> bool {
    tag_in(relay).is_some()
}

/// Whether a relay is a mover into this destination's branch.
pub(crate) fn is_mover_into(relay: &RelayInfo, branch: &str) -> bool {
    tag_in(relay) == Some(tag_of(branch))
}
