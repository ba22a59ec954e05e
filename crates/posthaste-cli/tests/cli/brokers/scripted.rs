//! A fake broker with responses that are hard to get from a real one. They affect only the message that caused them.

use std::collections::{BTreeSet, HashMap};
use std::io::{self, Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::ops::Range;
use std::sync::{Arc, Mutex};
use std::thread;

use posthaste_test_macros::tier;
use serde_json::Value;

use crate::support::{Fixture, HttpRelay, until_matches, until_some};

/// The broker's response to a message whose payload is `bad`.
#[derive(Debug, Clone, Copy)]
enum Response {
    /// Closes the connection with this code.
    Close(u16),
    /// Closes the channel with `PRECONDITION_FAILED` and this text.
    Precondition(&'static str),
    /// Never confirms the message.
    Silence,
}

/// A broker that implements the part of AMQP 0-9-1 that a publisher needs.
struct Broker {
    address: SocketAddr,
    /// The confirmed payloads.
    confirmed: Arc<Mutex<BTreeSet<String>>>,
}

const METHOD: u8 = 1;
const HEADER: u8 = 2;
const BODY: u8 = 3;
const FRAME_END: u8 = 0xCE;

impl Broker {
    fn start(response: Response) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap();
        let confirmed: Arc<Mutex<BTreeSet<String>>> = Arc::default();
        let all = confirmed.clone();
        // The thread ends with the test process.
        thread::spawn(move || {
            for stream in listener.incoming().flatten() {
                let confirmed = all.clone();
                thread::spawn(move || {
                    Session { stream, response, confirmed, incoming: HashMap::new() }.run()
                });
            }
        });
        Self { address, confirmed }
    }

    fn url(&self) -> String {
        format!("amqp://{}/?exchange=events", self.address)
    }
}

/// The message that a channel is receiving.
#[derive(Default)]
struct Incoming {
    tag: u64,
    size: usize,
    body: Vec<u8>,
}

struct Session {
    stream: TcpStream,
    response: Response,
    confirmed: Arc<Mutex<BTreeSet<String>>>,
    incoming: HashMap<u16, Incoming>,
}

impl Session {
    /// Serves the client until either side closes the connection.
    fn run(mut self) -> io::Result<()> {
        self.stream.read_exact(&mut [0; 8])?;
        let start = [&[0, 9][..], &long_string(&[]), &long_string(b"PLAIN"), &long_string(b"en_US")].concat();
        self.send(0, 10, 10, &start)?;
        loop {
            let mut head = [0; 7];
            self.stream.read_exact(&mut head)?;
            let channel = u16::from_be_bytes([head[1], head[2]]);
            let size = u32::from_be_bytes([head[3], head[4], head[5], head[6]]);
            let mut payload = vec![0; usize::try_from(size).unwrap() + 1];
            self.stream.read_exact(&mut payload)?;
            match head[0] {
                METHOD if !self.method(channel, &payload)? => return Ok(()),
                HEADER => {
                    let incoming = self.incoming.entry(channel).or_default();
                    incoming.size =
                        usize::try_from(u64::from_be_bytes(payload[4..12].try_into().unwrap())).unwrap();
                    incoming.body.clear();
                    self.complete(channel)?;
                }
                BODY => {
                    payload.pop();
                    self.incoming.entry(channel).or_default().body.extend(payload);
                    self.complete(channel)?;
                }
                _ => {}
            }
        }
    }

    /// Responds to a method. Returns `false` if it ends the connection.
    fn method(&mut self, channel: u16, payload: &[u8]) -> io::Result<bool> {
        let number = |at: usize| u16::from_be_bytes([payload[at], payload[at + 1]]);
        match (number(0), number(2)) {
            // Start-ok is answered with tune: channel limit, frame size and heartbeat.
            (10, 11) => self.send(0, 10, 30, &[0x07, 0xFF, 0, 2, 0, 0, 0, 60])?,
            (10, 40) => self.send(0, 10, 41, &[0])?,
            (20, 10) => {
                self.incoming.remove(&channel);
                self.send(channel, 20, 11, &[0; 4])?;
            }
            (20, 40) => self.send(channel, 20, 41, &[])?,
            (40, 10) => self.send(channel, 40, 11, &[])?,
            (85, 10) => self.send(channel, 85, 11, &[])?,
            (60, 40) => self.incoming.entry(channel).or_default().tag += 1,
            (10, 50) => {
                self.send(0, 10, 51, &[])?;
                return Ok(false);
            }
            (10, 51) => return Ok(false),
            _ => {}
        }
        Ok(true)
    }

    /// Responds to a message once its body is complete.
    fn complete(&mut self, channel: u16) -> io::Result<()> {
        let incoming = &self.incoming[&channel];
        if incoming.body.len() < incoming.size {
            return Ok(());
        }
        let (tag, body) = (incoming.tag, String::from_utf8_lossy(&incoming.body).into_owned());
        match self.response {
            Response::Close(code) if body == "bad" => {
                self.send(0, 10, 50, &[&code.to_be_bytes()[..], &[4], b"said", &[0, 60, 0, 40]].concat())
            }
            Response::Precondition(text) if body == "bad" => {
                let length = u8::try_from(text.len()).unwrap();
                let close = [&406_u16.to_be_bytes()[..], &[length], text.as_bytes(), &[0, 60, 0, 40]];
                self.send(channel, 20, 40, &close.concat())
            }
            Response::Silence if body == "bad" => Ok(()),
            _ => {
                // Record the payload before the relay can see the confirm.
                self.confirmed.lock().unwrap().insert(body);
                self.send(channel, 60, 80, &[&tag.to_be_bytes()[..], &[0]].concat())
            }
        }
    }

    fn send(&mut self, channel: u16, class: u16, method: u16, arguments: &[u8]) -> io::Result<()> {
        let payload = [&class.to_be_bytes()[..], &method.to_be_bytes(), arguments].concat();
        let size = u32::try_from(payload.len()).unwrap().to_be_bytes();
        let frame = [&[METHOD][..], &channel.to_be_bytes(), &size, &payload, &[FRAME_END]].concat();
        self.stream.write_all(&frame)
    }
}

/// Encodes a long string. An empty one is also an empty table.
fn long_string(text: &[u8]) -> Vec<u8> {
    [&u32::try_from(text.len()).unwrap().to_be_bytes()[..], text].concat()
}

fn line(payload: &str, key: usize) -> String {
    let (kind, id) = ("t", key.to_string());
    let line = serde_json::json!({ "event_type": "e", "aggregate_type": kind, "aggregate_id": id, "payload": payload });
    line.to_string() + "\n"
}

fn good(numbers: Range<usize>) -> String {
    numbers.map(|number| line(&number.to_string(), number % 7)).collect()
}

/// Publishes good messages and one bad message. Returns the bad one as `list` shows it.
fn publish_with_bad_message(response: Response) -> Value {
    const GOOD: usize = 60;
    let (broker, fixture) = (Broker::start(response), Fixture::new());
    let lines = good(0..GOOD / 2) + &line("bad", 1_000) + &good(GOOD / 2..GOOD);
    fixture.enqueue(&lines);
    let url = broker.url();
    let options = [
        "--to",
        &*url,
        "--publish-timeout",
        "30s",
        "--max-attempts",
        "2",
        "--grace-period=0s",
        "--retry-base",
        "10ms",
        "--retry-cap",
        "20ms",
    ];
    let relay = HttpRelay::start(&fixture, &options);
    relay.until_metric("posthaste_messages{state=\"dead\"}", 1.0);
    relay.until_metric("posthaste_messages{state=\"ready\"}", 0.0);
    relay.until_metric("posthaste_messages{state=\"waiting\"}", 0.0);
    let expected: BTreeSet<_> = (0..GOOD).map(|number| number.to_string()).collect();
    assert_eq!(*broker.confirmed.lock().unwrap(), expected);
    let processed = fixture.list(&["--state", "processed", "--limit", "1000"]);
    assert_eq!(processed.len(), GOOD);
    assert!(processed.iter().all(|message| message["attempts"] == 0), "{processed:?}");
    let dead = fixture.list(&["--state", "dead"]);
    assert_eq!(dead[0]["aggregate_id"], "1000");
    dead[0].clone()
}

#[test]
fn a_connection_closed_because_of_a_message_affects_only_that_message() {
    for code in [501, 502] {
        let dead = publish_with_bad_message(Response::Close(code));
        assert_eq!(dead["last_error"], "refused by the broker: frame or syntax error", "{dead}");
    }
}

#[test]
fn a_refusal_of_every_message_uses_no_attempts_unless_they_are_too_large() {
    for (response, state) in [
        (Response::Close(501), "failed"),
        (Response::Close(502), "failed"),
        (Response::Precondition("PRECONDITION_FAILED - fast reply consumer does not exist"), "failed"),
        (Response::Precondition("PRECONDITION_FAILED - message size 3 is larger than max size 2"), "dead"),
    ] {
        let (broker, fixture) = (Broker::start(response), Fixture::new());
        fixture.enqueue(&(0..3).map(|key| line("bad", key)).collect::<String>());
        let _relay = HttpRelay::start(&fixture, &["--to", &broker.url(), "--retry-base", "10ms"]);

        let all = until_matches(state, || fixture.list(&["--state", state]), |found| found.len() == 3);
        assert!(state == "dead" || all.iter().all(|message| message["attempts"] == 0), "{all:?}");
    }
}

#[test]
fn a_message_that_causes_an_internal_error_is_retried_and_dead_lettered() {
    let dead = publish_with_bad_message(Response::Close(541));
    assert_eq!(dead["last_error"], "refused by the broker: internal error (541)", "{dead}");
    assert_eq!(dead["attempts"], 2, "{dead}");
}

/// With nothing else in flight, one unconfirmed message looks like an unresponsive broker. No attempt is counted then,
/// and other messages are not blocked permanently.
#[tier(slow)]
#[test]
fn a_message_that_is_never_confirmed_blocks_no_other() {
    let (broker, fixture) = (Broker::start(Response::Silence), Fixture::new());
    fixture.enqueue(&(good(0..30) + &line("bad", 1_000) + &good(30..60)));
    let url = broker.url();
    let relay = HttpRelay::start(
        &fixture,
        &["--to", &*url, "--publish-timeout", "500ms", "--max-attempts", "2", "--grace-period=0s"],
    );
    relay.until_unready("destination default");
    fixture.enqueue(&good(60..90));
    until_some("confirms of all good messages", || {
        (broker.confirmed.lock().unwrap().len() == 90).then_some(())
    });
    until_matches(
        "settled",
        || fixture.list(&["--state", "processed", "--limit", "1000"]).len(),
        |settled| *settled == 90,
    );
    let processed = fixture.list(&["--state", "processed", "--limit", "1000"]);
    assert!(processed.iter().all(|message| message["attempts"] == 0), "{processed:?}");
}
