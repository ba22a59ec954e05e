//! Online index builds.

use posthaste::{Addition, Admin, ErrorKind};
use posthaste_postgres::{Partition, PostgresOptions};
use posthaste_test_macros::needs;
use posthaste_testkit::helpers::until;

use crate::support::{self, PostgresFixture};

const INDEX: &str = Addition::IDEMPOTENCY_KEY_INDEX;
const INSERT: &str = "INSERT INTO {}outbox (event_type, idempotency_key) VALUES ('e', 'k')";

async fn interrupt_and_resume(options: impl FnOnce(PostgresOptions) -> PostgresOptions) {
    let fixture = PostgresFixture::migrated(|base| options(base.additions(&[]))).await;
    let (schema, store) = (&fixture.schema, &fixture.store);
    // An open transaction keeps the build in progress, as a large table would.
    let producer = support::client().await;
    producer.batch_execute(&schema.expand(&format!("BEGIN; {INSERT}"))).await.unwrap();
    let blocker: i32 = producer.query_one("SELECT pg_backend_pid()", &[]).await.unwrap().get(0);
    // A simple query closes the portal, whose snapshot would delay the builds of other tests.
    producer.batch_execute("SELECT 1").await.unwrap();
    let builder = format!(
        "FROM pg_stat_activity WHERE {blocker} = ANY (pg_blocking_pids(pid)) AND position('{{}}' IN query) > 0"
    );
    let (interrupted, ()) = tokio::join!(store.apply_addition(INDEX), async {
        until("the build waits", async || schema.value(&format!("SELECT count(*) > 0 {builder}")).await)
            .await;
        schema.execute(&format!("SET lock_timeout = '60s'; {INSERT}")).await;
        assert_eq!(store.migrate().await.unwrap(), [], "services start during a build");
        schema.execute(&format!("SELECT pg_terminate_backend(pid) {builder}")).await;
    });
    assert_eq!(interrupted.unwrap_err().kind(), ErrorKind::Unavailable);
    producer.batch_execute("COMMIT").await.unwrap();

    let in_schema = format!("relnamespace = '{}'::regnamespace", schema.name);
    let indexes = format!(
        "SELECT count(*) FROM pg_index JOIN pg_class c ON c.oid = indexrelid WHERE {in_schema} AND relname ~ 'idempotency'"
    );
    let invalid = format!("{indexes} AND NOT indisvalid");
    assert_eq!(schema.value::<i64>(&invalid).await, 1);
    assert!(store.additions().await.unwrap().contains(&Addition::new(INDEX, false)));

    let (first, second) = tokio::join!(store.apply_addition(INDEX), store.apply_addition(INDEX));
    assert_ne!(first.unwrap(), second.unwrap(), "exactly one caller builds it");
    assert!(store.additions().await.unwrap().contains(&Addition::new(INDEX, true)));
    assert_eq!(schema.value::<i64>(&invalid).await, 0);
    let partitions: i64 =
        schema.value("SELECT count(*) FROM pg_inherits WHERE inhparent = '{}outbox'::regclass").await;
    assert_eq!(schema.value::<i64>(&indexes).await, partitions + 1, "no partition is indexed twice");
}

#[needs(private_postgres)]
#[tokio::test]
async fn build_does_not_block_producers_and_resumes_after_interruption() {
    interrupt_and_resume(|options| options).await;
}

#[needs(private_postgres)]
#[tokio::test]
async fn partitioned_build_does_not_block_producers_and_resumes_after_interruption() {
    interrupt_and_resume(|options| options.partition(Partition::Month)).await;
}

#[needs(private_postgres)]
#[tokio::test]
async fn an_unknown_name_a_missing_outbox_and_a_pooler_are_refused() {
    let fixture = PostgresFixture::at(support::pooler_url(), |options| options.additions(&[])).await;
    let refusal = async |name| fixture.store.apply_addition(name).await.unwrap_err();
    assert!(refusal("other").await.to_string().contains(INDEX));
    assert_eq!(refusal(INDEX).await.kind(), ErrorKind::NotMigrated);
    fixture.store.migrate().await.unwrap();
    assert!(fixture.store.apply_addition(Addition::AGGREGATE_INDEX).await.unwrap(), "the table is empty");
    fixture.schema.execute(INSERT).await;
    assert!(refusal(INDEX).await.to_string().contains("direct connection"));
}

#[needs(private_postgres)]
#[tokio::test]
async fn a_new_outbox_gets_its_additions_through_a_pooler() {
    let fixture = PostgresFixture::at(support::pooler_url(), |options| options).await;
    fixture.store.migrate().await.unwrap();
    let additions = fixture.store.additions().await.unwrap();
    assert!(additions.iter().all(|addition| addition.applied), "{additions:?}");
}

#[needs(private_postgres)]
#[tokio::test]
async fn optional_indexes_avoid_scanning() {
    let fixture =
        PostgresFixture::migrated(|options| options.additions(&[]).partition(Partition::Month)).await;
    posthaste_testkit::store::search::optional_indexes_avoid_scanning(&fixture).await;
}
