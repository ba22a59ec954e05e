//! Settling by the place at which a record was read: the place is a hint, and rows move.

use std::time::Duration;

use posthaste::{
    Lane, LeaseRequest, Outcome, Record, RecordRef, RelayId, SettleReport, SettleRequest, Settlement, Store,
};
use posthaste_postgres::PostgresStore;

use crate::support::{self, PostgresFixture, all_lanes, until};

struct Holder {
    fixture: PostgresFixture,
    relay: RelayId,
    token: i64,
}

impl Holder {
    /// All lanes, of an outbox with so many messages.
    async fn of(messages: u32) -> Option<Self> {
        let fixture = PostgresFixture::direct(|options| options).await?;
        let relay = RelayId::random();
        let duration = Duration::from_secs(600);
        let request = LeaseRequest::new(relay, duration);
        let token = fixture.store.lease(&request).await.unwrap().lanes[0].token;
        let insert = format!(
            "INSERT INTO {{}}outbox (event_type) SELECT 'e' || n FROM generate_series(1, {messages}) n"
        );
        fixture.schema.execute(&insert).await;
        Some(Self { fixture, relay, token })
    }

    async fn read(&self) -> Vec<Record> {
        self.fixture.store.read(&all_lanes()).await.unwrap().records
    }

    async fn settle(&self, records: &[Record], delete_processed: bool) -> SettleReport {
        let settlements = records.iter().map(|record| Settlement {
            record: RecordRef {
                id: record.id,
                position: record.position,
                lane: record.lane,
                token: self.token,
            },
            outcome: Outcome::Processed,
        });
        let settlements = settlements.collect();
        let request = SettleRequest { relay: self.relay, delete_processed, settlements };
        self.fixture.store.settle(&request).await.unwrap()
    }

    async fn pending(&self) -> i64 {
        self.fixture.schema.value("SELECT count(*) FROM {}outbox WHERE status = 0").await
    }

    async fn all(&self) -> i64 {
        self.fixture.schema.value("SELECT count(*) FROM {}outbox").await
    }
}

fn applied(applied: usize) -> SettleReport {
    SettleReport { applied, ..SettleReport::default() }
}

#[tokio::test]
async fn records_that_moved_are_settled_with_those_that_did_not() {
    for delete in [false, true] {
        let Some(holder) = Holder::of(40).await else { return };
        let records = holder.read().await;
        holder
            .fixture
            .schema
            .execute("UPDATE {}outbox SET headers = '{\"a\": \"b\"}' WHERE seq % 3 = 0")
            .await;
        assert_eq!(holder.settle(&records, delete).await, applied(40));
        assert_eq!((holder.pending().await, holder.all().await), (0, if delete { 0 } else { 40 }));
    }
}

#[tokio::test]
async fn a_table_that_was_written_anew_is_settled_all_the_same() {
    let Some(holder) = Holder::of(40).await else { return };
    let records = holder.read().await;
    // Every row gets the place of another one.
    let anew = "CREATE TEMP TABLE rows AS SELECT seq, id, event_type FROM {}outbox;
        TRUNCATE {}outbox;
        INSERT INTO {}outbox (seq, id, event_type) OVERRIDING SYSTEM VALUE
            SELECT * FROM rows WHERE seq % 2 = 0 ORDER BY seq DESC";
    holder.fixture.schema.execute(anew).await;
    let report = holder.settle(&records, false).await;
    assert_eq!(report, SettleReport { applied: 20, gone: 20, ..SettleReport::default() });
    assert_eq!(holder.pending().await, 0);
}

#[tokio::test]
async fn a_record_in_the_place_of_another_one_is_left_alone() {
    for delete in [false, true] {
        let Some(holder) = Holder::of(5).await else { return };
        let records = holder.read().await;
        holder.fixture.schema.execute("TRUNCATE {}outbox").await;
        holder.fixture.schema.execute("INSERT INTO {}outbox (event_type) VALUES ('other')").await;
        let place = "SELECT (SELECT ctid FROM {}outbox) = '(0,1)'::tid";
        assert!(holder.fixture.schema.value::<bool>(place).await, "a row lies where one lay");
        let report = holder.settle(&records, delete).await;
        assert_eq!(report, SettleReport { gone: 5, ..SettleReport::default() });
        assert_eq!(holder.pending().await, 1);
    }
}

