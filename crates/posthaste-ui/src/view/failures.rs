//! The pending messages that have failed, by event type and error.

use maud::{Markup, html};
use posthaste::Count;
use posthaste::internal::error_advice;
use posthaste::ops::{FailureGroup, Failures};

use super::{Tone, action, actions_heading, format, messages, notice, time};
use crate::context::Context;
use crate::on_demand::Loaded;
use crate::query::Query;

const MAX_GROUPS: usize = 8;

/// The largest groups. It is empty if no message has failed.
pub(crate) fn table(cx: &Context, failures: Loaded<Failures>) -> Markup {
    let failures = match failures {
        None => return notice(Tone::Neutral, "Still searching for failed messages."),
        Some(Err(error)) => return notice(Tone::Warn, format!("Cannot list the failed messages: {error}")),
        Some(Ok(failures)) if failures.groups.is_empty() => return Markup::default(),
        Some(Ok(failures)) => failures,
    };

    let shown = &failures.groups[..failures.groups.len().min(MAX_GROUPS)];
    let content = html! {
        table {
            thead { tr { th { "Event type" } th { "Error" } th { "Messages" } th { "Oldest" } (actions_heading(cx)) } }
            tbody { @for group in shown { (row(cx, group, failures.is_partial)) } }
        }
        div.padded {
            small {
                "These messages are still pending, and are retried automatically. "
                @if failures.is_partial { "Not every message was examined, so the counts are partial. " }
                @if failures.groups.len() > shown.len() { "Showing " (shown.len()) " of " (failures.groups.len()) " groups. " }
                a href=(cx.url("messages?state=failed")) { "List them all" }
            }
            (setting_hints(shown.iter().map(|group| &group.error)))
        }
    };
    html! { section.card.attention.(Tone::Warn) aria-label="Failed messages" { h2 { "Failed messages" } (content) } }
}

/// Names the settings that can explain or prevent these errors.
pub(crate) fn setting_hints(errors: impl IntoIterator<Item = impl AsRef<str>>) -> Markup {
    hints(error_advice::advice_for_errors(errors))
}

pub(crate) fn hints(advice: impl IntoIterator<Item = &'static str>) -> Markup {
    html! { @for text in advice { small { "Hint: " (text) "." } } }
}

fn row(cx: &Context, group: &FailureGroup, capped: bool) -> Markup {
    let selection = selection(group);
    html! {
        tr {
            td.key {
                a href=(cx.url(selection.on("messages"))) { strong { (group.event_type) } }
                (messages::at(group.destination.as_deref()))
            }
            td {
                (format::excerpt(&group.error))
                @if group.other_errors > 0 { small { "and " (format::counted(group.other_errors as u64, "other error")) } }
            }
            td data-label="Messages" { strong { (format::count(Count { count: group.count, capped })) } }
            td data-label="Oldest" { (time(cx, group.first_at)) }
            td { div.row { (action(cx, "retry", "Retry these", &selection)) } }
        }
    }
}

fn selection(group: &FailureGroup) -> Query {
    let filter = group.filter();
    let mut query = Query::default().with("state", "failed");
    if let Some(pattern) = &filter.event_type {
        query = query.with("event_type", pattern.as_str());
    }
    if let Some(error) = &filter.exact_error {
        query = query.with("exact_error", error);
    }
    messages::only(query, filter.destination.as_ref())
}
