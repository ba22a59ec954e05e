//! A stand-in for the relay of velmie/outbox, which is written in Go: the same table, statements and transactions.
//!
//! Each worker locks the first unlocked pending rows in a READ COMMITTED transaction, handles them one by one, marks them
//! with one statement, and commits. There is no order across workers.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;

use async_trait::async_trait;
use mysql_async::prelude::Queryable;
use mysql_async::{Conn, Params, Row, Transaction, Value};
use posthaste::Message;
use posthaste_mysql::MySqlOptions;
use tokio::task::JoinSet;
use tokio::time::sleep;

use crate::backend::mysql::{begin, connect, payload_type, values};
use crate::error::join_all;
use crate::generator::number_of;
use crate::trial::Trial;
use crate::{Baseline, Error, Gauge, Ledger, Run, Writer};

const LABEL: &str = "velmie/outbox stand-in";
/// Workers, and rows per transaction.
const SETTINGS: [(usize, usize); 5] = [(4, 50), (4, 200), (8, 100), (16, 200), (2, 500)];
/// The defaults of velmie/outbox, which also has one worker by default.
const DEFAULT_BATCH: usize = 50;
const DEFAULT_POLL_INTERVAL: Duration = Duration::from_millis(50);
const SELECT: &str = "SELECT id, aggregate_type, aggregate_id, event_type, payload, headers, created_at, attempt_count \
                      FROM stand_in WHERE status = ? ORDER BY id ASC LIMIT ? FOR UPDATE SKIP LOCKED";
const CREATED_TS: &str = "(CONV(SUBSTR(HEX(id), 1, 12), 16, 10) DIV 1000)";

/// The columns of [`SELECT`], which the original also decodes.
type Record = (Vec<u8>, String, String, String, Vec<u8>, Option<Vec<u8>>, Value, i32);

fn options<'a>(trial: &Trial<'a>) -> Result<[&'a MySqlOptions; 2], Error> {
    trial.backend.mysql_options().ok_or_else(|| Error::invalid("the stand-in requires MySQL"))
}

async fn create_table(trial: &Trial<'_>) -> Result<Producer, Error> {
    let [options, _] = options(trial)?;
    // MariaDB allows no generated column in a primary key.
    let created_ts = if trial.backend.version().await?.starts_with("MariaDB") {
        format!("NOT NULL DEFAULT {CREATED_TS}")
    } else {
        format!("GENERATED ALWAYS AS {CREATED_TS} STORED")
    };
    let create = include_str!("stand_in.sql")
        .replace("{payload}", payload_type(options))
        .replace("{created_ts}", &created_ts);
    let mut conn = connect(options).await?;
    conn.query_drop(create).await.map_err(Error::query)?;
    Ok(Producer(conn))
}

/// Runs `work` with producers for an empty table. If there is a ledger, the stand-in delivers to it with its default
/// settings, once for each of the load's relays.
pub(super) async fn run_during<T>(
    trial: &Trial<'_>,
    ledger: Option<&Arc<Ledger>>,
    work: impl AsyncFnOnce(Vec<Box<dyn Writer>>) -> Result<T, Error>,
) -> Result<T, Error> {
    let ([options, relay_options], mut table) = (options(trial)?, create_table(trial).await?);
    let (mut writers, mut relays, stop) = (Vec::new(), JoinSet::new(), Arc::<AtomicBool>::default());
    for _ in 0..trial.load().producers.get() {
        writers.push(Box::new(Producer(connect(options).await?)) as _);
    }
    if let Some(ledger) = ledger {
        for _ in 0..trial.load().relays.get() {
            relays.spawn(poll(connect(relay_options).await?, ledger.clone(), stop.clone()));
        }
    }
    let work = async { work(writers).await.inspect(|_| stop.store(true, Relaxed)) };
    let (result, _) = tokio::try_join!(work, join_all(relays))?;
    table.0.query_drop("DROP TABLE stand_in").await.map_err(Error::query)?;
    Ok(result)
}

