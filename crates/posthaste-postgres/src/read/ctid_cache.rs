//! The physical locations of rows that were read and are not yet settled.
//!
//! A settle that finds a row by its `ctid` needs no index lookup. A cached `ctid` is only a hint: an update moves the
//! row, and another row can reuse the location. The settle therefore also checks each row's id.

use std::collections::HashMap;
use std::sync::{Mutex, PoisonError};

use bytes::BytesMut;
use posthaste::BoxError;
use tokio_postgres::types::{FromSql, IsNull, ToSql, Type, to_sql_checked};

/// The minimum number of entries that are kept, which is more than a relay buffers. The entries of records that it
/// evicts without settling are discarded after at least this many newer ones.
const GENERATION_SIZE: usize = 16_384;

/// A page number and a row's index in that page: PostgreSQL's `tid`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Ctid([u8; 6]);

impl<'a> FromSql<'a> for Ctid {
    fn from_sql(_: &Type, raw: &'a [u8]) -> Result<Self, BoxError> {
        Ok(Self(raw.try_into()?))
    }

    fn accepts(ty: &Type) -> bool {
        *ty == Type::TID
    }
}

impl ToSql for Ctid {
    fn to_sql(&self, _: &Type, out: &mut BytesMut) -> Result<IsNull, BoxError> {
        out.extend_from_slice(&self.0);
        Ok(IsNull::No)
    }

    fn accepts(ty: &Type) -> bool {
        *ty == Type::TID
    }

    to_sql_checked!();
}

/// A bounded map from positions to `ctid` values.
#[derive(Debug, Default)]
pub(crate) struct CtidCache(Mutex<Generations>);

/// When the young generation is full, it replaces the old one.
#[derive(Debug, Default)]
struct Generations {
    young: HashMap<i64, Ctid>,
    old: HashMap<i64, Ctid>,
}

impl CtidCache {
    pub(super) fn insert(&self, ctids: impl IntoIterator<Item = (i64, Ctid)>) {
        let mut generations = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        for (position, ctid) in ctids {
            if generations.young.len() >= GENERATION_SIZE {
                generations.old = std::mem::take(&mut generations.young);
            }
            generations.young.insert(position, ctid);
        }
    }

    /// Removes the entries for these positions. Returns them only if all were present.
    pub(crate) fn take(&self, positions: &[i64]) -> Option<Vec<Ctid>> {
        let mut generations = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let Generations { young, old } = &mut *generations;

        // Both generations can have an entry for a position, and both entries must be removed.
        let remove = |position: &i64| young.remove(position).or(old.remove(position));
        let ctids: Vec<_> = positions.iter().filter_map(remove).collect();
        (ctids.len() == positions.len()).then_some(ctids)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ctid(n: u8) -> Ctid {
        Ctid([0, 0, 0, 0, 0, n])
    }

    #[test]
    fn ctid_is_cached_until_taken() {
        let cache = CtidCache::default();
        cache.insert([(1, ctid(1)), (2, ctid(2)), (1, ctid(3))]);
        assert_eq!(cache.take(&[2, 1]), Some(vec![ctid(2), ctid(3)]));
        assert_eq!(cache.take(&[1]), None);
    }

    #[test]
    fn take_returns_nothing_if_one_ctid_is_missing() {
        let cache = CtidCache::default();
        cache.insert([(1, ctid(1))]);
        assert_eq!(cache.take(&[1, 2]), None);
    }

    #[test]
    fn oldest_ctids_are_evicted() {
        let cache = CtidCache::default();
        let many = i64::try_from(GENERATION_SIZE * 5 / 2).unwrap();
        cache.insert((0..many).map(|position| (position, ctid(0))));
        let generations = cache.0.lock().unwrap();
        assert!(generations.young.len() + generations.old.len() <= 2 * GENERATION_SIZE);
        drop(generations);
        assert_eq!(cache.take(&[0]), None);
        let newest: Vec<_> = (many - i64::try_from(GENERATION_SIZE).unwrap()..many).collect();
        assert!(cache.take(&newest).is_some());
    }
}
