//! Routes to several destinations.

mod addresses;
mod delivery;
mod leaving;
mod on_call;
mod operating;
mod routes;
mod setup;
mod tables;
mod transitions;
mod watching;

use serde_json::{Value, json};

use crate::mysql_server::Kind;
use crate::support::Fixture;
use crate::webhooks::receiver::Receiver;

macro_rules! on_every_database {
    ($($file:ident::$test:ident,)*) => {
        on_every_database!(@one sqlite (Fixture::new()) $($file::$test)*);
        on_every_database!(@one postgres (Fixture::on_postgres().unwrap()) $($file::$test)*);
        on_every_database!(@one mysql (Fixture::on_mysql(Kind::MySql)) $($file::$test)*);
        on_every_database!(@one mariadb (Fixture::on_mysql(Kind::MariaDb)) $($file::$test)*);
    };
    (@one $module:ident $fixture:tt $($file:ident::$test:ident)*) => {
        mod $module {
            use super::*;
            $(#[test] fn $test() { $file::$test(&Pair::new $fixture); })*
        }
    };
}

on_every_database! {
    delivery::a_destination_that_is_down_or_paused_delays_no_other,
    delivery::every_field_and_the_position_reach_both_destinations,
    delivery::destinations_join_and_leave_without_losses,
    delivery::a_pattern_finds_outboxes_but_not_their_branches,
    on_call::each_destination_has_its_own_history,
    on_call::a_relay_with_to_is_named_while_it_runs,
    operating::dead_letters_and_replays_belong_to_one_destination,
    operating::cancel_and_discard_by_key_reach_every_copy,
    setup::dropped_branches_can_be_removed_as_the_relay_advises,
    setup::a_missing_branch_is_reported_with_its_fix,
    tables::a_purge_deletes_what_its_preview_counted,
    tables::a_relay_without_routes_does_not_overtake_a_branch_whose_marker_is_gone,
    tables::an_index_reaches_branches_that_no_relay_has_used,
    tables::copies_are_found_however_the_pauses_were_cleared,
    tables::tables_that_only_look_like_branches_are_left_alone,
    transitions::the_first_destination_gets_everything_through_a_rollout_and_its_rollback,
}

/// An outbox whose messages go to the webhooks `a` and `b`.
struct Pair {
    fixture: Fixture,
    receiver: Receiver,
    config: String,
}

impl Pair {
    fn new(fixture: Fixture) -> Self {
        let pair = Self { config: fixture.file("posthaste.toml", ""), fixture, receiver: Receiver::new() };
        pair.route(&["a", "b"], "");
        pair
    }

    /// Defines these destinations and a route to them, followed by `rest`.
    fn route(&self, names: &[&str], rest: &str) {
        let defined = names.iter().map(|name| self.destination(name)).collect::<Vec<_>>().concat();
        let relay = "[relay]\nidle_poll = '20ms'\nretry_base = '20ms'\nsend_position = true";
        self.fixture.file("posthaste.toml", format!("{relay}\n{defined}[[routes]]\nto = {names:?}\n{rest}"));
    }

    fn destination(&self, name: &str) -> String {
        format!("[destinations.{name}]\nto = '{}'\n", self.receiver.url(&format!("/{name}")))
    }

    /// The arguments of a command line, with the configuration.
    fn arguments<'a>(&'a self, line: &'a str) -> Vec<&'a str> {
        line.split(' ').chain(["--config", &self.config]).collect()
    }

    fn ok(&self, line: &str) -> String {
        self.fixture.ok(&self.arguments(line))
    }

    /// What a destination has accepted, in the form that `check_numbered` takes.
    fn received(&self, name: &str) -> Vec<Value> {
        let requests = self.receiver.requests().into_iter().filter(|it| it.uri == format!("/{name}"));
        let lines = requests.map(|request| {
            let header = |name: &str| request.headers.get(name);
            let (id, key, payload) = (
                header("webhook-id"),
                header("x-outbox-aggregate-key"),
                String::from_utf8_lossy(&request.body),
            );
            json!({ "id": id, "aggregate_id": key, "payload": payload, "headers": request.headers })
        });
        lines.collect()
    }

    fn counts(&self) -> [usize; 2] {
        ["a", "b"].map(|name| self.received(name).len())
    }
}
