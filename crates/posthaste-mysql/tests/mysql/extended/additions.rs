//! Online index builds.

use mysql_async::TxOpts;
use posthaste::{Addition, Admin, ErrorKind, Message};
use posthaste_mysql::Partition;

use crate::support::{Fixture, SERVERS, Server, enqueue, velmie};

const INDEX: &str = Addition::IDEMPOTENCY_KEY_INDEX;

async fn build_during_a_transaction(server: Server) {
    let fixture =
        Fixture::migrated(server, |options| options.additions(&[]).partition(Partition::Month)).await;
    let (store, outbox) = (&fixture.store, fixture.store.outbox());
    let mut producer = fixture.database.client().await;
    let mut open = producer.start_transaction(TxOpts::default()).await.unwrap();
    outbox.enqueue(&mut open, &Message::new("open")).await.unwrap();
    let build = tokio::spawn({
        let store = store.clone();
        async move { store.apply_addition(INDEX).await }
    });
    // With an unbounded lock wait these inserts would queue until the open transaction ends.
    while !build.is_finished() {
        enqueue(&fixture.database, &outbox, &[Message::new("meanwhile")]).await;
        tokio::time::sleep(std::time::Duration::from_millis(100)).await;
    }
    assert_eq!(build.await.unwrap().unwrap_err().kind(), ErrorKind::Unavailable, "{server:?}");
    open.commit().await.unwrap();
    assert!(store.additions().await.unwrap().contains(&Addition::new(INDEX, false)));
    assert!(store.apply_addition(INDEX).await.unwrap());
    assert!(store.additions().await.unwrap().contains(&Addition::new(INDEX, true)));
}

#[tokio::test]
async fn build_yields_to_producers_during_a_long_transaction() {
    tokio::join!(build_during_a_transaction(Server::MySql), build_during_a_transaction(Server::MariaDb));
}

#[tokio::test]
async fn an_adopted_table_gets_the_index_once_it_is_migrated() {
    for server in SERVERS {
        let fixture = Fixture::with(server, |options| options).await;
        fixture.database.execute(&velmie::table("JSON", true, false, server)).await;
        assert_eq!(fixture.store.apply_addition(INDEX).await.unwrap_err().kind(), ErrorKind::NotMigrated);
        fixture.store.migrate().await.unwrap();
        assert!(fixture.store.apply_addition(INDEX).await.unwrap(), "{server:?}");
    }
}
