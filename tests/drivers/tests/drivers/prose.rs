//! The names of the driver adapters that the last release's manual shows only in prose. They only have to compile.
//!
//! A change here needs an upgrade step in the changelog.
#![expect(dead_code, reason = "the functions only have to compile")]

use posthaste::{Delivery, Error, Inbox, Message, MessageId, Outbox, TypedEvent};
use serde::de::DeserializeOwned;
use sqlx::{PgConnection, PgTransaction};

async fn transaction(
    mut tx: PgTransaction<'_>,
    outbox: &Outbox,
    inbox: &Inbox,
    id: MessageId,
) -> Result<bool, Error> {
    outbox.enqueue_all(&mut tx, &[Message::new("e")]).await?;
    posthaste::testing::enqueued(&mut tx, outbox).await?;
    inbox.first_time(&mut tx, "invoicing", id).await?;
    outbox.withdraw(&mut tx, id).await
}

async fn connections(
    outbox: &Outbox,
    sqlx: &mut PgConnection,
    mut client: deadpool_postgres::Client,
) -> Result<(), Error> {
    let message = Message::new("e");
    outbox.enqueue(posthaste::sqlx_0_9::InTransaction(sqlx), &message).await?;
    outbox.enqueue(posthaste::tokio_postgres_0_7::InTransaction(&mut **client), &message).await?;
    Ok(())
}

fn delivery<E: TypedEvent + DeserializeOwned>(message: &Message) -> Result<Delivery<E>, Error> {
    posthaste::testing::delivery(message)
}
