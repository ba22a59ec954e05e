//! Runs the traffic through a process that crashes and restarts, while outboxes come and go.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use posthaste::{
    DeadPolicy, Destination, Error, Event, IdGenerator, MemoryStore, Message, Observer, Relay, RelayGroup,
    RelayHandle, Retain, RetryPolicy, Summary,
};
use tokio::task::JoinSet;
use tokio::time::sleep;

use super::oracle::Oracle;
use super::receiver::Receiver;
use super::traffic::{DESTINATIONS, Fate, PUBLISH_TIMEOUT, Planned, Traffic, Trouble};
use crate::VirtualClock;
use crate::shared::Shared;
use crate::simulation::connection::Connection;

const TICK: Duration = Duration::from_millis(50);
/// The first tenant sends a message at this interval.
const STEADY_INTERVAL: Duration = Duration::from_millis(200);
const DEADLINE: Duration = Duration::from_secs(600);
const LEASE: Duration = Duration::from_secs(2);
const LANES: u16 = 4;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Layout {
    /// The healthy tenants share the first one's outbox, and the others do not exist.
    One,
    Many,
}

type Table = Shared<Option<MemoryStore>>;

struct Run {
    traffic: Arc<Traffic>,
    layout: Layout,
    oracle: Shared<Oracle>,
    clock: VirtualClock,
    ids: IdGenerator,
    /// By tenant.
    tables: BTreeMap<usize, Table>,
}

struct Process {
    number: u64,
    group: RelayGroup,
    receiver: Arc<Receiver>,
    relays: BTreeMap<usize, RelayHandle>,
    tasks: JoinSet<Result<Summary, Error>>,
}

pub(super) async fn run(traffic: Arc<Traffic>, layout: Layout) -> Result<Oracle, String> {
    let (oracle, clock) = (Shared::new(Oracle::new(traffic.clone())), VirtualClock::start());
    let ids = IdGenerator::new(clock, traffic.settings.seed);
    let mut run = Run { traffic: traffic.clone(), layout, oracle, clock, ids, tables: BTreeMap::new() };
    let (mut process, mut planned, mut awaited) = (run.process(0), traffic.messages.iter().peekable(), None);
    let mut now = Duration::ZERO;
    while awaited.is_none_or(|count| run.oracle.lock().awaited(count).is_some()) {
        let is_now = |at: Duration| at <= now && now < at + TICK;
        if *process.receiver.has_crashed.lock() || traffic.settings.crashes.iter().copied().any(is_now) {
            *process.receiver.has_crashed.lock() = true;
            process.tasks.shutdown().await;
            run.oracle.lock().crashed();
            process = run.process(process.number + 1);
        }
        run.follow_tenants(&mut process, now, is_now);
        while let Some(message) = planned.next_if(|message| message.at <= now) {
            run.enqueue(*message);
        }
        if now.as_millis().is_multiple_of(STEADY_INTERVAL.as_millis()) {
            let key = usize::try_from(now.as_millis()).unwrap_or_default() + 1_000;
            run.enqueue(Planned { at: now, tenant: 0, key, destination: 0, fate: Fate::Accepted });
        }
        awaited = awaited.or_else(|| planned.peek().is_none().then(|| run.oracle.lock().total()));
        run.check(&process, now).map_err(|violation| format!("{layout:?} {violation}"))?;
        sleep(TICK).await;
        now += TICK;
    }
    run.check(&process, now).map_err(|violation| format!("{layout:?} {violation}"))?;
    *process.receiver.has_crashed.lock() = true;
    // The requests that are in flight report their end to the oracle.
    process.tasks.shutdown().await;
    sleep(TICK).await;
    Ok(std::mem::replace(&mut *run.oracle.lock(), Oracle::new(traffic)))
}

impl Run {
    fn process(&self, number: u64) -> Process {
        let (traffic, oracle) = (self.traffic.clone(), self.oracle.clone());
        let receiver = Arc::new(Receiver { traffic, oracle, has_crashed: Shared::new(false) });
        Process { number, group: RelayGroup::new(), receiver, relays: BTreeMap::new(), tasks: JoinSet::new() }
    }

