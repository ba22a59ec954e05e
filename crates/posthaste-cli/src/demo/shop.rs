//! `demo --ui`: a simulated shop with steady traffic, a stuck key, dead letters and a recurring outage.

use std::collections::HashSet;
use std::path::Path;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use posthaste::{
    Admin, Destination, Error, Message, MessageId, PublishError, Record, Relay, RelayBuilder, Retain,
    RetryPolicy, Route, publish_fn,
};
use posthaste_sqlite::{SqliteOptions, SqliteStore};
use rusqlite::{Connection, TransactionBehavior};
use serde_json::json;
use tokio::time::Instant;

use super::producers::{connect, failed};
use super::seeded_fraction;
use crate::failure::Failure;

const TICK: Duration = Duration::from_millis(100);
const ORDER_EVENTS: [&str; 4] = ["order.placed", "payment.captured", "order.shipped", "email.requested"];
/// Event type, number of messages and error of the initial dead letters.
const REJECTIONS: [(&str, usize, &str); 3] = [
    ("payment.captured", 9, "HTTP 422: currency XTS is not supported"),
    ("email.requested", 4, "550 mailbox unavailable"),
    ("order.shipped", 1, "HTTP 413: request body too large"),
];
/// The destination `search` is down for the first part of each period.
const OUTAGE: Duration = Duration::from_secs(45);
const OUTAGE_PERIOD: Duration = Duration::from_mins(2);
/// Header that tells the simulated destinations to reject a message.
const REJECT: &str = "demo-reject";

pub(crate) struct Shop {
    store: SqliteStore,
    connection: Connection,
    destinations: Arc<Destinations>,
    last_order: u64,
}

struct Destinations {
    seed: u64,
    fail: f64,
    started: Instant,
    /// Each message is rejected only once, so that redriving it succeeds.
    rejected: Mutex<HashSet<MessageId>>,
}

impl Shop {
    /// Creates the database with the problems that the visitor can repair.
    pub(crate) async fn open(path: &Path, seed: u64, fail: f64) -> Result<Self, Failure> {
        let store = SqliteStore::open(path, SqliteOptions::default().create(true))?;
        store.migrate().await?;
        let connection = connect(path).map_err(failed)?;
        connection.busy_timeout(Duration::from_mins(2)).map_err(failed)?;
        let destinations =
            Arc::new(Destinations { seed, fail, started: Instant::now(), rejected: Mutex::default() });
        let mut shop = Self { store, connection, destinations, last_order: 1_000 };

        let mut messages = Vec::new();
        for (order, delay_hours) in [(7, 300 * 24), (42, 6)] {
            messages.push(event("order.placed", order)?);
            messages.push(event("order.reminder", order)?.delay(Duration::from_hours(delay_hours)));
            messages.push(event("payment.captured", order)?);
        }
        messages.extend([event("order.shipped", 7)?, event("email.requested", 7)?]);
        for (event_type, count, error) in REJECTIONS {
            for _ in 0..count {
                shop.last_order += 1;
                messages.push(event(event_type, shop.last_order)?.header(REJECT, error));
            }
        }
        shop.enqueue(&messages)?;
        shop.relay()?.drain().await?;
        Ok(shop)
    }

    pub(crate) fn admin(&self) -> Arc<dyn Admin> {
        Arc::new(self.store.clone())
    }

    pub(crate) fn routes() -> Vec<Route> {
        vec![
            Route::to("billing").event_type("payment.*"),
            Route::to("mailer").event_type("email.*"),
            Route::to("search").event_type("search.*"),
            Route::to("warehouse"),
        ]
    }

    /// Produces and relays messages until `shutdown` completes.
    pub(crate) async fn run_until(mut self, shutdown: impl Future<Output = ()>) -> Result<(), Failure> {
        let relay = self.relay()?;
        tokio::select! {
            summary = relay.run_until(shutdown) => Ok(summary.map(drop)?),
            result = self.produce() => result,
        }
    }

    /// Places orders in waves whose peaks exceed the rate limit of `billing`, so that a backlog builds and drains.
    async fn produce(&mut self) -> Result<(), Failure> {
        let mut seconds = 0.0;
        let mut orders_due = 0.0;
        loop {
            tokio::time::sleep(TICK).await;
            seconds += TICK.as_secs_f64();
            let per_second = 12.0 + 6.0 * f64::sin(seconds / 7.0) + 3.0 * f64::sin(seconds / 2.9);
            orders_due += per_second * TICK.as_secs_f64();
            let mut messages = Vec::new();
            while orders_due >= 1.0 {
                orders_due -= 1.0;
                self.last_order += 1;
                for event_type in ORDER_EVENTS {
                    messages.push(event(event_type, self.last_order)?);
                }
                if self.last_order.is_multiple_of(4) {
                    messages.push(Message::new("search.reindex").json(&json!({ "order": self.last_order }))?);
                }
            }
            self.enqueue(&messages)?;
        }
    }

    fn enqueue(&mut self, messages: &[Message]) -> Result<(), Failure> {
        tokio::task::block_in_place(|| {
            let tx =
                self.connection.transaction_with_behavior(TransactionBehavior::Immediate).map_err(failed)?;
            let receipts = self.store.outbox().enqueue_all(&tx, messages)?;
            tx.commit().map_err(failed)?;
            for receipt in receipts {
                receipt.wake();
            }
            Ok(())
        })
    }

    fn relay(&self) -> Result<Relay, Error> {
        let destination = |name| {
            let destinations = self.destinations.clone();
            Destination::new(name, publish_fn(move |record| destinations.clone().deliver(record)))
        };
        let builder = Relay::recommended(Arc::new(self.store.clone()))
            .name("shop-relay")
            .destination(destination("billing").rate_limit(14, Duration::from_secs(1)))
            .destination(destination("mailer"))
            .destination(destination("warehouse"))
            .destination(destination("search"))
            // The charts follow the reports, which are stored with each renewal.
            .lease(Duration::from_secs(6))
            .publish_timeout(Duration::from_secs(20))
            .retry(RetryPolicy::exponential(TICK, Duration::from_secs(5)).max_attempts(5))
            .retain(Retain::For(Duration::from_mins(30)));
        Self::routes().into_iter().fold(builder, RelayBuilder::route_by).build()
    }
}

impl Destinations {
    async fn deliver(self: Arc<Self>, record: Arc<Record>) -> Result<(), PublishError> {
        tokio::time::sleep(Duration::from_millis(20)).await;
        let is_down = self.started.elapsed().as_secs() % OUTAGE_PERIOD.as_secs() < OUTAGE.as_secs();
        if is_down && record.event_type.starts_with("search.") {
            return Err(PublishError::unavailable("connection refused (simulated)"));
        }
        if let Some(error) = record.headers.get(REJECT)
            && self.rejected.lock().unwrap_or_else(PoisonError::into_inner).insert(record.id)
        {
            return Err(PublishError::rejected(error.clone()));
        }
        if seeded_fraction(self.seed, (&record.idempotency_key, record.attempt())) < self.fail {
            return Err(PublishError::failed("HTTP 500: simulated failure"));
        }
        Ok(())
    }
}

fn event(event_type: &str, order: u64) -> Result<Message, Error> {
    let quantity = order % 4 + 1;
    let payload = json!({
        "order": order,
        "items": [{ "sku": format!("TEA-{:03}", order % 120), "quantity": quantity }],
        "total_cents": quantity * 1_250,
    });
    Message::new(event_type)
        .aggregate("order", order)
        .idempotency_key(format!("{event_type}-{order}"))
        .header("source", "checkout")
        .json(&payload)
}
