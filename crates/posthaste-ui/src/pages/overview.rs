//! The overview: failed messages, destinations, counts, charts and blocked keys.

use axum::response::Response;
use maud::{Markup, html};
use posthaste::Count;
use posthaste::ops::Reading;

use super::relays::sampled_page;
use crate::context::Context;
use crate::details::BlockingKeys;
use crate::on_demand::Loaded;
use crate::view::layout::Page;
use crate::view::{
    READY_MEANING, Tone, badge, card, charts, destinations, empty, failures, format, messages,
};

const PARTIAL: &str = "Not every pending message was examined, so this list is partial. ";

pub(super) async fn show(cx: Context) -> Response {
    let sampler = &cx.app.sampler;
    let (failed, keys, snapshot) =
        tokio::join!(sampler.failed_messages(), sampler.blocking_keys(), sampler.snapshot());
    let page = sampled_page(&cx, &snapshot, |reading| {
        html! {
            div.stack { (failures::table(&cx, failed)) }
            (destinations::table(&cx, reading, &snapshot.health))
            (tiles(&cx, reading))
            (charts::all(&cx, &snapshot.history))
            (card("Blocked keys", blocked_keys(&cx, keys)))
        }
    });
    let toolbar = charts::ranges(&cx);
    Page { section: "overview", title: "Overview".to_owned(), toolbar, ..page }.respond(&cx)
}

fn tiles(cx: &Context, reading: &Reading) -> Markup {
    let stats = &reading.stats;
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
            (tile("Waiting", stats.waiting, Tone::Neutral, "messages?state=waiting", "Scheduled, backing off or blocked"))
            (tile("Scheduled", reading.scheduled, Tone::Neutral, "messages?state=waiting", "Delayed on purpose"))
            (tile("Blocked", stats.blocked, Tone::Warn, "messages?state=blocked", "Waiting for an earlier message"))
            (tile("Dead", stats.dead, Tone::Bad, "dead", "Dead-lettered or cancelled"))
        }
    }
}

fn blocked_keys(cx: &Context, ranking: Loaded<BlockingKeys>) -> Markup {
    let complete = html! { "For a complete search, run " code { (cx.command("posthaste explain --timeout forever")) } "." };
    let ranking = match ranking {
        None => return empty("Still searching", "The blocked keys appear with a later update."),
        Some(Err(error)) => return empty("Cannot list the blocked keys", error),
        Some(Ok(Some(ranking))) if !ranking.items.is_empty() => ranking,
        Some(Ok(Some(ranking))) if ranking.timed_out => {
            return empty("No blocked keys found", html! { (PARTIAL) (complete) });
        }
        _ => return empty("No blocked keys", "No message is waiting for an earlier one of its key."),
    };
    html! {
        table {
            thead { tr { th { "Key" } th { "Blocked" } th { "Waiting for" } th { "Cause" } } }
            tbody {
                @for key in &ranking.items {
                    tr {
                        td { (messages::key_link(cx, &key.blocker.info)) }
                        td data-label="Blocked" { (format::count(Count { count: key.blocked, capped: ranking.timed_out })) }
                        td data-label="by" { (messages::link(cx, &key.blocker.info)) }
                        td title=(format::visible(&key.finding.summary)) { (badge(Tone::Warn, key.finding.cause.as_str().replace('_', " "))) }
                    }
                }
            }
        }
        @if ranking.timed_out {
            small.padded { (PARTIAL) (complete) }
        } @else if ranking.total > ranking.items.len() {
            small.padded { "Showing " (ranking.items.len()) " of " (format::counted(ranking.total as u64, "key")) "." }
        }
    }
}