    /// Creates, drops and replaces tables, and starts a relay for each that has none.
    fn follow_tenants(&mut self, process: &mut Process, now: Duration, is_now: impl Fn(Duration) -> bool) {
        let (traffic, clock) = (self.traffic.clone(), self.clock);
        let count = if self.layout == Layout::One { 1 } else { usize::MAX };
        let create = || Some(MemoryStore::new(LANES).with_clock(clock));
        for (index, tenant) in traffic.settings.tenants.iter().enumerate().take(count) {
            if tenant.appears_at > now {
                continue;
            }
            let table = self.tables.entry(index).or_insert_with(|| Shared::new(create())).clone();
            match (tenant.trouble, process.relays.get(&index)) {
                (Some(Trouble::Dropped(at)), _) if is_now(at) => *table.lock() = None,
                (Some(Trouble::Replaced(at)), _) if is_now(at) => *table.lock() = create(),
                (Some(Trouble::Dropped(at)), Some(relay)) if is_now(at + LEASE) => relay.abandon(),
                (_, None) => self.start_relay(process, index, table),
                _ => {}
            }
        }
    }

    fn start_relay(&self, process: &mut Process, tenant: usize, table: Table) {
        let settings = &self.traffic.settings;
        let is_locked = settings.tenants[tenant].trouble == Some(Trouble::Locked);
        let store = Connection { is_locked, ..Connection::new(table, process.receiver.has_crashed.clone()) };
        let mut builder = Relay::recommended(Arc::new(store))
            .group(&process.group)
            .lease(LEASE)
            .window_rows(settings.window_rows)
            .max_in_flight(settings.max_in_flight)
            .publish_timeout(PUBLISH_TIMEOUT)
            .retry(
                RetryPolicy::exponential(Duration::from_millis(20), Duration::from_millis(400))
                    .max_attempts(5),
            )
            .on_dead(DeadPolicy::Skip)
            .retain(Retain::DeleteOnSettle)
            .observer(Events(self.oracle.clone()))
            .seed(settings.seed ^ (process.number << 40) ^ ((tenant as u64) << 32));
        for name in DESTINATIONS {
            let mut destination = Destination::new(name, process.receiver.clone());
            if let Some(rate) = settings.rate_limit {
                destination = destination.rate_limit(rate, Duration::from_secs(1));
            }
            builder = builder.destination(destination).route(name, name);
        }
        let relay = builder.build().expect("the settings are valid");
        process.relays.insert(tenant, relay.handle());
        process.tasks.spawn(relay.run_until(std::future::pending()));
    }

    fn enqueue(&self, planned: Planned) {
        let outbox = match (self.layout, self.traffic.settings.tenants[planned.tenant].trouble) {
            (Layout::One, Some(_)) => return,
            (_, Some(Trouble::Dropped(at) | Trouble::Replaced(at))) if planned.at + TICK >= at => return,
            (Layout::One, None) => 0,
            (Layout::Many, _) => planned.tenant,
        };
        let (id, table) = (self.ids.generate(), self.tables[&outbox].lock().clone());
        let message = Message::new(DESTINATIONS[planned.destination]).with_id(id);
        let mut transaction = table.expect("the table exists").begin();
        let message = message.aggregate(format!("tenant {}", planned.tenant), planned.key);
        transaction.enqueue(&message).expect("the message is valid");
        self.oracle.lock().enqueued(id, planned);
        transaction.commit();
    }

    fn check(&self, process: &Process, now: Duration) -> Result<(), String> {
        let queued: usize = process.relays.values().map(|relay| relay.snapshot().queued).sum();
        let mut oracle = self.oracle.lock();
        // A relay returns its surplus only once it has noticed it.
        let limit = self.traffic.settings.window_rows * 2;
        oracle.require(queued <= limit, || format!("{queued} records are buffered"));
        if now >= DEADLINE {
            oracle.missed_deadline();
        }
        oracle.violation.clone().map_or(Ok(()), Err)
    }
}

struct Events(Shared<Oracle>);

impl Observer for Events {
    fn event(&self, event: &Event<'_>) {
        match event {
            Event::Died { record, .. } => self.0.lock().resolved(record.id, false),
            Event::TaskRestarted { .. } => self.0.lock().require(false, || format!("{event:?}")),
            _ => {}
        }
    }
}
