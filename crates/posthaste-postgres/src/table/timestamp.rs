//! Stored times that serve as scan keys.

use std::time::{SystemTime, UNIX_EPOCH};

use bytes::BytesMut;
use posthaste::BoxError;
use tokio_postgres::types::{FromSql, IsNull, ToSql, Type, to_sql_checked};

const MICROS_FROM_1970_TO_2000: i64 = 946_684_800_000_000;

/// A `timestamptz` in its wire format, microseconds since 2000, which can also express the infinities.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Timestamp(pub(crate) i64);

impl Timestamp {
    pub(crate) const NEGATIVE_INFINITY: Self = Self(i64::MIN);
    pub(crate) const INFINITY: Self = Self(i64::MAX);
    /// 4714-11-24 BC.
    const MIN_FINITE: Self = Self(-211_813_488_000_000_000);

    pub(crate) fn successor(self) -> Self {
        Self(self.0.saturating_add(1)).max(Self::MIN_FINITE)
    }
}

impl From<SystemTime> for Timestamp {
    /// Times before 1970 count as 1970.
    fn from(time: SystemTime) -> Self {
        let micros = time.duration_since(UNIX_EPOCH).unwrap_or_default().as_micros();
        i64::try_from(micros).map_or(Self::INFINITY, |micros| Self(micros - MICROS_FROM_1970_TO_2000))
    }
}

impl FromSql<'_> for Timestamp {
    fn from_sql(_: &Type, raw: &[u8]) -> Result<Self, BoxError> {
        Ok(Self(i64::from_be_bytes(raw.try_into()?)))
    }

    fn accepts(ty: &Type) -> bool {
        *ty == Type::TIMESTAMPTZ
    }
}

impl ToSql for Timestamp {
    fn to_sql(&self, ty: &Type, out: &mut BytesMut) -> Result<IsNull, BoxError> {
        self.0.to_sql(ty, out)
    }

    fn accepts(ty: &Type) -> bool {
        *ty == Type::TIMESTAMPTZ
    }

    to_sql_checked!();
}
