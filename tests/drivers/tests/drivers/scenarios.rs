//! Scenarios that every driver must pass.

use std::future::Future;
use std::pin::pin;
use std::task::Poll;
use std::time::Duration;

use futures_util::FutureExt;
use posthaste::{ErrorKind, Message, MessageId};

use crate::concurrent::Concurrent;
use crate::database::{Database, Kind};

/// An operation in a transaction.
#[derive(Debug, Clone)]
pub enum Op {
    /// The application's own write.
    Order(i64),
    Sql(String),
    Enqueue(Message),
    EnqueueAll(Vec<Message>),
    Withdraw(MessageId),
    FirstTime(&'static str),
    /// Operations in a savepoint, which is released or rolled back.
    Nested(Vec<Op>, bool),
    /// An action on another connection.
    Concurrent(Concurrent),
    /// Polls an operation's future this many times, and drops it. Only for async drivers.
    Cancel(Box<Op>, usize),
    Panic,
}

/// How the transaction ends.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum End {
    Commit,
    Rollback,
    /// Drops the transaction, if the driver allows it.
    Drop,
}

/// An operation's result: the number of enqueued or withdrawn messages, or 1 if an id was new or a cancelled future
/// completed.
pub type OpResult = Result<usize, ErrorKind>;

/// Whether the connection must not return to the pool. A cancelled query can leave an sqlx connection to MySQL
/// permanently unresponsive.
pub fn breaks_the_connection(database: &Database, ops: &[Op]) -> bool {
    database.kind == Kind::MySql && ops.iter().any(|op| matches!(op, Op::Cancel(..)))
}

/// A driver under test.
pub trait Driver {
    /// Runs operations in one transaction. Panics at `Op::Panic`.
    fn run(&self, database: &Database, ops: &[Op], end: End) -> impl Future<Output = Vec<OpResult>>;
}

/// Runs the operations that are the same for all drivers. Async drivers pass `await`.
macro_rules! run_op {
    ($database:expr, $op:expr, $tx:expr $(, $wait:tt)?) => {
        match $op {
            $crate::scenarios::Op::Enqueue(message) => {
                $database.outbox.enqueue($tx, message)$(.$wait)?.map(|_| 1).map_err(|error| error.kind())
            }
            $crate::scenarios::Op::EnqueueAll(messages) => {
                $database
                    .outbox
                    .enqueue_all($tx, messages)$(.$wait)?
                    .map(|receipts| receipts.len())
                    .map_err(|error| error.kind())
            }
            $crate::scenarios::Op::Withdraw(id) => {
                $database.outbox.withdraw($tx, *id)$(.$wait)?.map(usize::from).map_err(|error| error.kind())
            }
            $crate::scenarios::Op::FirstTime(id) => {
                $database
                    .inbox
                    .first_time($tx, "consumer", id)$(.$wait)?
                    .map(usize::from)
                    .map_err(|error| error.kind())
            }
            $crate::scenarios::Op::Panic => panic!("in the middle of a transaction"),
            other => unreachable!("{other:?}"),
        }
    };
}
pub(crate) use run_op;

/// Polls a future at most `times` times, each time after a wake-up. Returns whether it completed.
pub async fn poll_times<F: Future>(future: F, times: usize) -> bool {
    let mut future = pin!(future);
    for _ in 0..times {
        let mut polled = false;
        let done = std::future::poll_fn(|context| {
            if polled {
                return Poll::Ready(false);
            }
            polled = true;
            match future.as_mut().poll(context) {
                Poll::Ready(_) => Poll::Ready(true),
                Poll::Pending => Poll::Pending,
            }
        })
        .await;
        if done {
            return true;
        }
    }
    false
}

fn events(database: &(Vec<String>, i64)) -> (Vec<&str>, i64) {
    (database.0.iter().map(String::as_str).collect(), database.1)
}

fn message(event_type: &str) -> Message {
    Message::new(event_type).aggregate("order", 1).json(&1).unwrap()
}

pub async fn commit_keeps_everything_in_order(driver: impl Driver, kind: Kind) {
    let database = Database::new(kind).await;
    let many = (0..5).map(|n| message(&format!("many {n}"))).collect();
    let ops = [Op::Order(1), Op::Enqueue(message("one")), Op::EnqueueAll(many), Op::Enqueue(message("last"))];
    let results = driver.run(&database, &ops, End::Commit).await;
    assert_eq!(results, [Ok(0), Ok(1), Ok(5), Ok(1)]);
    let expected = ["one", "many 0", "many 1", "many 2", "many 3", "many 4", "last"];
    assert_eq!(events(&database.committed().await), (expected.to_vec(), 1));
}

