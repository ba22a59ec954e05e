//! The background task that opens the connection, monitors it and reconnects.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use posthaste::internal::backoff::{equal_jitter, exponential};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{Instant, MissedTickBehavior, interval, sleep};

use crate::channel;
use crate::failure::Fault;
use crate::link::Link;
use crate::settings::Settings;
use crate::suspects::Suspects;

const MIN_RECONNECT_DELAY: Duration = Duration::from_millis(100);
const MAX_DOUBLINGS: u32 = 16;
/// The interval between connection checks. Publishes detect faults themselves, so this matters only while idle.
const CHECK_INTERVAL: Duration = Duration::from_millis(250);
/// A connection that lasts this long, or confirms a publish, is stable and resets the backoff.
const STABLE_AFTER: Duration = Duration::from_secs(5);

/// The state of the connection, as seen by publishes.
#[derive(Clone)]
pub(crate) enum State {
    /// The first attempt, or the first after a stable connection, is in progress.
    Connecting,
    Up(Arc<Link>),
    /// The last attempt failed.
    Down(Fault),
    /// The publisher is closed.
    Closed,
}

struct Supervisor {
    settings: Arc<Settings>,
    state: watch::Sender<State>,
    stop: watch::Receiver<bool>,
    /// The reason that was logged last, so that an outage does not fill the log.
    last_logged: Option<&'static str>,
}

/// Runs until the publisher is closed or dropped.
pub(crate) async fn run(settings: Arc<Settings>, state: watch::Sender<State>, stop: watch::Receiver<bool>) {
    let mut supervisor = Supervisor { settings, state, stop, last_logged: None };
    let suspects = Arc::default();
    let mut failures = 0_u32;
    loop {
        let was_stable = supervisor.run_connection(&suspects).await;
        failures = if was_stable { 0 } else { failures.saturating_add(1) };
        tokio::select! {
            biased;
            _ = supervisor.stop.wait_for(|stop| *stop) => break,
            () = sleep(reconnect_delay(failures, supervisor.settings.reconnect_max)) => {}
        }
    }
    supervisor.state.send_replace(State::Closed);
}

impl Supervisor {
    /// Opens one connection and monitors it until it ends. Returns whether it was stable.
    async fn run_connection(&mut self, suspects: &Arc<Suspects>) -> bool {
        let open = Link::open(self.settings.clone(), suspects.clone());
        let mut stop = self.stop.clone();
        let opened = tokio::select! {
            biased;
            _ = stop.wait_for(|stop| *stop) => return true,
            opened = open => opened,
        };
        let (link, requests) = match opened {
            Ok(opened) => opened,
            Err(fault) => {
                self.log_fault("RabbitMQ cannot be reached", None, &fault);
                self.state.send_replace(State::Down(fault));
                return false;
            }
        };
        tracing::info!(host = %self.host_names(), address = %link.address, "connected to RabbitMQ");
        let opened = Instant::now();
        let mut channels: JoinSet<_> =
            requests.into_iter().map(|queue| channel::run(link.clone(), queue)).collect();
        self.state.send_replace(State::Up(link.clone()));
        let fault = tokio::select! {
            biased;
            _ = stop.wait_for(|stop| *stop) => Fault::CLOSED,
            fault = monitor(&link) => fault,
        };
        let was_stable = link.has_confirmed() || opened.elapsed() >= STABLE_AFTER;
        // A node can accept connections although it confirms nothing, so the next connection prefers another.
        self.settings.address_order.avoid(link.address);
        link.end(fault);
        let fault = link.ended().await;
        let state = match (*stop.borrow(), was_stable) {
            (true, _) => State::Closed,
            (false, true) => State::Connecting,
            (false, false) => State::Down(fault.clone()),
        };
        self.state.send_replace(state);
        while channels.join_next().await.is_some() {}
        link.close().await;
        if !*self.stop.borrow() {
            self.last_logged = None;
            self.log_fault("the connection to RabbitMQ was lost", Some(link.address), &fault);
        }
        was_stable
    }

    fn host_names(&self) -> String {
        let names: Vec<_> = self.settings.hosts.iter().map(|(name, _)| name.as_str()).collect();
        names.join(",")
    }

    fn log_fault(&mut self, message: &str, address: Option<SocketAddr>, fault: &Fault) {
        let host = self.host_names();
        let address = address.map(tracing::field::display);
        let reason = fault.reason;
        let source = fault.source.as_ref().map_or_default(ToString::to_string);
        if self.last_logged.replace(reason) == Some(reason) {
            tracing::debug!(%host, address, reason, source, "{message}");
        } else {
            tracing::warn!(%host, address, reason, source, "{message}");
        }
    }
}

/// Monitors alarms and the exchange until the connection ends.
async fn monitor(link: &Link) -> Fault {
    let mut ticks = interval(CHECK_INTERVAL);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut blocked = false;
    let mut missing = false;
    let mut checks = 0_u32;
    let mut exchange = link.watch_exchange_missing();
    loop {
        tokio::select! {
            biased;
            fault = link.ended() => return fault,
            _ = ticks.tick() => {}
            _ = exchange.changed() => {}
        }
        if !link.is_connected() {
            return Fault::LOST;
        }
        if std::mem::replace(&mut blocked, link.is_blocked()) != blocked {
            tracing::warn!(blocked, "RabbitMQ's resource alarm state changed");
        }
        let now_missing = *exchange.borrow_and_update();
        if std::mem::replace(&mut missing, now_missing) != missing {
            tracing::warn!(missing, exchange = %link.settings.exchange, "the exchange's state has changed");
            checks = 0;
        } else if missing && !blocked {
            // Each failed check logs an error on the broker, so checks back off.
            checks = checks.saturating_add(1);
            if checks.is_power_of_two() || checks.is_multiple_of(8) {
                link.recheck_exchange().await;
            }
        }
    }
}

/// Exponential backoff, with jitter so that many relays do not reconnect at once.
fn reconnect_delay(failures: u32, max: Duration) -> Duration {
    equal_jitter(exponential(MIN_RECONNECT_DELAY, failures.min(MAX_DOUBLINGS), max))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reconnect_delay_grows_to_its_limit() {
        let max = Duration::from_secs(5);
        for failures in 0..40 {
            let delay = reconnect_delay(failures, max);
            let bound = MIN_RECONNECT_DELAY.saturating_mul(1 << failures.min(16)).min(max);
            assert!(delay >= bound / 2 && delay <= bound, "{failures}: {delay:?}");
        }
    }
}
