//! An end-to-end test of the service, with its own database and exchange.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::process::Command;
use std::time::Duration;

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

/// The database and the exchange of one test.
struct Shop {
    name: String,
    url: String,
    broker: String,
    pool: sqlx::PgPool,
    channel: lapin::Channel,
}

impl Shop {
    async fn new(test: &str) -> Self {
        let name = format!("ph_example_axum_{test}_{}", std::process::id());
        let url = format!("{}/{name}", server().rsplit_once('/').unwrap().0);
        let admin = sqlx::PgPool::connect(&server()).await.unwrap();
        execute(&admin, format!("DROP DATABASE IF EXISTS {name}")).await;
        execute(&admin, format!("CREATE DATABASE {name}")).await;
        let pool = sqlx::PgPool::connect(&url).await.unwrap();
        execute(&pool, include_str!("../schema.sql")).await;

        let broker =
            std::env::var("POSTHASTE_TEST_RABBITMQ").unwrap_or_else(|_| "amqp://127.0.0.1".to_owned());
        let connection = lapin::Connection::connect(&broker, Default::default()).await.unwrap();
        let channel = connection.create_channel().await.unwrap();
        Self { name, url, broker, pool, channel }
    }

    /// Starts a replica, and returns it with its port.
    fn start(&self) -> (Program, u16) {
        let mut command = Command::new(env!("CARGO_BIN_EXE_posthaste-example-axum-sqlx"));
        command.envs([("DATABASE_URL", &self.url), ("AMQP_URL", &self.broker), ("EXCHANGE", &self.name)]);
        let mut program = Program::start(command.env("ADDRESS", "127.0.0.1:0"));
        let port = program.wait_for_line("listening on 127.0.0.1:").parse().unwrap();
        (program, port)
    }

    async fn invoiced(&self) -> Vec<i64> {
        sqlx::query_scalar("SELECT order_id FROM invoices ORDER BY number")
            .fetch_all(&self.pool)
            .await
            .unwrap()
    }

    /// Sends a message directly to the consumer's queue.
    async fn send(&self, event_type: &str, payload: &str) {
        let queue = format!("{}.invoicing", self.name);
        let properties =
            lapin::BasicProperties::default().with_message_id("direct".into()).with_type(event_type.into());
        self.channel
            .basic_publish("".into(), queue.into(), Default::default(), payload.as_bytes(), properties)
            .await
            .unwrap()
            .await
            .unwrap();
    }

    async fn count_rejected(&self) -> u32 {
        let passive = lapin::options::QueueDeclareOptions { passive: true, ..Default::default() };
        let name = format!("{}.invoicing.rejected", self.name);
        self.channel.queue_declare(name.into(), passive, Default::default()).await.unwrap().message_count()
    }

    async fn delete(self) {
        let name = self.name;
        let admin = sqlx::PgPool::connect(&server()).await.unwrap();
        execute(&admin, format!("DROP DATABASE {name} WITH (FORCE)")).await;
        for suffix in ["invoicing", "invoicing.rejected"] {
            self.channel.queue_delete(format!("{name}.{suffix}").into(), Default::default()).await.unwrap();
        }
        self.channel.exchange_delete(name.into(), Default::default()).await.unwrap();
    }
}

