//! The tenants of one seed, and what they send.

use std::time::Duration;

use fastrand::Rng;
use posthaste::{BatchKeys, Batching};

use crate::simulation::config::pick;

/// Each destination's name is also the event type that is routed to it. The last one is never reachable.
pub(super) const DESTINATIONS: [&str; 3] = ["a", "b", "down"];
pub(super) const UNREACHABLE: usize = 2;
pub(super) const PUBLISH_TIMEOUT: Duration = Duration::from_secs(10);
/// Messages, crashes and drops occur within this time.
const DURATION_MS: u64 = 8_000;

#[derive(Debug)]
pub(super) struct Settings {
    pub(super) seed: u64,
    /// Whether each tenant has its own target. Otherwise each destination has only one.
    pub(super) has_own_urls: bool,
    pub(super) batching: Option<Batching>,
    /// Per second, for each destination.
    pub(super) rate_limit: Option<u32>,
    pub(super) window_rows: usize,
    pub(super) max_in_flight: usize,
    pub(super) crashes: Vec<Duration>,
    pub(super) tenants: Vec<Tenant>,
}

#[derive(Debug, Clone, Copy)]
pub(super) struct Tenant {
    pub(super) appears_at: Duration,
    pub(super) latency: Duration,
    pub(super) backlog: usize,
    pub(super) trouble: Option<Trouble>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Trouble {
    /// Its messages are for the unreachable destination.
    Unreachable,
    /// Its receiver never answers.
    Hanging,
    /// Its table cannot be updated.
    Locked,
    Dropped(Duration),
    /// A new tenant gets its name.
    Replaced(Duration),
}

/// What the receiver does with a message.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Fate {
    Accepted,
    /// It fails with an error that does not say whether the message or the receiver is at fault.
    Fails,
    Rejected,
    KillsProcess,
}

#[derive(Debug, Clone, Copy)]
pub(super) struct Planned {
    pub(super) at: Duration,
    pub(super) tenant: usize,
    pub(super) key: usize,
    pub(super) destination: usize,
    pub(super) fate: Fate,
}

pub(super) struct Traffic {
    pub(super) settings: Settings,
    /// In order of time.
    pub(super) messages: Vec<Planned>,
}

fn moment(rng: &mut Rng) -> Duration {
    Duration::from_millis(rng.u64(..DURATION_MS))
}

impl Traffic {
    pub(super) fn random(seed: u64) -> Self {
        let rng = &mut Rng::with_seed(seed);
        // The first tenant is always healthy and present. It keeps sending until a run ends.
        let first = Tenant {
            appears_at: Duration::ZERO,
            latency: Duration::from_millis(5),
            backlog: 0,
            trouble: None,
        };
        let others: Vec<_> = (0..rng.usize(2..12)).map(|_| Tenant::random(rng)).collect();
        let settings = Settings {
            seed,
            has_own_urls: rng.bool(),
            batching: (rng.u8(..3) == 0)
                .then(|| Batching::new(7, pick(rng, &[BatchKeys::Runs, BatchKeys::OnePerKey]))),
            rate_limit: pick(rng, &[None, None, Some(150)]),
            window_rows: pick(rng, &[192, 600]),
            max_in_flight: pick(rng, &[32, 128]),
            crashes: (0..pick(rng, &[0, 0, 0, 1, 2])).map(|_| moment(rng)).collect(),
            tenants: [vec![first], others].concat(),
        };
        let mut messages = Vec::new();
        for (index, tenant) in settings.tenants.iter().enumerate() {
            let (keys, destination) = (pick(rng, &[20, 400]), rng.usize(..UNREACHABLE));
            let destination =
                if tenant.trouble == Some(Trouble::Unreachable) { UNREACHABLE } else { destination };
            for number in 0..tenant.backlog + pick(rng, &[0, 3, 60]) {
                let at =
                    tenant.appears_at + if number < tenant.backlog { Duration::ZERO } else { moment(rng) };
                // Only the first tenant's successes show that a failure is the message's own.
                let fate = match rng.u8(..60) {
                    0 => Fate::Rejected,
                    1 if !settings.has_own_urls && destination == 0 => Fate::Fails,
                    _ => Fate::Accepted,
                };
                messages.push(Planned { at, tenant: index, key: rng.usize(..keys), destination, fate });
            }
        }
        let tenant = rng.usize(..settings.tenants.len());
        if rng.u8(..4) == 0 && settings.tenants[tenant].trouble.is_none() {
            let at = settings.tenants[tenant].appears_at + moment(rng);
            messages.push(Planned { at, tenant, key: usize::MAX, destination: 0, fate: Fate::KillsProcess });
        }
        messages.sort_by_key(|message| message.at);
        Self { settings, messages }
    }
}

impl Tenant {
    fn random(rng: &mut Rng) -> Self {
        use Trouble::{Dropped, Hanging, Locked, Replaced, Unreachable};
        let (appears_at, ends_at) = (if rng.bool() { Duration::ZERO } else { moment(rng) }, moment(rng));
        let ends_at = appears_at + ends_at;
        let trouble =
            pick(rng, &[Unreachable, Unreachable, Hanging, Locked, Dropped(ends_at), Replaced(ends_at)]);
        let trouble = (rng.u8(..5) < 2).then_some(trouble);
        Self {
            appears_at,
            latency: Duration::from_millis(pick(rng, &[1, 20, 20, 150, 1_200])),
            backlog: if trouble.is_some() { 400 } else { pick(rng, &[0, 0, 10, 150]) },
            trouble,
        }
    }
}
