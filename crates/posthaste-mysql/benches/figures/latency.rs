//! How long a message takes from its commit until it is published, with 1,000 messages a second or as `RATE` says.

use std::collections::HashMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use mysql_async::prelude::Queryable;
use posthaste::{
    BoxError, Destination, Message, MessageId, PublishError, Publisher, Record, RelayBuilder, publish_fn,
};
use tokio::time::{Instant, MissedTickBehavior};

use crate::measure::{Took, medians, ours, payload, relay, rounds, rows, setting, timed, velmies};
use crate::producer::{Producer, message};
use crate::support::{Database, Fixture, Server, enqueue};
use crate::velmie::{SIZES, Workers};

/// How many producers share the load: a transaction may last longer than the time between two.
const PRODUCERS: u32 = 8;

/// When messages were committed, and the milliseconds until they were published.
#[derive(Default)]
struct Book {
    committed: HashMap<MessageId, Instant>,
    published: HashMap<MessageId, Instant>,
    millis: Vec<f64>,
}

type Shared = Arc<Mutex<Book>>;

impl Book {
    fn committed(&mut self, id: MessageId) {
        let now = Instant::now();
        // A message that comes before its producer has heard of the commit took no time.
        match self.published.remove(&id) {
            Some(_) => self.millis.push(0.0),
            None => drop(self.committed.insert(id, now)),
        }
    }

    fn published(&mut self, id: MessageId) {
        let now = Instant::now();
        match self.committed.remove(&id) {
            Some(at) => self.millis.push((now - at).as_secs_f64() * 1e3),
            None => drop(self.published.insert(id, now)),
        }
    }

    /// The latencies so far, of which half and 99 of a hundred lie below; begins anew.
    fn take(&mut self) -> Latency {
        let mut millis = std::mem::take(&mut self.millis);
        millis.sort_by(f64::total_cmp);
        let below = |percent| millis.get(millis.len() * percent / 100).copied().unwrap_or_default();
        Latency { p50: below(50), p99: below(99) }
    }
}

/// How many messages are committed in a second.
fn rate() -> u32 {
    u32::try_from(setting("RATE", 1_000)).unwrap()
}

#[derive(Clone, Copy)]
struct Latency {
    p50: f64,
    p99: f64,
}

/// Commits messages at the rate, one a transaction, for a time.
async fn produce(database: &Database, producer: &Producer, book: &Shared, time: Duration) -> usize {
    let until = Instant::now() + time;
    let mut tasks = Vec::new();
    for number in 0..PRODUCERS {
        let (mut conn, producer, book) = (producer.connect(database).await, producer.clone(), book.clone());
        tasks.push(tokio::spawn(async move {
            let mut ticks = tokio::time::interval(Duration::from_secs(1) * PRODUCERS / rate());
            ticks.set_missed_tick_behavior(MissedTickBehavior::Burst);
            let mut count = 0;
            while ticks.tick().await < until {
                let message = message(number as usize * 1_000 + count % 1_000);
                producer.enqueue(&mut conn, &message).await;
                book.lock().unwrap().committed(message.id());
                count += 1;
            }
            count
        }));
    }
    let mut sum = 0;
    for task in tasks {
        sum += task.await.unwrap();
    }
    sum
}

/// Produces for a while to warm up, and then for the time that counts.
async fn measure(database: &Database, producer: &Producer, book: &Shared) -> (Latency, Took) {
    produce(database, producer, book, Duration::from_secs(2)).await;
    book.lock().unwrap().take();
    let time = Duration::from_secs(setting("SECONDS", 10));
    let took = timed(database, produce(database, producer, book, time)).await;
    (book.lock().unwrap().take(), took)
}

/// Runs a step beside a relay of ours.
async fn beside_ours<T>(fixture: &Fixture, book: &Shared, step: impl Future<Output = T>) -> T {
    beside(relay(fixture).publisher(noted_in(book)), step).await
}

/// A publisher that notes when it was called.
fn noted_in(book: &Shared) -> impl Publisher {
    let book = book.clone();
    publish_fn(move |record: Arc<Record>| {
        book.lock().unwrap().published(record.id);
        async { Ok::<_, BoxError>(()) }
    })
}