pub async fn rolled_back_messages_are_not_stored(driver: impl Driver, kind: Kind) {
    let database = Database::new(kind).await;
    let ops = [Op::Order(1), Op::Enqueue(message("a")), Op::EnqueueAll(vec![message("b"), message("c")])];
    for end in [End::Rollback, End::Drop] {
        assert_eq!(driver.run(&database, &ops, end).await, [Ok(0), Ok(1), Ok(2)], "{end:?}");
        assert_eq!(events(&database.committed().await), (vec![], 0), "{end:?}");
    }
    // The same rows can be inserted again, so no data or lock is left over.
    driver.run(&database, &ops, End::Commit).await;
    assert_eq!(events(&database.committed().await), (vec!["a", "b", "c"], 1));
}

pub async fn only_a_scheduled_message_is_withdrawn(driver: impl Driver, kind: Kind) {
    let database = Database::new(kind).await;
    let reminder = || message("reminder").idempotency_key("key").delay(Duration::from_secs(3_600));
    let messages = vec![reminder(), message("paid")];
    let ops = [messages[0].id(), messages[0].id(), messages[1].id(), MessageId::generate()].map(Op::Withdraw);
    driver.run(&database, &[Op::EnqueueAll(messages)], End::Commit).await;

    for (end, published) in [(End::Rollback, vec![]), (End::Commit, vec!["paid"])] {
        assert_eq!(driver.run(&database, &ops, end).await, [Ok(1), Ok(0), Ok(0), Ok(0)], "{end:?}");
        assert_eq!(events(&database.committed().await), (published, 0), "{end:?}");
    }

    let repeated = driver.run(&database, &[Op::Enqueue(reminder())], End::Rollback).await;
    assert_eq!(repeated, [Err(ErrorKind::DuplicateKey)]);
}

pub async fn a_panic_leaves_nothing(driver: impl Driver, kind: Kind) {
    let database = Database::new(kind).await;
    let ops = [Op::Order(1), Op::Enqueue(message("a")), Op::Panic];
    let run = std::panic::AssertUnwindSafe(driver.run(&database, &ops, End::Commit));
    assert!(run.catch_unwind().await.is_err());
    assert_eq!(events(&database.committed().await), (vec![], 0));
}

pub async fn savepoints_are_respected(driver: impl Driver, kind: Kind) {
    let database = Database::new(kind).await;
    let ops = [
        Op::Enqueue(message("outer")),
        Op::Nested(
            vec![Op::Order(1), Op::Enqueue(message("lost")), Op::EnqueueAll(vec![message("lost")])],
            false,
        ),
        Op::Nested(
            vec![Op::Order(2), Op::Enqueue(message("kept")), Op::EnqueueAll(vec![message("kept too")])],
            true,
        ),
        Op::Enqueue(message("end")),
    ];
    driver.run(&database, &ops, End::Commit).await;
    assert_eq!(events(&database.committed().await), (vec!["outer", "kept", "kept too", "end"], 1));
}

pub async fn duplicates_leave_the_transaction_usable(driver: impl Driver, kind: Kind) {
    use ErrorKind::{DuplicateId, DuplicateKey, InvalidMessage};
    let database = Database::new(kind).await;
    let keyed = |event_type: &str| message(event_type).idempotency_key("key");
    let first = keyed("first");
    driver.run(&database, &[Op::Enqueue(first.clone())], End::Commit).await;
    let mut hundred: Vec<_> = (0..100).map(|_| message("lost")).collect();
    hundred[70] = message("same id").with_id(first.id());
    let other_key = message("other").idempotency_key("other key");
    let ops = [
        Op::Order(1),
        Op::Enqueue(keyed("again")),
        Op::Enqueue(message("same id").with_id(first.id())),
        Op::Enqueue(other_key.clone().with_id(first.id())),
        Op::EnqueueAll(vec![message("lost"), keyed("again")]),
        Op::EnqueueAll(vec![message("lost"), message("same id").with_id(first.id()), other_key.clone()]),
        Op::EnqueueAll(vec![message("lost"), Message::new("")]),
        Op::EnqueueAll(hundred),
        // The key is still free, because the earlier message with it was refused for its id.
        Op::Enqueue(other_key),
        Op::EnqueueAll(vec![message("x"), message("y").idempotency_key("y")]),
    ];
    let results = driver.run(&database, &ops, End::Commit).await;
    let expected = [
        Ok(0),
        Err(DuplicateKey),
        Err(DuplicateId),
        Err(DuplicateId),
        Err(DuplicateKey),
        Err(DuplicateId),
        Err(InvalidMessage),
        Err(DuplicateId),
        Ok(1),
        Ok(2),
    ];
    assert_eq!(results, expected);
    assert_eq!(events(&database.committed().await), (vec!["first", "other", "x", "y"], 1));
}

