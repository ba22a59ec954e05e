//! The indexes of the columns that the read path decodes. A lookup by name would be repeated for every row.
//!
//! Each statement has a first column of its own, and then those of `entry.sql`. The key follows, if it is selected.

/// The index of the scan, in the statements that number their scans.
pub(crate) const SCAN: usize = 0;
/// The lane, in the statements that list index entries without scans.
pub(crate) const LANE: usize = 0;
/// The sequence number, or the creation time on a table without a sequence.
pub(crate) const ORDER: usize = 1;
pub(crate) const ID: usize = 2;
pub(crate) const CREATED_TS: usize = 3;
pub(crate) const AGGREGATE_TYPE: usize = 4;
pub(crate) const AGGREGATE_ID: usize = 5;
/// The hash of the key, in the statements that list index entries.
pub(crate) const KEY_HASH: usize = 6;

/// The further columns of `load_rows.sql` and `load_range.sql`.
pub(crate) mod record {
    pub(crate) const IS_READY: usize = 0;
    pub(crate) const EVENT_TYPE: usize = 6;
    pub(crate) const CONTENT_TYPE: usize = 7;
    pub(crate) const HEADERS: usize = 8;
    pub(crate) const IDEMPOTENCY_KEY: usize = 9;
    pub(crate) const ATTEMPTS: usize = 10;
    pub(crate) const TOMBSTONE: usize = 11;
    pub(crate) const BYTES: usize = 12;
    pub(crate) const PAYLOAD: usize = 13;
    pub(crate) const LANE: usize = 14;
    pub(crate) const CREATED_AT: usize = 15;
    pub(crate) const FIRST_DUE: usize = 16;
    pub(crate) const RETRY_DUE: usize = 17;
    pub(crate) const BLOCKER: usize = 18;
}

/// The further column of `pending_entries.sql`.
pub(crate) mod pending_entries {
    pub(crate) const STATE: usize = 4;
}

/// The further columns of `due_by_time.sql`.
pub(crate) mod due_by_time {
    pub(crate) const DUE_AT: usize = 7;
    pub(crate) const DUE_MICROS: usize = 8;
}

/// The further columns of `scheduled_by_key.sql`.
pub(crate) mod scheduled_by_key {
    pub(crate) const LANE: usize = 7;
    pub(crate) const IS_DUE: usize = 8;
}

/// The second column of `load_payloads.sql` and `find_payloads.sql`, which have a layout of their own.
pub(crate) mod payloads {
    pub(crate) const PAYLOAD: usize = 1;
}
