//! Partition maintenance that runs concurrently with other maintainers and producers.

use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;

use posthaste_test_macros::{matrix, needs, slow_repeat};

use crate::support::{Engine, Fixture, block_on, through_branches, until_some};

#[matrix(postgres, mysql, mariadb)]
fn concurrent_runs_all_succeed(engine: Engine) {
    let db = Fixture::many_lanes_with(engine, &["--partition", "month"]);
    let mut command = vec!["partitions", "--once", "--lookahead", "300d"];
    if engine != Engine::Postgres {
        // The default name is shared with other tests on the server.
        command.extend(["--lock-name", &db.mysql().name]);
    }
    let output: String = thread::scope(|scope| {
        let runs: Vec<_> = (0..5).map(|_| scope.spawn(|| db.ok(&command))).collect();
        runs.into_iter().map(|run| run.join().unwrap()).collect()
    });
    assert!(output.contains("created"), "{output}");
    // One day less, in case midnight has passed.
    command[3] = "299d";
    assert_eq!(db.ok(&command), "nothing to do\n");
}

#[needs(postgres)]
#[slow_repeat(through_branches)]
#[test]
fn postgres_attaching_a_partition_fails_no_insert() {
    let db = Fixture::many_lanes_with(Engine::Postgres, &["--partition", "month"]);
    db.sql(
        "DO $$ DECLARE p text; BEGIN
             FOR p IN SELECT inhrelid::regclass FROM pg_inherits
                      WHERE inhparent = 'outbox'::regclass AND inhrelid <> 'outbox_default'::regclass
             LOOP EXECUTE 'DROP TABLE ' || p; END LOOP;
         END $$",
    );
    let done = AtomicBool::new(false);
    let produce = async || {
        let (client, connection) =
            tokio_postgres::connect(&db.schema().database_url(), tokio_postgres::NoTls).await.unwrap();
        tokio::spawn(connection);
        let insert = format!("INSERT INTO {}.outbox (event_type) VALUES ('e')", db.schema().name);
        let mut count = 0;
        while count < 20_000 && !done.load(Ordering::Relaxed) {
            client.batch_execute(&insert).await.unwrap();
            count += 1;
        }
        count
    };
    let inserted = thread::scope(|scope| {
        let producer = scope.spawn(|| block_on(produce()));
        until_some("a message", || db.list(&["--limit", "1"]).pop());
        // A slow commit may postpone a change.
        until_some("a complete run", || {
            (db.run(&["partitions", "--once", "--partition", "month"]).code == 0).then_some(())
        });
        done.store(true, Ordering::Relaxed);
        producer.join().unwrap()
    });
    assert_eq!(db.schema().sql("SELECT count(*) FROM {}.outbox_default"), "0");
    assert_eq!(db.drain().len(), inserted);
}
