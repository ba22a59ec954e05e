//! The overview: counts, charts, blocked keys and destinations.

use axum::response::Response;
use maud::{Markup, html};
use posthaste::ops::{BlockingKey, Ranking};
use posthaste::{Count, Stats};

use super::relays::sampled_page;
use crate::context::Context;
use crate::view::chart::Chart;
use crate::view::layout::Page;
use crate::view::{Tone, badge, card, destinations, empty, format, messages};

const RANGES: [(&str, u64); 3] = [("5m", 300), ("15m", 900), ("1h", 3_600)];
const CHARTS: [Chart; 5] = [
    Chart {
        title: "Backlog",
        description: "Ready and waiting messages",
        tone: Tone::Info,
        value: |sample| sample.backlog,
        is_lower_bound: |_| false,
        label: format::compact,
    },
    Chart {
        title: "Lag",
        description: "How long the oldest message is overdue",
        tone: Tone::Warn,
        // A lower bound of zero tells nothing, and leaves a gap.
        value: |sample| {
            sample.lag.filter(|lag| !(lag.capped && lag.age.is_zero())).map(|lag| lag.age.as_secs_f64())
        },
        is_lower_bound: |sample| sample.lag.is_some_and(|lag| lag.capped),
        label: format::seconds,
    },
    Chart {
        title: "Throughput",
        description: "Messages published per second",
        tone: Tone::Good,
        value: |sample| sample.rates.map(|[published, ..]| published),
        is_lower_bound: |_| false,
        label: per_second,
    },
    Chart {
        title: "Failures",
        description: "Failed publishes per second",
        tone: Tone::Warn,
        value: |sample| sample.rates.map(|[_, failed, _]| failed),
        is_lower_bound: |_| false,
        label: per_second,
    },
    Chart {
        title: "Dead-lettered",
        description: "New dead letters per second",
        tone: Tone::Bad,
        value: |sample| sample.rates.map(|[.., dead]| dead),
        is_lower_bound: |_| false,
        label: per_second,
    },
];

fn per_second(rate: f64) -> String {
    format::compact(rate) + "/s"
}

pub(super) async fn show(cx: Context) -> Response {
    let (range, seconds) =
        RANGES.into_iter().find(|(name, _)| cx.query.get("range") == Some(name)).unwrap_or(RANGES[1]);
    let snapshot = cx.app.sampler.snapshot().await;
    let too_old = snapshot
        .history
        .partition_point(|sample| cx.now.duration_since(sample.at).is_ok_and(|age| age.as_secs() > seconds));
    let page = sampled_page(&cx, &snapshot, |reading| {
        html! {
            (tiles(&cx, &reading.stats))
            div.charts { @for chart in &CHARTS { (chart.render(&snapshot.history[too_old..])) } }
            (destinations::table(&cx, reading, &snapshot.health))
            (card("Blocked keys", blocked_keys(&cx, snapshot.blocking_keys.as_ref())))
        }
    });
    let toolbar = html! {
        nav.ranges aria-label="Time range" {
            @for (name, _) in RANGES {
                a href={ "?range=" (name) } aria-current=[(name == range).then_some("true")] { (name) }
            }
        }
    };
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
            (tile("Ready", stats.ready, Tone::Neutral, "messages?state=ready", "Can be published now"))
            (tile("Waiting", stats.waiting, Tone::Neutral, "messages?state=waiting", "Delayed, backing off or blocked"))
            (tile("Blocked", stats.blocked, Tone::Warn, "messages?state=blocked", "Waiting for an earlier message"))
            (tile("Dead", stats.dead, Tone::Bad, "dead", "Failed or cancelled"))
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
