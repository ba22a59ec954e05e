//! A backlog of many pages keeps its order beside a second relay and a late commit.

use std::collections::{HashMap, HashSet};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use mysql_async::Conn;
use mysql_async::prelude::Queryable;
use posthaste::{BoxError, Record, Relay, publish_fn};

use super::backlog::on_every_outbox;
use crate::support::{Fixture, numbers};

const BACKLOG: usize = 16_000;
/// More than two pages.
const PUBLISHED_BEFORE_COMMIT: usize = 5_000;

/// Inserts messages whose ids and event types ascend. Some have a large payload. `batch` keeps the ids of two calls apart.
fn insert(batch: u8, rows: usize, key: &str) -> String {
    let time = "LPAD(HEX(CAST(UNIX_TIMESTAMP() * 1000 AS UNSIGNED)), 12, '0')";
    let id = format!("UNHEX(CONCAT({time}, '700{batch}8', LPAD(HEX(n), 15, '0')))");
    let payload = r#"CONCAT('"', REPEAT('a', IF(n % 500 = 0, 100000, 10)), '"')"#;
    format!(
        "INSERT INTO outbox (id, aggregate_type, aggregate_id, event_type, payload)
         SELECT {id}, 'order', {key}, n, {payload} FROM {} ORDER BY n",
        numbers(rows)
    )
}

/// Drains the outbox with two relays, and commits the open transaction meanwhile.
/// Returns the first delivery of each record, in order.
async fn drain(fixture: &Fixture, open: Conn) -> Vec<Arc<Record>> {
    let records = Arc::new(Mutex::new(Vec::new()));
    let open = Arc::new(tokio::sync::Mutex::new(Some(open)));

    let mut drains = tokio::task::JoinSet::new();
    for _ in 0..2 {
        let (records, open) = (records.clone(), open.clone());
        let publisher = publish_fn(move |record| {
            let (records, open) = (records.clone(), open.clone());
            async move {
                // No other record passes during the commit.
                let mut open = open.lock().await;
                let is_due = records.lock().unwrap().len() >= PUBLISHED_BEFORE_COMMIT;
                if let Some(mut connection) = open.take_if(|_| is_due) {
                    connection.query_drop("COMMIT").await.unwrap();
                }
                records.lock().unwrap().push(record);
                Ok::<_, BoxError>(())
            }
        });
        let relay = Relay::recommended(Arc::new(fixture.store.clone())).publisher(publisher);
        let relay = relay.lease(Duration::from_mins(2)).build().unwrap();
        drains.spawn(async move { relay.drain().await.unwrap() });
    }
    drains.join_all().await;

    let mut seen = HashSet::new();
    let records = records.lock().unwrap();
    records.iter().filter(|record| seen.insert(record.id)).cloned().collect()
}

#[tokio::test]
async fn two_relays_keep_the_order_of_skewed_keys_beside_a_large_late_commit() {
    const LATE: usize = 3_000;
    on_every_outbox(async |fixture| {
        let mut open = fixture.database.client().await;
        open.query_drop(format!("BEGIN; {}", insert(0, LATE, "CONCAT('late', n % 100)"))).await.unwrap();
        fixture.database.execute(&insert(1, BACKLOG, "IF(n % 4 = 0, n % 7, n % 1000)")).await;

        let records = drain(&fixture, open).await;

        assert_eq!(records.len(), BACKLOG + LATE);
        let mut latest = HashMap::new();
        for record in &records {
            let (key, number) = (record.aggregate.aggregate_id(), record.event_type.parse::<u32>().unwrap());
            assert!(latest.insert(key, number) < Some(number), "message {number} of key {key} is late");
        }
    })
    .await;
}