/// Control characters, which must be stored unchanged.
const CONTROLS: &str = "\u{1}\u{8}\t\r\n\u{1b}\u{7f}\u{85}\u{2028}";

pub async fn every_field_is_stored_unchanged(driver: impl Driver, kind: Kind) {
    let database = Database::new(kind).await;
    let bytes: Vec<u8> = (0..=255).cycle().take(70_000).collect();
    let full = |n: u32| {
        Message::new(format!("full {n} \"quoted\\ 'ü' {{}}, $1 ?1{CONTROLS}"))
            .aggregate(format!("a\"b\\{CONTROLS}"), format!("c,{{d}}'{CONTROLS}"))
            .payload(bytes.clone())
            .content_type(format!("application/x; charset=\"ü\"{CONTROLS}"))
            .header("name\"", format!("value\\ {{\"x\": 'ü'}}{CONTROLS}"))
            .idempotency_key(format!("key\\\"{n}'{CONTROLS}"))
            .delay(Duration::from_hours(1))
    };
    let bare = |name: &str| Message::new(name);
    let ops = [
        Op::Enqueue(full(0)),
        Op::Enqueue(bare("tombstone")),
        Op::Enqueue(bare("empty").payload("")),
        Op::EnqueueAll(vec![
            full(1),
            bare("tombstone all"),
            bare("empty all").payload(""),
            bare("NULL").payload("NULL"),
        ]),
    ];
    assert_eq!(driver.run(&database, &ops, End::Commit).await, [Ok(1), Ok(1), Ok(1), Ok(4)]);
    let table =
        if kind == Kind::Postgres { format!("{}.outbox", database.name) } else { "outbox".to_owned() };
    let (hex, text) = match kind {
        Kind::Postgres => (
            "encode(payload, 'hex')",
            "concat_ws('|', event_type, aggregate_type, aggregate_id, content_type, headers->>'name\"', idempotency_key)",
        ),
        Kind::MySql => (
            "lower(hex(payload))",
            "concat_ws('|', event_type, aggregate_type, aggregate_id, content_type, json_value(headers, '$.\"name\\\\\"\"'), idempotency_key)",
        ),
        Kind::Sqlite => (
            "lower(hex(payload))",
            "event_type || '|' || aggregate_type || '|' || aggregate_id || '|' || content_type || '|' || (headers ->> '$.name\"') || '|' || idempotency_key",
        ),
    };
    let hex_of = |payload: &[u8]| payload.iter().map(|byte| format!("{byte:02x}")).collect::<String>();
    let order = if kind == Kind::MySql { "created_at, id" } else { "seq" };
    let is_tombstone = if kind == Kind::MySql { "tombstone" } else { "payload IS NULL" };
    let payloads = database
        .strings(&format!(
            "SELECT CASE WHEN {is_tombstone} THEN 'none' ELSE {hex} END FROM {table}
             WHERE {is_tombstone} OR {hex} <> '' ORDER BY {order}"
        ))
        .await;
    let whole = hex_of(&bytes);
    assert_eq!(payloads.len(), 5, "two tombstones, two full, and one that looks like a NULL");
    assert_eq!(payloads.iter().filter(|payload| **payload == whole).count(), 2);
    assert_eq!(payloads.iter().filter(|payload| *payload == "none").count(), 2);
    assert!(payloads.contains(&hex_of(b"NULL")));
    for n in [0, 1] {
        let expected = format!(
            "full {n} \"quoted\\ 'ü' {{}}, $1 ?1{CONTROLS}|a\"b\\{CONTROLS}|c,{{d}}'{CONTROLS}|\
             application/x; charset=\"ü\"{CONTROLS}|value\\ {{\"x\": 'ü'}}{CONTROLS}|key\\\"{n}'{CONTROLS}"
        );
        let like = format!("SELECT {text} FROM {table} WHERE event_type LIKE 'full {n}%'");
        assert_eq!(database.strings(&like).await, [expected]);
    }
    let delayed = match kind {
        Kind::Postgres => format!("SELECT count(*) FROM {table} WHERE next_attempt_at BETWEEN now() + interval '58 min' AND now() + interval '61 min'"),
        Kind::MySql => "SELECT count(*) FROM outbox WHERE next_attempt_at BETWEEN utc_timestamp() + interval 58 minute AND utc_timestamp() + interval 61 minute".to_owned(),
        Kind::Sqlite => "SELECT count(*) FROM outbox WHERE next_attempt_at / 1000 - strftime('%s', 'now') BETWEEN 3480 AND 3660".to_owned(),
    };
    assert_eq!(database.number(&delayed).await, 2);
    let at_once = format!("SELECT count(*) FROM {table} WHERE next_attempt_at IS NULL");
    assert_eq!(database.number(&at_once).await, 5);
}