#[tokio::test]
async fn a_lane_that_is_lost_holds_up_none_of_the_others() {
    for delete in [false, true] {
        let Some(holder) = Holder::of(200).await else { return };
        let records = holder.read().await;
        let Lane(lost) = records[0].lane;
        let take_away = format!("UPDATE {{}}outbox_lane SET token = token + 1 WHERE lane = {lost}");
        holder.fixture.schema.execute(&take_away).await;
        let stale = records.iter().filter(|record| record.lane == Lane(lost)).count();
        let report = holder.settle(&records, delete).await;
        let expected = SettleReport {
            applied: 200 - stale,
            stale,
            gone: 0,
            stale_tokens: vec![(Lane(lost), holder.token)],
        };
        assert_eq!(report, expected);
        assert_eq!(holder.pending().await, i64::try_from(stale).unwrap());
    }
}

#[tokio::test]
async fn what_was_settled_before_is_gone_and_the_rest_is_settled() {
    for delete in [false, true] {
        let Some(holder) = Holder::of(20).await else { return };
        let records = holder.read().await;
        holder.fixture.schema.execute("UPDATE {}outbox SET status = 1 WHERE seq <= 5").await;
        let report = holder.settle(&records, delete).await;
        assert_eq!(report, SettleReport { applied: 15, gone: 5, ..SettleReport::default() });
        assert_eq!(holder.pending().await, 0);
    }
}

#[tokio::test]
async fn a_record_that_died_and_lies_where_it_was_read_stays_dead() {
    for delete in [false, true] {
        let Some(holder) = Holder::of(1).await else { return };
        let (records, schema) = (holder.read().await, &holder.fixture.schema);
        let place = "SELECT ctid::text FROM {}outbox";
        let read_at: String = schema.value(place).await;
        schema.execute("UPDATE {}outbox SET status = -1").await;
        // Written to again and again, it comes back to where it lay.
        for _ in 0..1_000 {
            schema.execute("VACUUM {}outbox").await;
            schema.execute("UPDATE {}outbox SET last_error = 'by hand'").await;
            if schema.value::<String>(place).await == read_at {
                break;
            }
        }
        assert_eq!(schema.value::<String>(place).await, read_at);
        let report = holder.settle(&records, delete).await;
        assert_eq!(report, SettleReport { gone: 1, ..SettleReport::default() });
        assert_eq!(schema.value::<i64>("SELECT count(*) FROM {}outbox WHERE status = -1").await, 1);
    }
}

/// While a relay settles nobody takes its lanes, though its lease is over: what it writes is written under its own token.
#[tokio::test]
async fn lanes_are_not_taken_over_while_their_outcomes_are_written() {
    let retry = Outcome::Retry { after: Duration::from_secs(60), attempts: 1, error: "e".to_owned() };
    // By place where the store has read the records itself.
    for (outcome, delete_processed, by_place) in [
        (Outcome::Processed, false, true),
        (Outcome::Processed, true, true),
        (Outcome::Processed, false, false),
        (retry, false, false),
    ] {
        let Some(holder) = Holder::of(2).await else { return };
        let (records, schema) = (holder.read().await, &holder.fixture.schema);
        let record =
            |it: &Record| RecordRef { id: it.id, position: it.position, lane: it.lane, token: holder.token };
        let settlements =
            records.iter().map(|it| Settlement { record: record(it), outcome: outcome.clone() });
        let request =
            SettleRequest { relay: holder.relay, delete_processed, settlements: settlements.collect() };
        let other = || PostgresStore::new(schema.options()).unwrap();
        let settler = if by_place { holder.fixture.store.clone() } else { other() };

        schema.execute("BEGIN; SELECT FROM {}outbox FOR UPDATE").await;
        let settling = tokio::spawn(async move { settler.settle(&request).await });
        let watch = support::client().await.unwrap();
        let blocker = schema.value::<i32>("SELECT pg_backend_pid()").await;
        let waits = format!(
            "SELECT count(*) > 0 FROM pg_stat_activity WHERE {blocker} = ANY (pg_blocking_pids(pid))"
        );
        until("it waits for the rows", async || watch.query_one(&waits, &[]).await.unwrap().get(0)).await;
        let expire = schema.named("UPDATE {}outbox_relay SET leased_until = now() - interval '1 second'");
        watch.batch_execute(&expire).await.unwrap();
        let taken =
            other().lease(&LeaseRequest::new(RelayId::random(), Duration::from_secs(600))).await.unwrap();
        schema.execute("ROLLBACK").await;

        assert_eq!(settling.await.unwrap().unwrap().applied, 2, "{outcome:?}");
        let is_taken = |it: &Record| taken.lanes.iter().any(|lease| lease.lane == it.lane);
        assert!(!records.iter().any(is_taken), "{outcome:?}, {delete_processed}, {by_place}");
    }
}
