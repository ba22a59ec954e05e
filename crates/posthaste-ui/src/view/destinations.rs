//! The destinations: their state, and how far each is behind.

use maud::{Markup, html};
use posthaste::fan_out::COPIER;
use posthaste::ops::{
    DelayedMove, DeliveryState, DestinationHealth, DestinationReading, Health, Lag, Reading,
};
use posthaste::{DEFAULT_DESTINATION, DestinationInfo};

use super::{Tone, action, actions_heading, badge, card, empty, format, messages};
use crate::context::Context;
use crate::query::Query;

/// One destination, as its row and its page show it.
pub(crate) struct Destination<'a> {
    pub(crate) name: &'a String,
    reading: &'a DestinationReading,
    /// What relays have recorded about it. `None` until one has served it.
    record: Option<(&'a DestinationInfo, &'a DestinationHealth)>,
}

pub(crate) fn table(cx: &Context, reading: &Reading, health: &Health) -> Markup {
    let mut rows: Vec<_> =
        reading.listed().map(|(name, _)| Destination::new(name, reading, health)).collect();
    // An outbox that has never had a relay counts its messages under `default`, whatever the relay will call it.
    rows.retain(|row| {
        row.record.is_some() || row.name != DEFAULT_DESTINATION || cx.app.settings.defined().is_some()
    });
    if rows.is_empty() {
        return card(
            "Destinations",
            empty("No destinations", "A destination appears here once a relay has served it."),
        );
    }

    let table = html! {
        table {
            thead {
                tr {
                    th { "Name" } th { "State" } th { "Lag" } th { "Backlog" } th { "Scheduled" } th { "Dead" }
                    th { "Relays" } th { "Lanes" } (actions_heading(cx))
                }
            }
            tbody {
                @for row in &rows {
                    tr {
                        td { a href=(cx.destination_url(row.name)) { strong { (row.name) } } }
                        td { (row.state()) }
                        td data-label="Lag" { (row.lag()) }
                        td data-label="Backlog" { (row.backlog(cx)) }
                        td data-label="Scheduled" { (row.scheduled()) }
                        td data-label="Dead" { (row.dead(cx)) }
                        td data-label="Relays" { (row.relays()) }
                        td data-label="Lanes" { (row.lanes()) }
                        td { (row.actions(cx)) }
                    }
                }
            }
        }
        @if let Some(note) = rows.iter().find_map(Destination::footnote) { (note) }
    };
    card("Destinations", table)
}

/// The warning that messages do not reach their branches.
pub(crate) fn delayed_move(cx: &Context, delayed: DelayedMove) -> Markup {
    let state = match delayed.paused_for {
        Some(time) => format!("has been paused for {}", format::duration(time)),
        None => format!("is behind by {}", lag_text(delayed.lag)),
    };
    html! {
        div.notice.warn.row.spread role="status" {
            p {
                strong { "Fan-out: the move into the branches " (state) ". " }
                "Ready messages in the outbox's own table: " (format::count(delayed.ready)) "."
            }
            @if delayed.paused_for.is_some() {
                (action(cx, "resume", "Resume", &Query::default().with("destination", COPIER)))
            }
        }
    }
}

impl<'a> Destination<'a> {
    /// `name` must be one of [`Reading::destinations`].
    pub(crate) fn new(name: &'a String, outbox: &'a Reading, health: &'a Health) -> Self {
        let record = outbox.info(name).zip(health.destination(name));
        Self { name, reading: &outbox.destinations[name], record }
    }

    pub(crate) fn state(&self) -> Markup {
        if let Some(paused) = self.record.and_then(|(info, _)| info.paused_for) {
            return badge(Tone::Warn, format!("paused for {}", format::duration(paused)));
        }
        match self.record.map_or(DeliveryState::NoRelay, |(_, health)| health.state) {
            DeliveryState::Running => badge(Tone::Neutral, "running"),
            DeliveryState::NoRelay => badge(Tone::Warn, "no relay"),
            DeliveryState::Unknown => badge(Tone::Neutral, "unknown"),
            DeliveryState::Unavailable => badge(Tone::Bad, "unavailable"),
            state => badge(Tone::Warn, state.as_str()),
        }
    }

    pub(crate) fn lag(&self) -> Markup {
        let lag = self.reading.lag();
        let text = lag_text(lag) + shared_mark(self.reading.is_lag_shared());
        html! { @if lag.may_be_late() { (badge(Tone::Warn, text)) } @else { (text) } }
    }

    /// The number of its pending messages without the scheduled ones, as a link.
    pub(crate) fn backlog(&self, cx: &Context) -> Markup {
        let backlog = self.reading.due();
        let text = format::backlog(backlog) + shared_mark(self.reading.is_due_shared());
        let url = cx.url(self.selection().with("state", "pending").on("messages"));
        html! { @if backlog.count == 0 { (text) } @else { a href=(url) { (text) } } }
    }

    pub(crate) fn scheduled(&self) -> String {
        format::count(self.reading.scheduled()) + shared_mark(self.reading.is_scheduled_shared())
    }

    /// The number of its dead letters, as a link to them.
    pub(crate) fn dead(&self, cx: &Context) -> Markup {
        html! {
            @match self.reading.dead() {
                None => span.muted title="Dead letters in the outbox's own table do not record their destination." { "unknown" },
                Some(dead) if dead.count == 0 => "0",
                Some(dead) => a.danger href=(cx.url(self.selection().on("dead"))) { (format::count(dead)) },
            }
        }
    }

    pub(crate) fn relays(&self) -> usize {
        self.record.map_or(0, |(info, _)| info.relays)
    }

    pub(crate) fn lanes(&self) -> Markup {
        let reading = self.reading;
        let text = format!("{} of {}", reading.lanes_leased, reading.lanes_needed);
        html! { @if reading.lacks_lanes() { (badge(Tone::Warn, text)) } @else if reading.lanes_needed > 0 { (text) } @else { "–" } }
    }

    pub(crate) fn actions(&self, cx: &Context) -> Markup {
        let Some((info, health)) = self.record else { return Markup::default() };
        let selection = Query::default().with("destination", self.name);
        let (verb, label) = if info.paused_for.is_some() { ("resume", "Resume") } else { ("pause", "Pause") };
        html! {
            div.row {
                @if verb == "pause" && !health.findings().is_empty() { (action(cx, "resume", "Try now", &selection)) }
                (action(cx, verb, label, &selection))
            }
        }
    }

    /// Explains the mark on a shared lag or backlog.
    pub(crate) fn footnote(&self) -> Option<Markup> {
        let text = "* Includes messages in the outbox's own table, which may be for other destinations.";
        self.reading.is_backlog_shared().then(|| html! { small.padded { (text) } })
    }

    /// The filter for its messages. Only a branch can be selected.
    fn selection(&self) -> Query {
        messages::only(Query::default(), self.reading.branch.as_ref().map(|_| self.name))
    }
}

fn lag_text(lag: Lag) -> String {
    lag.format(|age| format::seconds(age.as_secs_f64()))
}

fn shared_mark(is_shared: bool) -> &'static str {
    if is_shared { "*" } else { "" }
}