/// NUL is the one character that PostgreSQL cannot store, and it terminates strings in much other software.
pub async fn a_nul_character_is_refused(driver: impl Driver, kind: Kind) {
    let database = Database::new(kind).await;
    let with = [
        Message::new("nul\0"),
        message("nul").aggregate("nul\0", 1),
        message("nul").aggregate("nul", "1\0"),
        message("nul").content_type("nul\0"),
        message("nul").header("nul\0", "x"),
        message("nul").header("nul", "\0"),
        message("nul").idempotency_key("nul\0"),
    ];
    let mut ops = vec![Op::Order(1), Op::FirstTime("nul\0")];
    for message in with {
        ops.extend([Op::Enqueue(message.clone()), Op::EnqueueAll(vec![Message::new("lost"), message])]);
    }
    // NUL is allowed in a payload: as a byte, or as a JSON escape that is never decoded.
    ops.push(Op::Enqueue(message("kept").json("\0").unwrap()));
    ops.push(Op::Enqueue(Message::new("kept too").aggregate("order", 1).payload("\0")));
    let results = driver.run(&database, &ops, End::Commit).await;
    let mut expected = vec![Ok(0), Err(ErrorKind::InvalidInput)];
    expected.extend([Err(ErrorKind::InvalidMessage); 14]);
    expected.extend([Ok(1), Ok(1)]);
    assert_eq!(results, expected);
    assert_eq!(events(&database.committed().await), (vec!["kept", "kept too"], 1));
}

pub async fn a_message_over_the_packet_limit_is_refused(driver: impl Driver, kind: Kind) {
    let mut database = Database::new(kind).await;
    if kind != Kind::MySql {
        return;
    }
    let max_packet =
        usize::try_from(database.number("SELECT CAST(@@max_allowed_packet AS SIGNED)").await).unwrap();
    let rules = posthaste::Rules::default().max_payload_bytes(usize::MAX);
    database.outbox = database.outbox.clone().with_rules(rules);
    let large = Message::new("too large").payload(vec![0_u8; max_packet]).idempotency_key("key");
    let ops = [
        Op::Enqueue(large.clone()),
        Op::EnqueueAll(vec![message("lost"), large]),
        Op::Enqueue(message("kept").idempotency_key("key")),
    ];
    let too_large = Err(ErrorKind::PayloadTooLarge);
    assert_eq!(driver.run(&database, &ops, End::Commit).await, [too_large, too_large, Ok(1)]);
    assert_eq!(events(&database.committed().await), (vec!["kept"], 0));
}

pub async fn a_large_batch_keeps_its_order(driver: impl Driver, kind: Kind) {
    check_batch_order(driver, kind, if kind == Kind::Postgres { 12_000 } else { 1_200 }).await;
}

pub async fn a_batch_of_100_000_keeps_its_order(driver: impl Driver, kind: Kind) {
    check_batch_order(driver, kind, 100_000).await;
}

