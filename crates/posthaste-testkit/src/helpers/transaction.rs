//! A [`FixtureTransaction`] for drivers whose transaction borrows its connection, so that a task must own both.

use async_trait::async_trait;
use posthaste::{Error, Message, MessageId, Receipt};
use tokio::sync::{mpsc, oneshot};

use crate::FixtureTransaction;

/// A request to the task, with the channel for its response.
pub enum TransactionRequest {
    /// Enqueue one message.
    Enqueue(Box<Message>, oneshot::Sender<Result<Receipt, Error>>),
    /// Enqueue a batch.
    EnqueueAll(Vec<Message>, oneshot::Sender<Result<Vec<Receipt>, Error>>),
    /// Commit if the flag is set, and roll back otherwise.
    End(bool, oneshot::Sender<()>),
}

/// Spawns `serve`, which must begin a transaction, execute the requests, and roll back if the channel closes.
pub fn spawn_transaction<F: Future<Output = ()> + Send + 'static>(
    serve: impl FnOnce(mpsc::Receiver<TransactionRequest>) -> F,
) -> Box<dyn FixtureTransaction> {
    let (requests, receiver) = mpsc::channel(1);
    tokio::spawn(serve(receiver));
    Box::new(Handle(requests))
}

struct Handle(mpsc::Sender<TransactionRequest>);

impl Handle {
    async fn call<T>(&self, request: impl FnOnce(oneshot::Sender<T>) -> TransactionRequest) -> T {
        let (reply, response) = oneshot::channel();
        self.0.send(request(reply)).await.expect("the transaction's task is running");
        response.await.expect("the transaction's task responds")
    }
}

#[async_trait]
impl FixtureTransaction for Handle {
    async fn enqueue(&mut self, message: &Message) -> Result<MessageId, Error> {
        Ok(self.call(|reply| TransactionRequest::Enqueue(Box::new(message.clone()), reply)).await?.id())
    }

    async fn enqueue_all(&mut self, messages: &[Message]) -> Result<Vec<MessageId>, Error> {
        let receipts = self.call(|reply| TransactionRequest::EnqueueAll(messages.to_vec(), reply)).await?;
        Ok(receipts.iter().map(Receipt::id).collect())
    }

    async fn commit(self: Box<Self>) {
        self.call(|reply| TransactionRequest::End(true, reply)).await;
    }

    async fn rollback(self: Box<Self>) {
        self.call(|reply| TransactionRequest::End(false, reply)).await;
    }
}