async fn until(what: &str, condition: impl AsyncFn() -> bool) {
    let polling = async {
        while !condition().await {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(120), polling).await.expect(what);
}

#[tokio::test]
async fn each_order_gets_one_invoice_despite_repeats_failures_and_restarts() {
    let shop = Shop::new("repeats").await;
    // The consumer's first attempt fails.
    execute(&shop.pool, "ALTER TABLE invoices ADD CHECK (number > 1)").await;

    for (id, signal) in SIGNALS.into_iter().enumerate() {
        let (mut program, port) = shop.start();
        program.wait_for_line("consuming ");

        let order = format!(r#"{{"id": {id}, "total": "1.00"}}"#);
        assert_eq!([post(port, &order), post(port, &order)], ["HTTP/1.1 201 Created", "HTTP/1.1 200 OK"]);
        program.wait_for_line(&format!("invoiced order {id}"));
        assert!(get(port, "/readyz").contains(r#""lanes_held":64"#));
        assert!(get(port, "/metrics").contains("posthaste_lanes_held 64"));

        // A copy with the same message id stands in for a redelivery.
        let copy = "INSERT INTO outbox (event_type, payload, idempotency_key) SELECT event_type, payload, id::text FROM outbox";
        execute(&shop.pool, format!("{copy} WHERE aggregate_id = '{id}'")).await;
        program.wait_for_line(&format!("skipped a duplicate of order {id}"));
        program.stop_with(signal);
    }

    assert_eq!(shop.invoiced().await, [0, 1]);
    shop.delete().await;
}

#[tokio::test]
async fn a_backlog_stays_in_order_when_a_standby_takes_over_a_failing_message() {
    let shop = Shop::new("order").await;
    for id in [5, 10] {
        execute(
            &shop.pool,
            format!("ALTER TABLE invoices ADD CONSTRAINT fail_{id} CHECK (order_id <> {id})"),
        )
        .await;
    }
    let (mut active, _) = shop.start();
    active.wait_for_line("consuming ");

    let enqueue = async |event_type: &str, payload: &str| {
        let message = posthaste::Message::new(event_type).text(payload).aggregate("customer", 1);
        let mut tx = shop.pool.begin().await.unwrap();
        posthaste::Outbox::new("outbox").unwrap().enqueue(&mut tx, &message).await.unwrap();
        tx.commit().await.unwrap();
    };
    enqueue("order.created", "poison").await;
    shop.send("order.viewed", "another type").await;
    for id in 0..20 {
        enqueue("order.created", &format!(r#"{{"id": {id}, "total": "1.00"}}"#)).await;
    }

    let stops: [fn(Program); 2] = [|program| program.stop_with("TERM"), drop];
    for (id, stop) in [5, 10].into_iter().zip(stops) {
        until("the failing message", async || shop.invoiced().await.len() >= id).await;
        let (standby, _) = shop.start();

        stop(std::mem::replace(&mut active, standby));
        execute(&shop.pool, format!("ALTER TABLE invoices DROP CONSTRAINT fail_{id}")).await;
    }

    until("all invoices", async || shop.invoiced().await.len() >= 20).await;
    assert_eq!(shop.invoiced().await, Vec::from_iter(0..20));
    assert_eq!(shop.count_rejected().await, 1);
    active.stop_with("TERM");
    shop.delete().await;
}

/// A startup parameter would override the database's setting, and PgBouncer would refuse the connection.
#[tokio::test]
async fn the_service_keeps_the_statement_timeout_of_its_database() {
    let shop = Shop::new("timeout").await;
    execute(&shop.pool, format!("ALTER DATABASE {} SET statement_timeout = '7min'", shop.name)).await;
    for table in ["orders", "invoices"] {
        let check = "current_setting('statement_timeout') = '7min'";
        execute(&shop.pool, format!("ALTER TABLE {table} ADD CHECK ({check})")).await;
    }
    let (program, port) = shop.start();

    assert_eq!(post(port, r#"{"id": 7, "total": "1.00"}"#), "HTTP/1.1 201 Created");
    until("the invoice", async || shop.invoiced().await == [7]).await;

    program.stop_with("TERM");
    shop.delete().await;
}

#[tokio::test]
async fn the_queue_of_the_released_example_is_consumed() {
    let shop = Shop::new("released").await;
    let queue = format!("{}.invoicing", shop.name);
    let durable = lapin::options::QueueDeclareOptions { durable: true, ..Default::default() };
    shop.channel.queue_declare(queue.into(), durable, Default::default()).await.unwrap();
    shop.send("order.created", "poison").await;
    shop.send("order.created", r#"{"id": 7, "total": "1.00"}"#).await;

    let (program, _) = shop.start();
    until("the invoice", async || shop.invoiced().await == [7]).await;
    assert_eq!(shop.count_rejected().await, 1);

    program.stop_with("TERM");
    shop.delete().await;
}