async fn check_batch_order(driver: impl Driver, kind: Kind, count: usize) {
    let database = Database::new(kind).await;
    let name = |n: usize| format!("event {n:05}");
    let mut messages: Vec<_> = (0..count).map(|n| message(&name(n))).collect();
    // The order must not depend on the ids.
    messages[..10].reverse();
    let expected: Vec<_> = messages.iter().map(|message| message.event_type().to_owned()).collect();
    let results =
        driver.run(&database, &[Op::EnqueueAll(messages), Op::EnqueueAll(vec![])], End::Commit).await;
    assert_eq!(results, [Ok(count), Ok(0)]);
    assert!(database.enqueued().await == expected, "messages are missing or out of order");
}

pub async fn an_inbox_accepts_a_message_once(driver: impl Driver, kind: Kind) {
    let database = Database::new(kind).await;
    let ops = [Op::FirstTime("1"), Op::FirstTime("1"), Op::FirstTime("2"), Op::FirstTime("")];
    let expected = [Ok(1), Ok(0), Ok(1), Err(ErrorKind::InvalidInput)];
    assert_eq!(driver.run(&database, &ops, End::Rollback).await, expected);
    assert_eq!(driver.run(&database, &ops, End::Commit).await, expected, "the first was rolled back");
    assert_eq!(driver.run(&database, &ops[..1], End::Commit).await, [Ok(0)]);
}

pub async fn an_inbox_accepts_one_of_two_concurrent_copies(driver: impl Driver, kind: Kind) {
    // SQLite has one writer.
    if kind == Kind::Sqlite {
        return;
    }
    let database = Database::new(kind).await;
    for (id, commit) in [("1", true), ("2", false)] {
        let ops = [Op::Concurrent(Concurrent::Claim(id, commit)), Op::FirstTime(id)];
        let results = driver.run(&database, &ops, End::Commit).await;
        assert_eq!(
            results,
            [Ok(0), Ok(usize::from(!commit))],
            "the concurrent transaction commits: {commit}"
        );
        database.join_concurrent().await;
    }
}

pub async fn a_serialization_failure_is_a_conflict(driver: impl Driver, kind: Kind) {
    let database = Database::new(kind).await;
    let taken = || message("taken").idempotency_key("key");
    let select = Op::Sql(format!("SELECT id FROM {}", database.orders()));
    let concurrent = Op::Concurrent(Concurrent::Commit(taken()));
    let ops = match kind {
        Kind::Postgres => vec![
            Op::Sql("SET TRANSACTION ISOLATION LEVEL REPEATABLE READ".to_owned()),
            select,
            concurrent,
            Op::Enqueue(taken()),
        ],
        // A deferred transaction that has read cannot write once another one has.
        Kind::Sqlite => vec![select, concurrent, Op::Enqueue(taken())],
        // MySQL's only conflicts are deadlocks.
        Kind::MySql => return,
    };
    let results = driver.run(&database, &ops, End::Rollback).await;
    assert_eq!(results.last(), Some(&Err(ErrorKind::Conflict)));
    // Retrying the whole transaction succeeds.
    assert_eq!(driver.run(&database, &[Op::Enqueue(message("again"))], End::Commit).await, [Ok(1)]);
    assert_eq!(events(&database.committed().await), (vec!["taken", "again"], 0));
}

pub async fn a_deadlock_is_a_conflict(driver: impl Driver, kind: Kind) {
    let database = Database::new(kind).await;
    let taken = || message("taken").idempotency_key("key");
    let mut ops = vec![Op::Order(1), Op::Concurrent(Concurrent::Deadlock(taken())), Op::Enqueue(taken())];
    match kind {
        Kind::Postgres => ops.insert(0, Op::Sql("SET LOCAL deadlock_timeout = '10ms'".to_owned())),
        Kind::MySql => {}
        // SQLite has one writer.
        Kind::Sqlite => return,
    }
    let results = driver.run(&database, &ops, End::Rollback).await;
    assert_eq!(results.last(), Some(&Err(ErrorKind::Conflict)));
    database.join_concurrent().await;
    let ops = [Op::Enqueue(taken()), Op::Enqueue(message("again"))];
    assert_eq!(driver.run(&database, &ops, End::Commit).await, [Err(ErrorKind::DuplicateKey), Ok(1)]);
    assert_eq!(database.committed().await.0, ["taken", "again"]);
}

