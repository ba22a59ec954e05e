//! The connections that the store opens for producers.

use mysql_async::TxOpts;
use mysql_async::prelude::Queryable;
use posthaste::Message;

use crate::support::{Fixture, SERVERS};

/// Without a statement cache, the driver never closes what it prepares, and the server's limit is shared by all sessions.
#[tokio::test]
async fn enqueueing_leaks_no_prepared_statements() {
    for server in SERVERS {
        let fixture = Fixture::migrated(server, |options| options).await;
        let mut conn = fixture.store.client().await.unwrap();
        let mut tx = conn.start_transaction(TxOpts::default()).await.unwrap();
        for _ in 0..50 {
            fixture.store.outbox().enqueue(&mut tx, &Message::new("e")).await.unwrap();
        }
        let status = tx.query_first("SHOW SESSION STATUS LIKE 'Com_stmt_prepare'").await.unwrap();
        let (_, prepared): (String, u64) = status.unwrap();
        assert_eq!(prepared, 1, "{server:?}");
    }
}
