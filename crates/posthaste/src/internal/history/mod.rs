//! The addition `history`: a message's last failed attempts and repairs. `docs/adr/history.md` explains the design.

mod entry;
mod presence;

pub use self::entry::{Event, HistoryEntry, decode, encode};
pub use self::presence::Presence;
use crate::admin::Action;
use crate::error::{Error, ErrorKind};
use crate::store::RecordRef;

/// The column of the message table.
pub const COLUMN: &str = "posthaste_history";
/// How many entries a message keeps.
pub const MAX_ENTRIES: u8 = 10;

tokio::task_local! {
    // `Admin::repair_messages` has no parameter for this, and the call may pass through a user's wrapper.
    static AUTHOR: Option<String>;
}

/// A failed attempt whose outcome has been settled.
#[derive(Debug, Clone)]
pub struct FailedAttempt {
    pub record: RecordRef,
    /// The count that the settle has stored. A row with another count has changed since, and gets no entry.
    pub attempts: u32,
    /// An encoded [`Event`].
    pub event: String,
}

/// Attributes the repairs of `work` to an author.
pub(crate) async fn with_author<T>(author: Option<String>, work: impl Future<Output = T>) -> T {
    AUTHOR.scope(author, work).await
}

/// The encoded event of a repair by the current task, or `None` if the repair deletes the messages.
pub fn repair_event(action: Action) -> Option<String> {
    if matches!(action, Action::Discard | Action::Purge) {
        return None;
    }
    let by = AUTHOR.try_with(Clone::clone).ok().flatten();
    Some(Event { kind: action.past_tense().to_owned(), by, ..Event::default() }.encode())
}

/// Whether a transaction that wrote history may have been refused for that reason, and so should run again without it.
pub fn may_have_caused(error: &Error) -> bool {
    !matches!(error.kind(), ErrorKind::Unavailable | ErrorKind::Conflict | ErrorKind::ReadOnly)
}