async fn beside<T>(relay: RelayBuilder, step: impl Future<Output = T>) -> T {
    let relay = relay.build().unwrap();
    let handle = relay.handle();
    let task = tokio::spawn(async move { relay.run_until(std::future::pending()).await });
    let done = step.await;
    handle.stop();
    task.await.unwrap().unwrap();
    done
}

pub(crate) async fn against_velmie(server: Server) {
    let (fixture, database) = (ours(server).await, velmies(server).await);
    // Without the waker: as if the relay ran elsewhere.
    let producer = Producer::Ours(fixture.store.outbox());
    let (mut mine, mut theirs) = (Vec::new(), SIZES.map(|_| Vec::new()));
    for _ in 0..rounds() {
        for (size, runs) in SIZES.into_iter().zip(&mut theirs) {
            let book = Shared::default();
            let told = book.clone();
            let handler = move |record: &crate::velmie::Record| told.lock().unwrap().published(record.id);
            let workers = Workers::start(&database, size, handler, |_| {}).await;
            runs.push(measure(&database, &Producer::Velmies, &book).await);
            workers.stop().await;
        }
        let book = Shared::default();
        mine.push(beside_ours(&fixture, &book, measure(&fixture.database, &producer, &book)).await);
    }
    let (rate, mut best) = (rate(), f64::MAX);
    for ((workers, batch), runs) in SIZES.into_iter().zip(&theirs) {
        let (latency, text) = summary(runs);
        println!("{server:?} {rate}/s, velmie stand-in, {workers} workers × {batch} rows: {text}");
        best = best.min(latency.p99);
    }
    let (latency, text) = summary(&mine);
    println!("{server:?} {rate}/s, ours: {text}; p99 {:.2} of the stand-in's best", latency.p99 / best);
}

fn summary(runs: &[(Latency, Took)]) -> (Latency, String) {
    let of =
        |figure: fn(&Latency) -> f64| crate::measure::median(runs.iter().map(|(it, _)| figure(it)).collect());
    let latency = Latency { p50: of(|it| it.p50), p99: of(|it| it.p99) };
    let took = medians(&runs.iter().map(|(_, took)| *took).collect::<Vec<_>>());
    (latency, format!("p50 {:.1} ms  p99 {:.1} ms, {took}", latency.p50, latency.p99))
}

/// The same while another session holds an old snapshot, for `SECONDS`.
pub(crate) async fn while_a_snapshot_is_held(server: Server) {
    let fixture = ours(server).await;
    let (producer, book, rate) = (Producer::Ours(fixture.store.outbox()), Shared::default(), rate());
    beside_ours(&fixture, &book, async {
        let (_, text) = summary(&[measure(&fixture.database, &producer, &book).await]);
        println!("{server:?} {rate}/s: {text}");
        let mut holder = fixture.database.client().await;
        holder.query_drop("START TRANSACTION WITH CONSISTENT SNAPSHOT").await.unwrap();
        for part in 1..=5 {
            let (_, text) = summary(&[measure(&fixture.database, &producer, &book).await]);
            println!("{server:?} {rate}/s, part {part} of a held snapshot: {text}");
        }
        holder.query_drop("ROLLBACK").await.unwrap();
    })
    .await;
}

/// The same while `ROWS` messages, enqueued earlier, wait for a destination that is away.
pub(crate) async fn while_a_destination_is_away(server: Server) {
    let fixture = ours(server).await;
    let (producer, book, rate) = (Producer::Ours(fixture.store.outbox()), Shared::default(), rate());
    for part in 0..rows() / 1_000 {
        let message = |n| Message::new("away.created").aggregate("away", part * 1_000 + n).payload(payload());
        enqueue(&fixture.database, &fixture.store.outbox(), &(0..1_000).map(message).collect::<Vec<_>>())
            .await;
    }
    let away = publish_fn(|_| async { Err::<(), _>(PublishError::unavailable("it is away")) });
    let relay = relay(&fixture)
        .destination(Destination::new("away", away))
        .destination(Destination::new("there", noted_in(&book)))
        .route("away.*", "away")
        .route("*", "there");
    let (_, text) = summary(&[beside(relay, measure(&fixture.database, &producer, &book)).await]);
    println!("{server:?} {rate}/s, {} messages wait for another destination: {text}", rows());
}
