//! The removal of a test's database.

use mysql_async::prelude::Queryable;

use crate::support::{Database, SERVERS, Server};

/// Drops a database while a connection on the same runtime holds a lock in it, as a relay that has just stopped may.
#[tokio::main(flavor = "current_thread")]
async fn drop_during_a_transaction(server: Server) -> String {
    let database = Database::new(server).await;
    database.execute("CREATE TABLE locked (id INT)").await;
    let (name, mut open) = (database.name.clone(), database.client().await);
    open.query_drop("BEGIN; INSERT INTO locked VALUES (1)").await.unwrap();
    drop(database);
    open.query_drop("COMMIT").await.unwrap();
    name
}

#[tokio::test]
async fn a_database_is_removed_although_its_test_still_held_a_lock() {
    for server in SERVERS {
        let name = std::thread::spawn(move || drop_during_a_transaction(server)).join().unwrap();
        let remaining =
            format!("SELECT COUNT(*) FROM information_schema.schemata WHERE schema_name = '{name}'");
        assert_eq!(Database::new(server).await.value::<u64>(&remaining).await, 0, "{server:?}");
    }
}
