//! Errors and relay names in databases that cannot store every character.

use std::sync::Arc;
use std::time::Duration;

use posthaste::{Admin, PublishError, Record, Relay, Store, publish_fn};
use posthaste_mysql::{MySqlOptions, MySqlStore};
use posthaste_postgres::{PostgresOptions, PostgresStore};
use posthaste_test_macros::{matrix, needs};
use posthaste_test_support::Cluster;

use crate::support::{Engine, Fixture, block_on, json_lines, postgres_sql, run_at, through_branches};

/// `EUC_TW` accepts the last character, but cannot return it.
const TEXT: &str = "é…😀\0\u{9fa5}";

/// Dead-letters a message with a long error, as a relay with an unusual name. Both must contain `stored`.
fn check(store: impl Store + Admin, url: &str, stored: &str, max_chars: usize) {
    let ok = |line: &str| run_at(url, &line.split(' ').collect::<Vec<_>>()).succeeded();
    let id = ok("enqueue --event-type=bad --aggregate=t/1 --payload=1");
    let store = Arc::new(store);
    let admin = store.clone();
    let (sender, names) = std::sync::mpsc::channel();
    let publisher = publish_fn(move |_: Arc<Record>| {
        let admin = admin.clone();
        let sender = sender.clone();
        async move {
            sender.send(admin.stats(Some(0)).await.unwrap().relays.remove(0).name).unwrap();
            Err(PublishError::rejected(TEXT.repeat(500)))
        }
    });
    let relay = Relay::recommended(store).name(TEXT).publisher(publisher).build().unwrap();
    block_on(async { tokio::time::timeout(Duration::from_mins(1), relay.drain()).await.unwrap().unwrap() });

    assert_eq!(names.try_recv().unwrap(), stored, "{url}");
    let shown: serde_json::Value = serde_json::from_str(&ok(&format!("show --json {}", id.trim()))).unwrap();
    let error = shown["last_error"].as_str().unwrap();
    assert!(error.contains(&stored.repeat(2)), "{url}: {error}");
    assert_eq!(error.chars().count(), max_chars, "{url}");

    ok(&format!("redrive {}", id.trim()));
    assert_eq!(json_lines(&ok("relay --to stdout --drain --quiet")).len(), 1);
}

#[needs(own_postgres)]
#[test]
fn postgres_stores_errors_and_names_in_any_encoding() {
    let cluster = Cluster::start(&[]);
    for (encoding, stored) in [
        ("utf8", "é…😀\u{fffd}\u{9fa5}"),
        ("sql_ascii", "é…😀\u{fffd}\u{9fa5}"),
        ("latin1", r"é...\u{1f600}\u{fffd}\u{9fa5}"),
        ("win1252", r"é…\u{1f600}\u{fffd}\u{9fa5}"),
        ("win1251", r"\u{e9}…\u{1f600}\u{fffd}\u{9fa5}"),
        ("euc_tw", r"\u{e9}…\u{1f600}\u{fffd}\u{9fa5}"),
    ] {
        let create =
            format!("CREATE DATABASE {encoding} ENCODING '{encoding}' LOCALE 'C' TEMPLATE template0");
        postgres_sql(&cluster.url("postgres"), &create);
        let url = cluster.url("postgres").replace("/postgres?", &format!("/{encoding}?"));
        run_at(&url, &["migrate"]).succeeded();
        check(PostgresStore::new(PostgresOptions::new(&url)).unwrap(), &url, stored, 1_024);
    }
}

#[matrix(mysql, mariadb)]
fn mysql_and_mariadb_store_errors_and_names_in_any_column(engine: Engine) {
    let db = Fixture::many_lanes(engine);
    for (column, stored, max_chars) in [
        ("VARCHAR(1024) CHARSET utf8mb4", TEXT, 1_024),
        ("VARCHAR(255) CHARSET utf8mb4", TEXT, 255),
        ("VARCHAR(1024) CHARSET utf8mb3", "é…\\u{1f600}\0\u{9fa5}", 1_024),
        ("TEXT CHARSET latin1", "é…\\u{1f600}\0\\u{9fa5}", 1_024),
        ("VARCHAR(255) CHARSET ascii", "\\u{e9}...\\u{1f600}\0\\u{9fa5}", 255),
    ] {
        db.sql("DELETE FROM outbox");
        db.sql(&format!("ALTER TABLE outbox MODIFY last_error {column}"));
        db.sql(&format!("ALTER TABLE outbox_relay MODIFY name {column}"));
        check(MySqlStore::new(MySqlOptions::new(db.url())).unwrap(), &db.url(), stored, max_chars);
    }
}

#[needs(mariadb)]
#[test]
fn escaped_headers_reach_a_mariadb_branch_that_lacks_their_characters() {
    let db = Fixture::many_lanes_with(Engine::MariaDb, &["--add-branch=a,b"]);
    for table in ["outbox", "outbox_to_a__branch", "outbox_to_b__branch"] {
        db.sql(&format!("ALTER TABLE {table} MODIFY headers LONGTEXT CHARSET utf8mb3"));
    }
    db.sql(
        r#"INSERT INTO outbox (event_type, payload, headers) VALUES ('e', '1', '{"h":"\\ud83d\\ude00"}')"#,
    );
    through_branches(|| assert_eq!(db.drain()[0]["headers"]["h"], "😀"));
}
