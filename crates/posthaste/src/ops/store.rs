//! Types and helpers for implementing [`Admin::scan_messages`], [`Admin::repair_messages`] and
//! [`Admin::count_enqueued`].
//!
//! **Audience:** store authors.
//!
//! `operations_conformance!` in `posthaste-testkit` tests an implementation.

use super::search::filter::Filter;
use super::search::page::{self, Search};
use super::search::reader::{Limits, Reader};
pub use crate::admin::{Enqueued, ScanPage, ScanRequest, Source, Target, unsupported};
use crate::{Admin, Error, ListFilter, MessageInfo};

/// Implements [`Admin::list`] with [`Admin::scan_messages`].
///
/// # Errors
/// The store's error.
pub async fn list(admin: &dyn Admin, list: &ListFilter) -> Result<Vec<MessageInfo>, Error> {
    let filter = Filter {
        state: list.state.map(Into::into),
        event_type: list.event_type.clone(),
        ..Filter::default()
    };
    if list.limit == 0 || filter.check().is_err() {
        return Ok(Vec::new());
    }
    let page =
        page::run(Reader::new(admin, Limits::UNTIMED), &Search { limit: list.limit, ..Search::new(filter) })
            .await?;
    Ok(page.messages.into_iter().map(|entry| entry.info).collect())
}