/// Imitates a PostgreSQL server whose messages are in another language.
pub async fn a_conflict_is_detected_by_its_code(driver: impl Driver, kind: Kind) {
    let database = Database::new(kind).await;
    let schema = &database.name;
    let function =
        "LANGUAGE plpgsql AS 'BEGIN RAISE EXCEPTION ''Verklemmung entdeckt'' USING ERRCODE = ''40P01''; END'";
    let ops = [
        Op::Sql(format!("CREATE FUNCTION {schema}.fail() RETURNS trigger {function}")),
        Op::Sql(format!(
            "CREATE TRIGGER fail BEFORE INSERT ON {schema}.outbox FOR EACH ROW EXECUTE FUNCTION {schema}.fail()"
        )),
        Op::Enqueue(message("a")),
    ];
    let results = driver.run(&database, &ops, End::Rollback).await;
    assert_eq!(results, [Ok(0), Ok(0), Err(ErrorKind::Conflict)]);
}

pub async fn a_cancelled_enqueue_can_be_rolled_back(driver: impl Driver, kind: Kind) {
    can_be_cancelled(driver, kind, Op::Enqueue(message("a").idempotency_key("key")), Ok(1)).await;
}

pub async fn a_cancelled_enqueue_all_can_be_rolled_back(driver: impl Driver, kind: Kind) {
    // Enough messages for several statements, except on PostgreSQL. SQLite uses one statement per message.
    let count = if kind == Kind::Sqlite { 5 } else { 600 };
    let many = (0..count).map(|n| message("a").idempotency_key(format!("key {n}"))).collect();
    can_be_cancelled(driver, kind, Op::EnqueueAll(many), Ok(count)).await;
}

pub async fn a_cancelled_first_time_can_be_rolled_back(driver: impl Driver, kind: Kind) {
    can_be_cancelled(driver, kind, Op::FirstTime("1"), Ok(1)).await;
}

/// Drops an operation and its transaction at each await. Nothing may remain or block a retry.
async fn can_be_cancelled(driver: impl Driver, kind: Kind, op: Op, expected: OpResult) {
    let database = Database::new(kind).await;
    let mut polls = 0;
    loop {
        let cancelled = Op::Cancel(Box::new(op.clone()), polls);
        let results = driver.run(&database, &[Op::Order(1), cancelled], End::Drop).await;
        assert_eq!(results[0], Ok(0), "the order is new after {polls} polls");
        assert_eq!(driver.run(&database, &[Op::Sql("SELECT 1".to_owned())], End::Commit).await, [Ok(0)]);
        if results[1] == Ok(1) {
            break;
        }
        polls += 1;
        assert!(polls < 1_000, "the operation never completes");
    }
    assert!(polls > 0, "the operation never yielded");
    assert_eq!(events(&database.committed().await), (vec![], 0));
    assert_eq!(driver.run(&database, &[op], End::Commit).await, [expected]);
}

/// Defines the tests of one driver on one kind of database.
macro_rules! tests {
    ($name:ident, $driver:expr, $kind:expr $(, $more:ident)*) => {
        mod $name {
            use super::*;
            use crate::database::Kind;
            use crate::scenarios;

            $crate::scenarios::tests!(@each $driver, $kind,
                commit_keeps_everything_in_order,
                rolled_back_messages_are_not_stored,
                only_a_scheduled_message_is_withdrawn,
                a_panic_leaves_nothing,
                savepoints_are_respected,
                duplicates_leave_the_transaction_usable,
                every_field_is_stored_unchanged,
                a_nul_character_is_refused,
                a_message_over_the_packet_limit_is_refused,
                a_large_batch_keeps_its_order,
                an_inbox_accepts_a_message_once,
                an_inbox_accepts_one_of_two_concurrent_copies,
                a_serialization_failure_is_a_conflict,
                a_deadlock_is_a_conflict
                $(, $more)*);
        }
    };
    (@each $driver:expr, $kind:expr, $($scenario:ident),*) => {$(
        #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
        async fn $scenario() {
            scenarios::$scenario($driver, $kind).await;
        }
    )*};
}
pub(crate) use tests;

/// Like `tests`, with the cancellation tests for async drivers.
macro_rules! async_tests {
    ($name:ident, $driver:expr, $kind:expr $(, $more:ident)*) => {
        $crate::scenarios::tests!($name, $driver, $kind,
            a_cancelled_enqueue_can_be_rolled_back,
            a_cancelled_enqueue_all_can_be_rolled_back,
            a_cancelled_first_time_can_be_rolled_back
            $(, $more)*);
    };
}
pub(crate) use async_tests;
