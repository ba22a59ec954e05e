//! A service with sea-orm on PostgreSQL. It writes an order and its event in one transaction, and a relay in the same
//! process publishes the event.

use std::sync::Arc;

use posthaste::{BoxError, Delivery, ErrorKind, Handlers, Message, Outbox, Relay, TypedEvent};
use posthaste_postgres::{PostgresOptions, PostgresStore};
use sea_orm::{ActiveModelTrait, ActiveValue::Set, DatabaseConnection, DbErr, RuntimeErr, TransactionTrait};

/// The `orders` entity.
pub mod orders {
    use sea_orm::entity::prelude::*;

    #[derive(Clone, Debug, PartialEq, Eq, DeriveEntityModel)]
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

/// The event of a new order.
#[derive(Debug, serde::Serialize, serde::Deserialize)]
pub struct OrderCreated {
    pub id: i64,
    pub total: String,
}

impl TypedEvent for OrderCreated {
    const TYPE: &str = "order.created";
}

/// Stands in for a client of a mail service. It takes the id of an order.
pub type Mailer = Arc<dyn Fn(i64) + Send + Sync>;

/// The handler of the event. If it returns an error, the relay retries.
async fn send_confirmation(order: Delivery<OrderCreated>, mailer: Mailer) -> Result<(), BoxError> {
    mailer(order.id);
    Ok(())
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
    pub async fn open(url: &str, schema: &str, mailer: Mailer) -> Result<(Self, Relay), BoxError> {
        let mut options = sea_orm::ConnectOptions::new(url);
        options.set_schema_search_path(schema);
        let db = sea_orm::Database::connect(options).await?;
        let store = PostgresStore::new(PostgresOptions::new(url).table(format!("{schema}.outbox")))?;
        posthaste::install(&store).await?;
        let outbox = store.outbox();
        let handlers = Handlers::new(mailer).on(send_confirmation);
        let relay = Relay::recommended(store).publisher(handlers).build()?;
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
        let message = Message::of(&OrderCreated { id, total: order.total })?.aggregate("order", id);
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
