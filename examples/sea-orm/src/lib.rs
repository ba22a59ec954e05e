//! A service with sea-orm on PostgreSQL. It writes an order and its event in one transaction, and a relay in the same
//! process publishes the event.

use std::sync::Arc;

use posthaste::{Admin, BoxError, ErrorKind, Message, Outbox, Record, Relay, publish_fn};
use posthaste_postgres::{PostgresOptions, PostgresStore};
use sea_orm::{ActiveModelTrait, ActiveValue::Set, DatabaseConnection, DbErr, RuntimeErr, TransactionTrait};

/// The `orders` entity.
pub mod orders {
    use sea_orm::entity::prelude::*;

    #[derive(Clone, Debug, PartialEq, Eq, DeriveEntityModel, serde::Serialize)]
    #[sea_orm(table_name = "orders")]
    pub struct Model {
        #[sea_orm(primary_key, auto_increment = false)]
        pub id: i64,
        pub total: String,
    }

    #[derive(Copy, Clone, Debug, EnumIter, DeriveRelation)]
    pub enum Relation {}

    impl ActiveModelBehavior for ActiveModel {}
}

/// The service.
pub struct Shop {
    db: DatabaseConnection,
    outbox: Outbox,
}

impl Shop {
    /// Creates the service and the relay that publishes its events.
    ///
    /// # Errors
    /// A database error.
    pub async fn open(
        url: &str,
        schema: &str,
        destination: impl Fn(Arc<Record>) + Send + Sync + 'static,
    ) -> Result<(Self, Relay), BoxError> {
        let mut options = sea_orm::ConnectOptions::new(url);
        options.set_schema_search_path(schema);
        let db = sea_orm::Database::connect(options).await?;
        let store = PostgresStore::new(PostgresOptions::new(url).table(format!("{schema}.outbox")))?;
        store.migrate().await?;
        let outbox = store.outbox();
        let publisher = publish_fn(move |record| {
            destination(record); // publish to your broker here; `Ok` confirms delivery
            async { Ok::<_, BoxError>(()) }
        })
        .detect_outages();
        let relay = Relay::builder(Arc::new(store)).publisher(publisher).build()?;
        Ok((Self { db, outbox }, relay))
    }

    /// Places an order, and retries the whole transaction after a conflict.
    ///
    /// # Errors
    /// A database error.
    pub async fn place(&self, id: i64, total: &str) -> Result<(), BoxError> {
        loop {
            match self.try_to_place(id, total).await {
                Err(error) if is_conflict(&error) => {}
                done => return done,
            }
        }
    }

    async fn try_to_place(&self, id: i64, total: &str) -> Result<(), BoxError> {
        let tx = self.db.begin().await?;
        let order = orders::ActiveModel { id: Set(id), total: Set(total.to_owned()) }.insert(&tx).await?;
        let message = Message::new("order.created").aggregate("order", id).json(&order)?;
        let receipt = self.outbox.enqueue(&tx, &message).await?;
        tx.commit().await?;
        receipt.wake();
        Ok(())
    }
}

/// Whether `enqueue` or a sea-orm statement failed with a serialization failure or a deadlock.
fn is_conflict(error: &BoxError) -> bool {
    if let Some(error) = error.downcast_ref::<posthaste::Error>() {
        return error.kind() == ErrorKind::Conflict;
    }
    let Some(
        DbErr::Exec(RuntimeErr::SqlxError(error))
        | DbErr::Query(RuntimeErr::SqlxError(error))
        | DbErr::Conn(RuntimeErr::SqlxError(error)),
    ) = error.downcast_ref()
    else {
        return false;
    };
    let code = error.as_database_error().and_then(|error| error.code());
    matches!(code.as_deref(), Some("40001" | "40P01"))
}
