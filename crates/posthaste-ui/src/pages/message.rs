//! One message: explanation, error, details, headers and payload.

use std::time::SystemTime;

use axum::http::StatusCode;
use axum::response::Response;
use maud::{Markup, html};
use posthaste::ops::Entry;
use posthaste::{Error, MessageDetails, State};

use crate::context::Context;
use crate::query::parse_id;
use crate::view::format::{excerpt, timestamp};
use crate::view::layout::{Page, respond};
use crate::view::{actions_heading, card, command, empty, messages, payload, time};

pub(super) async fn show(cx: Context) -> Response {
    respond(&cx, page(&cx).await)
}

async fn page(cx: &Context) -> Result<Page, Error> {
    let id = parse_id(&cx.segment)?;
    let Some((mut message, explanation)) =
        cx.app.admin.show(id).await?.zip(cx.app.operations.explain(id).await?)
    else {
        let detail =
            format!("There is no message {id}. It may have been discarded, or deleted after publishing.");
        return Ok(Page::problem(StatusCode::NOT_FOUND, "Message not found", detail));
    };
    // With fan-out, the page is about the copy that most needs attention.
    explanation.message.iter().for_each(|entry| message.info = entry.info.clone());
    let hidden = cx.app.settings.hide_payloads;
    let payload = if hidden {
        empty("Payload hidden", "This dashboard is configured to hide payloads and header values.")
    } else {
        payload::preview(message.payload.as_deref())
    };
    let body = html! {
        (messages::explanation(cx, &explanation))
        @if !explanation.copies.is_empty() { (card("Destinations", destinations(cx, &explanation.copies))) }
        @if let Some(error) = &message.info.last_error {
            (card("Last error", html! { pre.danger tabindex="0" { (error) } }))
        }
        div.columns {
            div.stack {
                (card("Details", details(cx, &message, explanation.message.as_ref())))
                (card("Headers", headers(&message, hidden)))
            }
            (card("Payload", payload))
        }
        (command(cx, &format!("posthaste show {id}")))
    };
    let only = explanation.message.as_ref().filter(|entry| entry.destination.is_none());
    let toolbar = only.map(|entry| messages::actions(cx, entry)).unwrap_or_default();
    Ok(Page { toolbar, ..Page::new("messages", &message.info.event_type, body) })
}

fn destinations(cx: &Context, copies: &[Entry]) -> Markup {
    html! {
        table {
            thead { tr { th { "State" } th { "Attempts" } th { "Last error" } (actions_heading(cx)) } }
            tbody {
                @for copy in copies {
                    tr {
                        td { (messages::state_badge(copy)) }
                        td data-label="Attempts" { (copy.info.attempts) }
                        td.muted { (excerpt(copy.info.last_error.as_deref().unwrap_or_default())) }
                        td { div.row { (messages::actions(cx, copy)) } }
                    }
                }
            }
        }
    }
}

fn details(cx: &Context, message: &MessageDetails, entry: Option<&Entry>) -> Markup {
    let info = &message.info;
    let moment = |label: &str, at: Option<SystemTime>| {
        html! { @if let Some(at) = at { dt { (label) } dd { (timestamp(at)) " " span.muted { (time(cx, at)) } } } }
    };
    html! {
        dl.padded {
            @if let Some(entry) = entry { dt { "State" } dd { (messages::state_badge(entry)) } }
            dt { "ID" } dd { code { (info.id) } }
            dt { "Key" } dd { (messages::key_link(cx, info)) }
            @if let Some(key) = &message.idempotency_key { dt { "Idempotency key" } dd { code { (key) } } }
            @if let Some(content_type) = &message.content_type { dt { "Content type" } dd { (content_type) } }
            (moment("Enqueued", Some(info.enqueued_at)))
            (moment("Next attempt", info.next_attempt_at))
            (moment(if info.state == State::Dead { "Dead since" } else { "Published" }, info.settled_at))
            dt { "Attempts" } dd { (info.attempts) }
            dt { "Lane" } dd { (message.lane.0) }
        }
    }
}

fn headers(message: &MessageDetails, hidden: bool) -> Markup {
    if message.headers.is_empty() {
        return html! { p.padded.muted { "This message has no headers." } };
    }
    html! {
        dl.padded {
            @for (name, value) in &message.headers {
                dt { (name) }
                dd { @if hidden { span.muted { "hidden" } } @else { code { (value) } } }
            }
        }
    }
}
