//! An end-to-end test of the service, with its own database and exchange.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::process::Command;

use posthaste_test_program::{Program, SIGNALS};
use sqlx::Executor;

fn server() -> String {
    std::env::var("POSTHASTE_TEST_POSTGRES")
        .unwrap_or_else(|_| "postgres://postgres@127.0.0.1:5432/postgres".to_owned())
}

fn post(port: u16, body: &str) -> String {
    let mut stream = TcpStream::connect(("127.0.0.1", port)).unwrap();
    let length = body.len();
    write!(
        stream,
        "POST /orders HTTP/1.1\r\nhost: shop\r\ncontent-type: application/json\r\ncontent-length: {length}\r\nconnection: close\r\n\r\n{body}"
    )
    .unwrap();
    let mut answer = String::new();
    stream.read_to_string(&mut answer).unwrap();
    answer.lines().next().unwrap().to_owned()
}

fn get(port: u16, path: &str) -> String {
    let mut stream = TcpStream::connect(("127.0.0.1", port)).unwrap();
    write!(stream, "GET {path} HTTP/1.1\r\nhost: shop\r\nconnection: close\r\n\r\n").unwrap();
    std::io::read_to_string(stream).unwrap()
}

async fn execute(pool: &sqlx::PgPool, sql: impl Into<String>) {
    pool.execute(sqlx::raw_sql(sqlx::AssertSqlSafe(sql.into()))).await.unwrap();
}

async fn delete_exchange_and_queue(broker: &str, name: &str) {
    let connection = lapin::Connection::connect(broker, Default::default()).await.unwrap();
    let channel = connection.create_channel().await.unwrap();
    channel.queue_delete(format!("{name}.invoicing").into(), Default::default()).await.unwrap();
    channel.exchange_delete(name.into(), Default::default()).await.unwrap();
}

#[tokio::test]
async fn each_order_gets_one_invoice_despite_repeats_failures_and_restarts() {
    let server = server();
    let broker = std::env::var("POSTHASTE_TEST_RABBITMQ").unwrap_or_else(|_| "amqp://127.0.0.1".to_owned());
    let name = format!("ph_example_axum_{}", std::process::id());
    let url = format!("{}/{name}", server.rsplit_once('/').unwrap().0);
    let pool = sqlx::PgPool::connect(&server).await.unwrap();
    execute(&pool, format!("DROP DATABASE IF EXISTS {name}")).await;
    execute(&pool, format!("CREATE DATABASE {name}")).await;
    let shop = sqlx::PgPool::connect(&url).await.unwrap();
    execute(&shop, include_str!("../schema.sql")).await;
    // The consumer's first attempt fails.
    execute(&shop, "ALTER TABLE invoices ADD CHECK (number > 1)").await;

    for (id, signal) in SIGNALS.into_iter().enumerate() {
        let mut command = Command::new(env!("CARGO_BIN_EXE_posthaste-example-axum-sqlx"));
        command.envs([("DATABASE_URL", &url), ("AMQP_URL", &broker), ("EXCHANGE", &name)]);
        let mut program = Program::start(command.env("ADDRESS", "127.0.0.1:0"));
        let port = program.wait_for_line("listening on 127.0.0.1:").parse().unwrap();

        let order = format!(r#"{{"id": {id}, "total": "1.00"}}"#);
        assert_eq!([post(port, &order), post(port, &order)], ["HTTP/1.1 201 Created", "HTTP/1.1 200 OK"]);
        program.wait_for_line(&format!("invoiced order {id}"));
        assert!(get(port, "/readyz").contains(r#""lanes_held":64"#));
        assert!(get(port, "/metrics").contains("posthaste_lanes_held 64"));

        // A copy with the same message id stands in for a redelivery.
        let copy = "INSERT INTO outbox (event_type, payload, idempotency_key) SELECT event_type, payload, id::text FROM outbox";
        execute(&shop, format!("{copy} WHERE aggregate_id = '{id}'")).await;
        program.wait_for_line(&format!("skipped a duplicate of order {id}"));
        program.stop_with(signal);
    }

    let invoiced: Vec<i64> =
        sqlx::query_scalar("SELECT order_id FROM invoices ORDER BY 1").fetch_all(&shop).await.unwrap();
    assert_eq!(invoiced, [0, 1]);
    execute(&pool, format!("DROP DATABASE {name} WITH (FORCE)")).await;
    delete_exchange_and_queue(&broker, &name).await;
}
