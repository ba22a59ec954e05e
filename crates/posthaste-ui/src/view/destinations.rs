//! The table of destinations: their state, and how far each is behind.

use maud::{Markup, html};
use posthaste::DestinationInfo;
use posthaste::ops::{DeliveryState, DestinationHealth, DestinationReading, Health, Reading};

use super::{Tone, action, actions_heading, badge, card, empty, format, messages};
use crate::context::Context;
use crate::query::Query;

/// What relays have recorded about a destination. A pseudo-destination may have no record.
type Record<'a> = (&'a DestinationInfo, &'a DestinationHealth);

pub(crate) fn table(cx: &Context, reading: &Reading, health: &Health) -> Markup {
    if reading.stats.destinations.is_empty() {
        return card(
            "Destinations",
            empty("No destinations", "A destination appears here once a relay has served it."),
        );
    }
    let records = || reading.stats.destinations.iter().zip(&health.destinations);
    let table = html! {
        table {
            thead {
                tr {
                    th { "Name" } th { "State" } th { "Lag" } th { "Backlog" } th { "Dead" } th { "Relays" } th { "Lanes" }
                    (actions_heading(cx))
                }
            }
            tbody {
                @for (name, destination) in &reading.destinations {
                    @let record = records().find(|(info, _)| info.name == *name);
                    tr {
                        td { strong { (name) } }
                        td { @if let Some(record) = record { (state(record)) } }
                        (counts(cx, name, destination))
                        td data-label="Relays" { @if let Some((info, _)) = record { (info.relays) } }
                        td data-label="Lanes" { (lanes(destination)) }
                        td { @if let Some(record) = record { (actions(cx, record)) } }
                    }
                }
            }
        }
        @if reading.destinations.values().any(DestinationReading::is_backlog_shared) {
            small.padded { "* Includes messages in the outbox's own table, which may be for other destinations." }
        }
    };
    card("Destinations", table)
}

fn state((info, health): Record<'_>) -> Markup {
    if let Some(paused) = info.paused_for {
        return badge(Tone::Warn, format!("paused for {}", format::duration(paused)));
    }
    match health.state {
        DeliveryState::Running => badge(Tone::Good, "active"),
        DeliveryState::NoRelay => badge(Tone::Neutral, "no relay"),
        DeliveryState::Unknown => badge(Tone::Neutral, "unknown"),
        DeliveryState::Unavailable => badge(Tone::Bad, "unavailable"),
        state => badge(Tone::Warn, state.as_str()),
    }
}

/// The cells of the lag, the backlog and the dead letters. A count links to its messages.
fn counts(cx: &Context, name: &String, destination: &DestinationReading) -> Markup {
    let mark = |is_shared| if is_shared { "*" } else { "" };
    let lag = destination.lag().format(|age| format::seconds(age.as_secs_f64()))
        + mark(destination.is_lag_shared());
    let backlog = format::count(destination.backlog()) + mark(destination.is_backlog_shared());
    let selection = messages::only(Query::default(), destination.branch.as_ref().map(|_| name));
    html! {
        td data-label="Lag" { @if destination.lag().may_be_late() { (badge(Tone::Warn, lag)) } @else { (lag) } }
        td data-label="Backlog" {
            @if destination.backlog().count == 0 {
                (backlog)
            } @else {
                a href=(cx.url(selection.with("state", "pending").on("messages"))) { (backlog) }
            }
        }
        td data-label="Dead" {
            @match destination.dead() {
                None => span.muted { "unknown" },
                Some(dead) if dead.count == 0 => "0",
                Some(dead) => a.danger href=(cx.url(selection.on("dead"))) { (format::count(dead)) },
            }
        }
    }
}

fn lanes(destination: &DestinationReading) -> Markup {
    let text = format!("{} of {}", destination.lanes_leased, destination.lanes_needed);
    html! { @if destination.lacks_lanes() { (badge(Tone::Warn, text)) } @else if destination.lanes_needed > 0 { (text) } }
}

fn actions(cx: &Context, (info, health): Record<'_>) -> Markup {
    let selection = Query::default().with("destination", &info.name);
    let (verb, label) = if info.paused_for.is_some() { ("resume", "Resume") } else { ("pause", "Pause") };
    html! {
        div.row {
            @if verb == "pause" && !health.findings().is_empty() { (action(cx, "resume", "Try now", &selection)) }
            (action(cx, verb, label, &selection))
        }
    }
}
