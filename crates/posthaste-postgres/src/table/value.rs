//! Conversions between Rust values and column values.

use std::borrow::Cow;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use bytes::BytesMut;
use posthaste::dialect::key_from_bytes;
use posthaste::{BoxError, Lane, MAX_DELAY, Position};
use tokio_postgres::types::{FromSql, IsNull, ToSql, Type, to_sql_checked};

/// A text column that a producer wrote. In an `SQL_ASCII` database it may hold any bytes.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Text<'a>(pub(crate) &'a [u8]);

impl<'a> FromSql<'a> for Text<'a> {
    fn from_sql(_: &Type, raw: &'a [u8]) -> Result<Self, BoxError> {
        Ok(Self(raw))
    }

    fn accepts(ty: &Type) -> bool {
        <&str as FromSql<'_>>::accepts(ty)
    }
}

impl ToSql for Text<'_> {
    fn to_sql(&self, ty: &Type, out: &mut BytesMut) -> Result<IsNull, BoxError> {
        self.0.to_sql(ty, out)
    }

    fn accepts(ty: &Type) -> bool {
        *ty == Type::TEXT
    }

    to_sql_checked!();
}

impl<'a> Text<'a> {
    /// Decodes so that different values stay different.
    pub(crate) fn identifier(self) -> Cow<'a, str> {
        str::from_utf8(self.0).map_or_else(|_| key_from_bytes(self.0.to_vec()).into(), Cow::Borrowed)
    }
}

pub(crate) fn text(stored: Text<'_>) -> String {
    String::from_utf8_lossy(stored.0).into_owned()
}

/// An empty key counts as absent: it would give many messages the same id.
pub(crate) fn idempotency_key(stored: Option<Text<'_>>) -> Option<String> {
    stored.filter(|key| !key.0.is_empty()).map(|key| key.identifier().into_owned())
}

/// Clamps a stored time, which may be infinite, to the years 1970 to 9999.
pub(crate) fn time(stored: SystemTime) -> SystemTime {
    stored.clamp(UNIX_EPOCH, UNIX_EPOCH + Duration::from_secs(253_402_300_799))
}

/// Microseconds, rounded up and capped at a thousand years.
pub(crate) fn micros(duration: Duration) -> i64 {
    const MAX_DURATION: Duration = Duration::from_hours(1_000 * 366 * 24);
    let duration = duration.min(MAX_DURATION);
    i64::try_from(duration.as_nanos().div_ceil(1_000)).unwrap_or(i64::MAX)
}

/// Microseconds of a delay or a backoff, at most ten years.
pub(crate) fn delay(duration: Duration) -> i64 {
    micros(duration.min(MAX_DELAY))
}

/// Converts microseconds from the database. A negative value becomes zero.
pub(crate) fn duration(micros: i64) -> Duration {
    Duration::from_micros(u64::try_from(micros).unwrap_or_default())
}

pub(crate) fn lane(lane: i16) -> Lane {
    Lane(u16::try_from(lane).unwrap_or_default())
}

pub(crate) fn sequence(position: Position) -> i64 {
    position.major
}

pub(crate) fn sequences(positions: &[Position]) -> Vec<i64> {
    positions.iter().copied().map(sequence).collect()
}

pub(crate) fn stored_lane(lane: Lane) -> i16 {
    i16::try_from(lane.0).unwrap_or(i16::MAX)
}

pub(crate) fn count(count: i64) -> usize {
    usize::try_from(count).unwrap_or_default()
}

pub(crate) fn limit(limit: usize) -> i64 {
    // The cap prevents overflow in statements that read one extra row.
    i64::try_from(limit).unwrap_or(i64::MAX).min(i64::MAX / 4)
}

pub(crate) fn attempts(attempts: i32) -> u32 {
    u32::try_from(attempts).unwrap_or_default()
}

pub(crate) fn stored_attempts(attempts: u32) -> i32 {
    i32::try_from(attempts).unwrap_or(i32::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_are_rounded_up() {
        assert_eq!(micros(Duration::from_nanos(1)), 1);
        assert_eq!(micros(Duration::from_nanos(1_000)), 1);
        assert_eq!(micros(Duration::MAX), 31_622_400_000 * 1_000_000);
    }
}
