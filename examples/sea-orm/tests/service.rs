//! End-to-end tests of the service, each in its own schema or database.

use std::process::Command;
use std::sync::Arc;

use posthaste_example_sea_orm::Shop;
use posthaste_test_program::{Program, SIGNALS};
use sea_orm::ConnectionTrait;
use tokio::sync::{mpsc, oneshot};

fn server() -> String {
    std::env::var("POSTHASTE_TEST_POSTGRES")
        .unwrap_or_else(|_| "postgres://postgres@127.0.0.1:5432/postgres".to_owned())
}

#[tokio::test]
async fn only_committed_orders_are_published() {
    let server = server();
    let schema = format!("ph_example_sea_orm_{}", std::process::id());
    let db = sea_orm::Database::connect(&server).await.unwrap();
    let create = format!(
        "DROP SCHEMA IF EXISTS {schema} CASCADE; CREATE SCHEMA {schema};
         CREATE TABLE {schema}.orders (id bigint PRIMARY KEY, total text NOT NULL)"
    );
    db.execute_unprepared(&create).await.unwrap();

    let (published, mut publishes) = mpsc::unbounded_channel();
    let mailer = Arc::new(move |id| published.send(id).unwrap());
    let (shop, relay) = Shop::open(&server, &schema, mailer).await.unwrap();
    let (stop, stopped) = oneshot::channel::<()>();
    let relay = tokio::spawn(relay.run_until(async {
        let _ = stopped.await;
    }));
    shop.place(1, "12.50").await.unwrap();
    shop.place(1, "the same number again").await.unwrap_err();
    shop.place(2, "1.00").await.unwrap();
    let mut keys = Vec::new();
    for _ in 0..2 {
        keys.push(publishes.recv().await.unwrap());
    }
    keys.sort_unstable();
    assert_eq!(keys, [1, 2]);
    stop.send(()).unwrap();
    assert_eq!(relay.await.unwrap().unwrap().published, 2);
    db.execute_unprepared(&format!("DROP SCHEMA {schema} CASCADE")).await.unwrap();
}

#[tokio::test]
async fn the_program_exits_cleanly_on_a_signal() {
    let (server, name) = (server(), format!("ph_example_sea_orm_{}", std::process::id()));
    let url = format!("{}/{name}", server.rsplit_once('/').unwrap().0);
    let db = sea_orm::Database::connect(&server).await.unwrap();
    db.execute_unprepared(&format!("DROP DATABASE IF EXISTS {name}")).await.unwrap();
    db.execute_unprepared(&format!("CREATE DATABASE {name}")).await.unwrap();
    let shop = sea_orm::Database::connect(&url).await.unwrap();
    shop.execute_unprepared("CREATE TABLE orders (id bigint PRIMARY KEY, total text NOT NULL)")
        .await
        .unwrap();
    for signal in SIGNALS {
        let mut command = Command::new(env!("CARGO_BIN_EXE_posthaste-example-sea-orm"));
        let mut program = Program::start(command.env("DATABASE_URL", &url));
        program.wait_for_line("confirmed order");
        program.stop_with(signal);
    }
    db.execute_unprepared(&format!("DROP DATABASE {name} WITH (FORCE)")).await.unwrap();
}
