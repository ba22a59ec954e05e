//! The overview: failed messages, destinations, counts, charts and blocked keys.

use axum::response::Response;
use maud::{Markup, html};
use posthaste::ops::{BlockingKey, Ranking};
use posthaste::{Count, Stats};

use super::relays::sampled_page;
use crate::context::Context;
use crate::view::layout::Page;
use crate::view::{
    READY_MEANING, Tone, badge, card, charts, destinations, empty, failures, format, messages,
};

pub(super) async fn show(cx: Context) -> Response {
    let snapshot = cx.app.sampler.snapshot().await;
    let page = sampled_page(&cx, &snapshot, |reading| {
        html! {
            div.stack { (failures::table(&cx, &snapshot.health.failures)) }
            (destinations::table(&cx, reading, &snapshot.health))
            (tiles(&cx, &reading.stats))
            (charts::all(&cx, &snapshot.history))
            (card("Blocked keys", blocked_keys(&cx, snapshot.blocking_keys.as_ref())))
        }
    });
    let toolbar = charts::ranges(&cx);
    Page { section: "overview", title: "Overview".to_owned(), toolbar, ..page }.respond(&cx)
}

fn tiles(cx: &Context, stats: &Stats) -> Markup {
    let tile = |label: &str, count: Count, tone: Tone, path: &str, description: &str| {
        html! {
            a.card.padded.(if count.count > 0 { tone } else { Tone::Neutral }) href=(cx.url(path)) {
                (label) strong { (format::count(count)) } small { (description) @if count.capped { " (at least; not all were counted)" } }
            }
        }
    };
    html! {
        div.tiles {
            (tile("Ready", stats.ready, Tone::Neutral, "messages?state=ready", READY_MEANING))
            (tile("Waiting", stats.waiting, Tone::Neutral, "messages?state=waiting", "Delayed, backing off or blocked"))
            (tile("Blocked", stats.blocked, Tone::Warn, "messages?state=blocked", "Waiting for an earlier message"))
            (tile("Dead", stats.dead, Tone::Bad, "dead", "Dead-lettered or cancelled"))
        }
    }
}

fn blocked_keys(cx: &Context, ranking: Option<&Result<Ranking<BlockingKey>, String>>) -> Markup {
    let ranking = match ranking {
        Some(Err(error)) => return empty("Cannot list the blocked keys", error),
        Some(Ok(ranking)) if ranking.timed_out || !ranking.items.is_empty() => ranking,
        _ => return empty("No blocked keys", "No message is waiting for an earlier one of its key."),
    };
    html! {
        table {
            thead { tr { th { "Key" } th { "Blocked" } th { "Waiting for" } th { "Cause" } } }
            tbody {
                @for key in &ranking.items {
                    tr {
                        td { (messages::key_link(cx, &key.blocker.info)) }
                        td data-label="Blocked" { (format::number(key.blocked)) }
                        td data-label="by" { (messages::link(cx, &key.blocker.info)) }
                        td title=(format::visible(&key.finding.summary)) { (badge(Tone::Warn, key.finding.cause.as_str().replace('_', " "))) }
                    }
                }
            }
        }
        @if ranking.timed_out {
            small.padded { "The count reached its time limit, so this list is partial." }
        } @else if ranking.total > ranking.items.len() {
            small.padded { "Showing " (ranking.items.len()) " of " (format::counted(ranking.total as u64, "key")) "." }
        }
    }
}
