//! Producers that keep running across server restarts.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use posthaste::{Message, MessageId, Outbox};
use posthaste_testkit::InvariantChecker;
use tokio::task::JoinHandle;
use tokio_postgres::{Client, NoTls, SimpleQueryMessage};

/// The shared record of committed, rolled-back and published messages.
pub type Checker = Arc<Mutex<InvariantChecker>>;

/// Commits `count` messages of one key, each in its own transaction, and rolls back a transaction before every fourth.
/// After a connection failure it reconnects and checks whether its last COMMIT took effect.
pub fn produce(url: String, table: String, key: usize, count: usize, checker: Checker) -> JoinHandle<()> {
    tokio::spawn(async move {
        let mut producer =
            Producer { url, outbox: Arc::new(Outbox::new(&table).unwrap()), table, client: None };
        for number in 0..count {
            let message = Message::new("e").aggregate("k", key).payload(number.to_string());
            if number % 4 == 3 {
                let rolled_back = Message::new("undone").aggregate("k", key);
                checker.lock().unwrap().rolled_back(&rolled_back);
                producer.roll_back(&rolled_back).await;
            }
            producer.commit(&message).await;
            checker.lock().unwrap().committed(&message);
            tokio::time::sleep(Duration::from_millis(2)).await;
        }
    })
}

struct Producer {
    url: String,
    table: String,
    outbox: Arc<Outbox>,
    client: Option<Client>,
}

impl Producer {
    async fn commit(&mut self, message: &Message) {
        let mut tried = false;
        loop {
            if tried && self.exists(message.id()).await {
                return;
            }
            tried = true;
            if self.try_to_commit(message).await.is_some() {
                return;
            }
            self.client = None;
        }
    }

    async fn try_to_commit(&mut self, message: &Message) -> Option<()> {
        let outbox = self.outbox.clone();
        let tx = self.client().await.transaction().await.ok()?;
        outbox.enqueue(&tx, message).await.ok()?;
        tx.commit().await.ok()
    }

    async fn roll_back(&mut self, message: &Message) {
        let outbox = self.outbox.clone();
        if let Ok(tx) = self.client().await.transaction().await
            && outbox.enqueue(&tx, message).await.is_ok()
        {
            let _ = tx.rollback().await;
        }
    }

    async fn exists(&mut self, id: MessageId) -> bool {
        // A prepared statement would remain in the pooler's session.
        let sql = format!("SELECT 1 FROM {} WHERE id = '{}'", self.table, id.as_uuid());
        loop {
            match self.client().await.simple_query(&sql).await {
                Ok(response) => {
                    return response.iter().any(|part| matches!(part, SimpleQueryMessage::Row(_)));
                }
                Err(_) => self.client = None,
            }
        }
    }

    async fn client(&mut self) -> &mut Client {
        if self.client.as_ref().is_none_or(Client::is_closed) {
            self.client = Some(connect(&self.url).await);
        }
        self.client.as_mut().unwrap()
    }
}

/// Connects, retrying for up to 30 seconds.
pub async fn connect(url: &str) -> Client {
    let deadline = tokio::time::Instant::now() + Duration::from_secs(30);
    loop {
        match tokio::time::timeout(Duration::from_secs(2), tokio_postgres::connect(url, NoTls)).await {
            Ok(Ok((client, connection))) => {
                tokio::spawn(connection);
                return client;
            }
            failed => assert!(
                tokio::time::Instant::now() < deadline,
                "{url}: {:?}",
                failed.map(|result| result.map(|_| ()))
            ),
        }
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}
