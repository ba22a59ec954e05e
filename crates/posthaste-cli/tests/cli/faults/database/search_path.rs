//! The schema of an unqualified outbox on PostgreSQL.

use posthaste::{Admin, Message};
use posthaste_postgres::{PostgresOptions, PostgresStore};
use posthaste_test_macros::needs;
use posthaste_test_support::Cluster;

use crate::support::{Fixture, block_on, doctor, postgres_sql, run};

#[needs(own_postgres)]
#[test]
fn postgres_uses_the_schema_that_psql_would() {
    let (cluster, fixture) = (Cluster::start(&[]), Fixture::bare());
    let url = cluster.url("postgres");
    let with_path = |path: &str| {
        format!("{url}{}options=-csearch_path%3D{path}", if url.contains('?') { '&' } else { '?' })
    };
    postgres_sql(
        &url,
        "CREATE SCHEMA by_url; CREATE SCHEMA by_variable; CREATE SCHEMA by_role; CREATE SCHEMA ann; CREATE SCHEMA library;
         CREATE ROLE ann LOGIN SUPERUSER; CREATE ROLE bob LOGIN SUPERUSER; ALTER ROLE bob SET search_path = missing, by_role",
    );
    let posthaste = |url: &str, options: &str, arguments: &[&str]| {
        let mut command = fixture.command(arguments);
        command.env("POSTHASTE_DATABASE_URL", url).env("PGOPTIONS", options);
        run(command, b"")
    };
    let count = |schema: &str| {
        posthaste(&url, "", &["list", "--json", "--table", &format!("{schema}.outbox")])
            .succeeded()
            .lines()
            .count()
    };
    let cases = [
        (with_path("by_url"), "", "by_url"),
        (with_path("created"), "", "created"),
        (url.clone(), "-c search_path=by_variable,public", "by_variable"),
        (cluster.url("bob"), "", "by_role"),
        (cluster.url("ann"), "", "ann"),
    ];
    for (url, options, schema) in &cases {
        posthaste(url, options, &["migrate"]).succeeded();
        posthaste(url, options, &["enqueue", "--event-type", schema]).succeeded();
        assert_eq!(count(schema), 1, "{schema}");
    }
    assert!(posthaste(&with_path("x"), "", &["migrate", "--print"]).succeeded().contains(r#""x"."outbox""#));
    block_on(async {
        let store = PostgresStore::new(PostgresOptions::new(with_path("library"))).unwrap();
        let outbox = store.outbox();
        store.migrate().await.unwrap();
        let mut client = store.client().await.unwrap();
        let tx = client.transaction().await.unwrap();
        outbox.enqueue(&tx, &Message::new("e")).await.unwrap();
        tx.commit().await.unwrap();
    });
    assert_eq!(count("library"), 1);

    posthaste(&url, "", &["migrate"]).succeeded();
    posthaste(&url, "", &["enqueue", "--event-type", "in-public"]).succeeded();
    for (url, options, schema) in &cases {
        let result = posthaste(url, options, &["relay", "--to=stdout", "--drain"]);
        assert!(result.code == 0 && result.stderr.contains("public has an outbox too"), "{result:?}");
        let published = result.stdout;
        assert!(published.lines().count() == 1 && published.contains(schema), "{schema}: {published}");
    }

    doctor(&fixture, &format!("--database-url {}", with_path("by_url"))).expect("search_path", "warning");

    postgres_sql(&url, "CREATE SCHEMA empty");
    for command in [&["migrate"][..], &["status"], &["relay", "--to=stdout", "--drain"]] {
        let result = posthaste(&with_path("empty"), "", command);
        assert!(result.code == 0 && result.stderr.matches("search_path").count() == 1, "{result:?}");
        assert!(command[0] != "relay" || result.stdout.contains("in-public"), "{result:?}");
    }
    doctor(&fixture, &format!("--database-url {}", with_path("empty"))).expect("search_path", "warning");
}
