//! The hash of a key, as the columns `lane` and `held_key` compute it.

use mysql_async::Row;
use posthaste::Key;

use crate::connection::first;
use crate::error::Failure;
use crate::table::sql::statements;
use crate::table::value::text;

statements! { pub(crate) struct KeyHashSql { key_charsets } }

/// The character sets in which a table stores its keys.
pub(crate) struct KeyHash {
    of_type: String,
    of_id: String,
}

impl KeyHash {
    /// Decodes `key_charsets.sql`.
    pub(crate) fn decode(rows: &[Row]) -> Result<Self, Failure> {
        Ok(Self { of_type: first(rows, "of_type")?, of_id: first(rows, "of_id")? })
    }

    /// The expression for the hash of a key.
    pub(crate) fn sql(&self, key: &Key) -> String {
        let crc =
            |part: &str, charset: &str| format!("CRC32(CONVERT({} USING {charset}))", text(part).as_sql());
        format!(
            "{} + 31 * {}",
            crc(key.aggregate_id(), &self.of_id),
            crc(key.aggregate_type(), &self.of_type)
        )
    }
}
