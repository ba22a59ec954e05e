//! The server settings under which statements run: per session on a direct connection, and otherwise per transaction.
//!
//! The isolation level does not depend on the server's default. The planner settings make each statement use its index
//! regardless of statistics: an outbox is usually empty, and a table that was analysed while empty gets sequential
//! scans.

use std::time::Duration;

/// In a shared pool, a statement on a locked table must soon free its connection for other outboxes.
const SHARED_LOCK_TIMEOUT: Duration = Duration::from_millis(250);

/// The server's time limits.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Timeouts {
    statement: Duration,
    lock: Duration,
}

impl Timeouts {
    pub(crate) fn new(statement: Duration, is_shared: bool) -> Self {
        let lock = if is_shared { SHARED_LOCK_TIMEOUT.min(statement) } else { statement };
        Self { statement, lock }
    }
}

/// The commands that begin a transaction.
#[derive(Debug)]
pub(crate) struct Begin {
    /// `BEGIN`, followed by all settings as `SET LOCAL`, for a server session that may be shared.
    pub(crate) with_settings: String,
    pub(super) plain: String,
    is_read: bool,
}

impl Begin {
    pub(crate) fn write(timeouts: Timeouts) -> Self {
        Self::new("", timeouts)
    }

    /// A relay must read from a primary: a standby may lag, and does not see the primary's open transactions.
    /// `READ WRITE` makes a standby reject the transaction.
    pub(super) fn read(timeouts: Timeouts) -> Self {
        Self { is_read: true, ..Self::new(" READ WRITE", timeouts) }
    }

    fn new(mode: &str, timeouts: Timeouts) -> Self {
        let plain = format!("BEGIN ISOLATION LEVEL READ COMMITTED{mode}");
        let settings: Vec<_> =
            settings(timeouts).into_iter().map(|setting| format!("; SET LOCAL {setting}")).collect();
        let with_settings = plain.clone() + &settings.concat() + &raw_text(true);
        Self { with_settings, plain, is_read: false }
    }

    /// The command for a direct connection, or `None` if the statements need no explicit transaction.
    pub(super) fn direct(&self, statements: usize) -> Option<&str> {
        let needs_transaction = statements > 1 && !self.is_read;
        needs_transaction.then_some(self.plain.as_str())
    }
}

/// The commands that configure a direct connection.
pub(super) fn session_settings(timeouts: Timeouts) -> String {
    let extra = ["default_transaction_isolation = 'read committed'", "plan_cache_mode = force_generic_plan"];
    let all = settings(timeouts).into_iter().chain(extra.map(str::to_owned));
    let commands: Vec<_> = all.map(|setting| format!("SET {setting}")).collect();
    commands.join("; ") + &raw_text(false)
}

/// Makes an `SQL_ASCII` database send text unchecked. Otherwise one value that is not UTF-8 fails the whole statement.
fn raw_text(is_local: bool) -> String {
    format!(
        "; SELECT set_config('client_encoding', 'SQL_ASCII', {is_local}) WHERE getdatabaseencoding() = 'SQL_ASCII'"
    )
}

fn settings(timeouts: Timeouts) -> Vec<String> {
    let timeouts = [
        ("statement_timeout", timeouts.statement),
        ("lock_timeout", timeouts.lock),
        ("idle_in_transaction_session_timeout", timeouts.statement),
    ]
    .map(|(name, timeout)| format!("{name} = {}", timeout.as_millis().max(1)));
    let planner = ["enable_seqscan", "enable_bitmapscan", "enable_hashjoin", "enable_mergejoin", "jit"]
        .map(|name| format!("{name} = off"));
    let parallel = ["max_parallel_workers_per_gather = 0".to_owned()];
    timeouts.into_iter().chain(planner).chain(parallel).collect()
}
