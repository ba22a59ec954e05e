//! An exchange for one test on the shared broker.

use lapin::options::{ExchangeDeclareOptions, QueueBindOptions, QueueDeclareOptions};
use lapin::types::FieldTable;
use lapin::{Channel, Connection, ExchangeKind};

/// Declares a topic exchange and a queue that receives all of its messages. Both end with the connection.
pub(crate) async fn exchange(connection: &Connection) -> (Channel, String, String) {
    let channel = connection.create_channel().await.unwrap();
    let name = format!("posthaste_test_{}", posthaste::MessageId::generate());
    let options = ExchangeDeclareOptions { auto_delete: true, ..ExchangeDeclareOptions::default() };
    let (kind, none) = (ExchangeKind::Topic, FieldTable::default);
    channel.exchange_declare(name.as_str().into(), kind, options, none()).await.unwrap();
    let options = QueueDeclareOptions { exclusive: true, ..QueueDeclareOptions::default() };
    let queue = channel.queue_declare("".into(), options, none()).await.unwrap().name().clone();
    let (options, key) = (QueueBindOptions::default(), "#".into());
    channel.queue_bind(queue.clone(), name.as_str().into(), key, options, none()).await.unwrap();
    (channel, name, queue.to_string())
}
