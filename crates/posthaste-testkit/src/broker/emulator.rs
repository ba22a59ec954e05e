//! A queue or topic in the emulators that `ci/servers/cloud` runs. `ci/servers/emulators/server.py` describes the protocol.

use std::collections::BTreeMap;

use bytes::Bytes;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use super::fixture::arrival;
use crate::Arrival;

/// A new SQS queue, or an SNS or Pub/Sub topic with one subscription.
#[derive(Debug)]
pub struct Emulated {
    /// The `host:port` of its emulator.
    pub address: String,
    /// Its unique name.
    pub name: String,
    /// The queue's URL, the topic's ARN, or `projects/PROJECT/topics/TOPIC`.
    pub resource: String,
}

/// A message as the service's own client received it.
#[derive(Debug)]
pub struct Received {
    /// The result of the documented consumer.
    pub decoded: Arrival,
    /// The attributes before decoding, and `:body`, `:group` and `:deduplication`.
    pub raw: BTreeMap<String, String>,
}

impl Emulated {
    /// Creates it on `sqs`, `sns` or `pubsub`. The suffix of its name is `.fifo` or empty.
    ///
    /// # Panics
    /// If the emulators are not running.
    pub async fn create(service: &str, suffix: &str) -> Self {
        let name = format!("t{}{suffix}", uuid::Uuid::new_v4().simple());
        let response = request(&format!("create {service} {name}\n")).await;
        let (address, resource) = response.trim().split_once(' ').expect("an address and a resource");
        Self { address: address.into(), resource: resource.into(), name }
    }

    /// Everything that it has delivered so far, in order.
    ///
    /// # Panics
    /// If a message cannot be decoded.
    pub async fn received(&self) -> Vec<Received> {
        let parse = |line: &str| {
            let [payload, headers, raw] = line.split(' ').collect::<Vec<_>>()[..] else {
                panic!("malformed: {line}")
            };
            let payload = (payload != "-").then(|| Bytes::from(from_hex(payload)));
            Received { decoded: arrival(table(headers), payload), raw: table(raw) }
        };
        request(&format!("read {}\n", self.name)).await.lines().map(parse).collect()
    }

    /// As [`received`](Self::received), only decoded.
    pub async fn arrived(&self) -> Vec<Arrival> {
        self.received().await.into_iter().map(|message| message.decoded).collect()
    }
}

async fn request(line: &str) -> String {
    let address = std::env::var("POSTHASTE_TEST_CLOUD").unwrap_or_default();
    assert!(!address.is_empty(), "POSTHASTE_TEST_CLOUD is not set; use ./test, or see ci/servers/cloud");
    let mut stream = TcpStream::connect(address).await.expect("the emulators are running");
    stream.write_all(line.as_bytes()).await.expect("the emulators take a request");
    let mut response = String::new();
    stream.read_to_string(&mut response).await.expect("the emulators respond");
    response.strip_prefix("ok\n").unwrap_or_else(|| panic!("{line}failed: {response}")).to_owned()
}

fn table(text: &str) -> BTreeMap<String, String> {
    let decode = |hex| String::from_utf8(from_hex(hex)).expect("UTF-8");
    text.split(',')
        .filter_map(|pair| pair.split_once('='))
        .map(|(name, value)| (decode(name), decode(value)))
        .collect()
}

fn from_hex(hex: &str) -> Vec<u8> {
    (0..hex.len())
        .step_by(2)
        .map(|at| u8::from_str_radix(&hex[at..at + 2], 16).expect("hexadecimal"))
        .collect()
}
