//! Enabling, flushing and truncating the write-ahead log.

use std::time::Duration;

use rusqlite::Connection;

use super::busy::{back_off, real_now};
use super::limits::Limits;

/// How long to wait for another connection's checkpoint to finish.
const CHECKPOINT_TIMEOUT: Duration = Duration::from_secs(1);

/// The result of a truncating checkpoint.
#[derive(Debug)]
pub(super) enum Checkpoint {
    Done,
    BlockedByReader,
    /// Another connection is running a checkpoint.
    AlreadyRunning,
}

/// Enables write-ahead logging, so that readers and writers do not block each other. The mode is persistent. If other
/// connections prevent the switch, the database keeps working in its current mode.
pub(super) fn enable(connection: &Connection, limits: &Limits) {
    let pragma = |sql| connection.query_row(sql, [], |row| row.get::<_, String>(0));
    if pragma("PRAGMA main.journal_mode").is_ok_and(|mode| mode == "wal") {
        return;
    }
    if let Err(error) = limits.with_short_lock_timeout(|| pragma("PRAGMA main.journal_mode = WAL")) {
        tracing::warn!(%error, "write-ahead logging could not be enabled for the database");
    }
}

/// Copies the log into the database file, and truncates it unless that means waiting. A process can exit while it
/// deletes the log, and a log without its shared-memory file would lock out read-only users.
pub(super) fn flush(connection: &Connection, limits: &Limits) -> rusqlite::Result<()> {
    // A passive checkpoint lets writers continue while it copies.
    connection.query_row("PRAGMA main.wal_checkpoint(PASSIVE)", [], |_| Ok(()))?;
    limits.with_lock_timeout(Duration::ZERO, || checkpoint(connection)).map(drop)
}

/// Tries to truncate the log. Writers are blocked meanwhile.
pub(super) fn truncate(connection: &Connection, limits: &Limits) -> rusqlite::Result<Checkpoint> {
    let deadline = real_now() + CHECKPOINT_TIMEOUT;
    loop {
        match limits.with_short_lock_timeout(|| checkpoint(connection)) {
            // Only one checkpoint can run at a time, and SQLite does not wait for the other one.
            Ok(Checkpoint::AlreadyRunning) if real_now() < deadline => back_off(0),
            result => return result,
        }
    }
}

fn checkpoint(connection: &Connection) -> rusqlite::Result<Checkpoint> {
    connection.query_row("PRAGMA main.wal_checkpoint(TRUNCATE)", [], |row| {
        let is_blocked: bool = row.get("busy")?;
        let log_frames: i64 = row.get("log")?;
        Ok(match (is_blocked, log_frames) {
            (false, _) => Checkpoint::Done,
            (true, ..0) => Checkpoint::AlreadyRunning,
            (true, _) => Checkpoint::BlockedByReader,
        })
    })
}
