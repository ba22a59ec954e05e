//! One message: explanation, error, details, headers and payload.

use std::time::SystemTime;

use axum::http::StatusCode;
use axum::response::Response;
use maud::{Markup, html};
use posthaste::ops::Entry;
use posthaste::{Error, MessageDetails, State};

use crate::context::Context;
use crate::query::parse_id;
use crate::view::format::timestamp;
use crate::view::layout::{Page, respond};
use crate::view::{card, command, empty, messages, payload, time};

pub(super) async fn show(cx: Context) -> Response {
    respond(&cx, page(&cx).await)
}

async fn page(cx: &Context) -> Result<Page, Error> {
    let id = parse_id(&cx.segment)?;
    let Some((message, explanation)) = cx.app.admin.show(id).await?.zip(cx.app.operations.explain(id).await?)
    else {
        let detail =
            format!("There is no message {id}. It may have been discarded, or deleted after publishing.");
        return Ok(Page::problem(StatusCode::NOT_FOUND, "Message not found", detail));
    };
    let hidden = cx.app.settings.hide_payloads;
    let payload = if hidden {
        empty("Payload hidden", "This dashboard is configured to hide payloads and header values.")
    } else {
        payload::preview(message.payload.as_deref())
    };
    let body = html! {
        (messages::explanation(cx, &explanation))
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
    let toolbar = messages::actions(cx, &message.info);
    Ok(Page { toolbar, ..Page::new("messages", &message.info.event_type, body) })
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