/// A worker with the default settings. It sleeps only after an empty batch.
async fn poll(mut conn: Conn, ledger: Arc<Ledger>, stop: Arc<AtomicBool>) -> Result<(), Error> {
    while !stop.load(Relaxed) {
        if !process_batch(&mut conn, DEFAULT_BATCH, &ledger).await.map_err(Error::query)? {
            sleep(DEFAULT_POLL_INTERVAL).await;
        }
    }
    Ok(())
}

/// Fills and drains the stand-in's table once for each setting.
pub(super) async fn run(trial: &Trial<'_>) -> Result<Vec<(String, Run)>, Error> {
    let ([_, options], messages, mut baselines) = (options(trial)?, trial.load().messages(), Vec::new());
    for (workers, batch) in SETTINGS {
        let mut table = create_table(trial).await?;
        trial.write_all(&mut table, messages, trial.generator.batches()).await?;
        table.0.query_drop("ANALYZE TABLE stand_in").await.map_err(Error::query)?;
        let (ledger, gauge) = (Arc::new(trial.generator.ledger(false)), Gauge::start());
        let tasks = (0..workers).map(|_| work(options.clone(), batch, ledger.clone())).collect();
        trial.watch(messages, "published (stand-in)", || ledger.delivered(), join_all(tasks)).await?;
        baselines.push((format!("{LABEL}, {workers} workers x {batch} rows"), gauge.stop(messages)));
        ledger.check(messages)?;
        table.0.query_drop("DROP TABLE stand_in").await.map_err(Error::query)?;
    }
    Ok(baselines)
}

/// Repeats the setting with the highest median throughput as the last baseline.
pub(crate) fn add_best(median: &mut Run) {
    let best = median.baselines.iter().max_by(|a, b| a.per_second.total_cmp(&b.per_second));
    let best = best.map(|best| Baseline { what: format!("{} (best)", best.what), ..best.clone() });
    median.baselines.extend(best);
}

/// Processes batches until every pending row is locked by another worker.
async fn work(options: MySqlOptions, batch: usize, ledger: Arc<Ledger>) -> Result<(), Error> {
    let mut conn = connect(&options).await?;
    while process_batch(&mut conn, batch, &ledger).await.map_err(Error::query)? {}
    Ok(())
}

async fn process_batch(conn: &mut Conn, batch: usize, ledger: &Ledger) -> mysql_async::Result<bool> {
    let mut tx = begin(conn).await?;
    let rows = execute_once(&mut tx, SELECT, (0, batch).into()).await?;
    let records: Vec<Record> = rows.into_iter().map(mysql_async::from_row).collect();
    let Some((.., created_at, _)) = records.first() else { return tx.rollback().await.map(|()| false) };
    // The original binds the current time. Any timestamp costs the same.
    let mut values = vec![Value::from(1), created_at.clone()];
    let ids = vec!["?"; records.len()].join(",");
    for (id, _, _, _, payload, ..) in records {
        ledger.record_delivery(number_of(&payload));
        values.push(id.into());
    }
    let update =
        format!("UPDATE stand_in SET status = ?, processed_at = ?, last_error = NULL WHERE id IN ({ids})");
    execute_once(&mut tx, &update, values.into()).await?;
    tx.commit().await.map(|()| true)
}

/// Prepares, executes and closes a statement, as Go's driver does.
async fn execute_once(tx: &mut Transaction<'_>, sql: &str, values: Params) -> mysql_async::Result<Vec<Row>> {
    let statement = tx.prep(sql).await?;
    let rows = tx.exec(&statement, values).await?;
    tx.close(statement).await.map(|()| rows)
}

struct Producer(Conn);

#[async_trait]
impl Writer for Producer {
    async fn write(&mut self, messages: &[Message]) -> Result<(), Error> {
        let rows = vec!["(?, ?, ?, ?, ?)"; messages.len()].join(",");
        let sql = format!(
            "INSERT INTO stand_in (id, aggregate_type, aggregate_id, event_type, payload) VALUES {rows}"
        );
        let mut tx = begin(&mut self.0).await.map_err(Error::query)?;
        tx.exec_drop(sql, messages.iter().flat_map(values).collect::<Vec<_>>())
            .await
            .map_err(Error::query)?;
        tx.commit().await.map_err(Error::query)
    }
}
