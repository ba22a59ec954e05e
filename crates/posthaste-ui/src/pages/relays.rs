//! Relays and destinations.

use axum::response::Response;
use maud::{Markup, html};
use posthaste::Stats;
use posthaste::ops::{Cause, DeliveryState, Health, ProblemKind, problems};

use crate::context::Context;
use crate::query::Query;
use crate::sampler::Snapshot;
use crate::view::format;
use crate::view::layout::Page;
use crate::view::{Tone, action, actions_heading, badge, card, command, empty, notice, time};

pub(super) async fn show(cx: Context) -> Response {
    let snapshot = cx.app.sampler.snapshot().await;
    let page = sampled_page(&cx, &snapshot, |stats| {
        html! { div.card { (relays(stats, &snapshot.health)) } (destinations(&cx, stats, &snapshot.health)) (command(&cx, "posthaste status")) }
    });
    Page { section: "relays", title: "Relays".to_owned(), ..page }.respond(&cx)
}

/// A live page that shows the latest statistics below any warnings.
pub(super) fn sampled_page(
    cx: &Context,
    snapshot: &Snapshot,
    content: impl FnOnce(&Stats) -> Markup,
) -> Page {
    let body = html! {
        div.stack {
            @if let Some(error) = &snapshot.error {
                (notice(Tone::Bad, html! {
                    strong { "Cannot read the database. " } (cx.app.settings.with_options(error))
                    @if let Some((at, _)) = &snapshot.latest { small { "Showing data from " (time(cx, *at)) "." } }
                }))
            } @else if let Some((_, stats)) = &snapshot.latest {
                (warnings(cx, stats, &snapshot.health))
            }
        }
        @if let Some((_, stats)) = &snapshot.latest { (content(stats)) }
    };
    Page { body, live: true, ..Page::default() }
}

fn warnings(cx: &Context, stats: &Stats, health: &Health) -> Markup {
    html! {
        @for problem in problems(stats, health) {
            @match problem.kind {
                ProblemKind::NoRelay => (notice(Tone::Warn, html! {
                    strong { "No relay is running. " } "Messages stay in the outbox until you start " code { (cx.command("posthaste relay --to DESTINATION")) } "."
                })),
                ProblemKind::Unrouted => (notice(Tone::Warn, html! { strong { "Some messages match no route. " } "Add one to the relay's configuration." })),
                ProblemKind::Lag | ProblemKind::Unserved => (notice(Tone::Warn, format!("Warning: {}.", problem.finding.message))),
                // The banner, the counts and the table of destinations show the other kinds.
                _ => {}
            }
        }
        @for finding in health.findings().iter().filter(|finding| finding.cause == Cause::Unreported) {
            (notice(Tone::Info, html! {
                "Note: " (finding.summary) "." @for text in &finding.commands { " Try " code { (cx.command(text)) } "." }
            }))
        }
        @if stats.ready.capped || stats.waiting.capped {
            (notice(Tone::Info, html! {
                "The backlog is larger than the dashboard counts. For exact numbers, run " code { (cx.command("posthaste status --exact")) } "."
            }))
        }
    }
}

fn relays(stats: &Stats, health: &Health) -> Markup {
    if stats.relays.is_empty() {
        return empty("No relays", "A relay appears here once it has connected to this outbox.");
    }
    html! {
        table {
            thead { tr { th { "Relay" } th { "State" } th { "Lease left" } th { "Lanes" } th { "Destinations" } th { "Unrouted" } } }
            tbody {
                @for relay in &stats.relays {
                    tr {
                        td { strong { (relay.name) } small { code { (relay.id) } } }
                        @if let Some(left) = relay.lease_left {
                            td { @if has_outage(health, &relay.id) { (badge(Tone::Warn, "cannot deliver")) } @else { (badge(Tone::Good, "running")) } }
                            td data-label="Lease left" { (format::duration(left)) }
                        } @else {
                            td { (badge(Tone::Bad, "lease expired")) }
                            td {}
                        }
                        td data-label="Lanes" { (relay.lanes) " of " (stats.lanes_total) }
                        td data-label="Destinations" { (relay.destinations.join(", ")) }
                        td data-label="Unrouted" { (format::number(relay.unrouted)) }
                    }
                }
            }
        }
    }
}

fn has_outage(health: &Health, relay: &str) -> bool {
    let reports = health.reports.iter().filter(|stored| stored.relay == relay);
    reports.flat_map(|stored| &stored.report.destinations).any(|destination| destination.outage.is_some())
}

fn state_badge(state: DeliveryState) -> Markup {
    match state {
        DeliveryState::Running => badge(Tone::Good, "active"),
        DeliveryState::NoRelay => badge(Tone::Neutral, "no relay"),
        DeliveryState::Unknown => badge(Tone::Neutral, "unknown"),
        DeliveryState::Unavailable => badge(Tone::Bad, "unavailable"),
        _ => badge(Tone::Warn, state.as_str()),
    }
}

pub(super) fn destinations(cx: &Context, stats: &Stats, health: &Health) -> Markup {
    if stats.destinations.is_empty() {
        return card(
            "Destinations",
            empty("No destinations", "A destination appears here once a relay has served it."),
        );
    }
    let table = html! {
        table {
            thead { tr { th { "Name" } th { "State" } th { "Relays" } th { "Lanes" } (actions_heading(cx)) } }
            tbody {
                @for (destination, health) in stats.destinations.iter().zip(&health.destinations) {
                    @let selection = Query::default().with("destination", &destination.name);
                    @let (verb, label) = if destination.paused_for.is_some() { ("resume", "Resume") } else { ("pause", "Pause") };
                    tr {
                        td { strong { (destination.name) } }
                        td {
                            @if let Some(paused) = destination.paused_for {
                                (badge(Tone::Warn, format!("paused for {}", format::duration(paused))))
                            } @else {
                                (state_badge(health.state))
                            }
                        }
                        td data-label="Relays" { (destination.relays) }
                        td data-label="Lanes" { (destination.lanes) " of " (stats.lanes_total) }
                        td {
                            div.row {
                                @if verb == "pause" && !health.findings().is_empty() { (action(cx, "resume", "Try now", &selection)) }
                                (action(cx, verb, label, &selection))
                            }
                        }
                    }
                }
            }
        }
    };
    card("Destinations", table)
}
