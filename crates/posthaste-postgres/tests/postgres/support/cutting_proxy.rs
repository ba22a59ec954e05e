//! A proxy that counts protocol messages and closes every connection after a given number of them.
//!
//! By default it counts only messages that can change the outcome: client requests and the end of each response. With
//! `POSTHASTE_TEST_CUT_EVERY_MESSAGE` it counts all of them, which takes three times as long.

use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};

use tokio::io::{AsyncRead, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;

pub struct CuttingProxy {
    address: SocketAddr,
    state: Arc<State>,
}

struct State {
    /// The number of messages, in either direction, to forward before the cut. `None` disables the cut.
    remaining: Mutex<Option<u64>>,
    /// Counts the cuts.
    cuts: watch::Sender<u64>,
    every_message: bool,
    /// The number of statements that clients have sent.
    statements: AtomicU64,
    /// The number of client requests that followed a response.
    round_trips: AtomicU64,
}

impl CuttingProxy {
    pub async fn start() -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let state = Arc::new(State {
            remaining: Mutex::new(None),
            cuts: watch::Sender::new(0),
            every_message: counts_every_message(),
            statements: AtomicU64::new(0),
            round_trips: AtomicU64::new(0),
        });
        let shared = state.clone();
        tokio::spawn(async move {
            while let Ok((client, _)) = listener.accept().await {
                tokio::spawn(serve(client, shared.clone()));
            }
        });
        Self { address, state }
    }

    pub fn url(&self) -> String {
        super::url_as("postgres").replace(&super::address(), &self.address.to_string()) + "?sslmode=disable"
    }

    /// Schedules one cut after this many more messages.
    pub fn cut_after(&self, messages: u64) {
        *self.state.remaining.lock().unwrap() = Some(messages);
    }

    /// The number of statements forwarded.
    pub fn statements(&self) -> u64 {
        self.state.statements.load(Ordering::Relaxed)
    }

    /// The number of round trips. Pipelined requests count as one.
    pub fn round_trips(&self) -> u64 {
        self.state.round_trips.load(Ordering::SeqCst)
    }

    /// Cancels the scheduled cut, and returns whether it had already happened.
    pub fn has_cut(&self) -> bool {
        self.state.remaining.lock().unwrap().take().is_none()
    }
}

impl State {
    /// Counts a message, and returns whether to forward it.
    fn admit(&self) -> bool {
        let mut remaining = self.remaining.lock().unwrap();
        match remaining.as_mut() {
            None => true,
            Some(0) => {
                *remaining = None;
                self.cuts.send_modify(|cuts| *cuts += 1);
                false
            }
            Some(count) => {
                *count -= 1;
                true
            }
        }
    }
}

async fn serve(client: TcpStream, state: Arc<State>) {
    let mut cuts = state.cuts.subscribe();
    let Ok(server) = TcpStream::connect(super::address()).await else { return };
    // Messages are written one at a time, so Nagle's algorithm would delay each until the previous one is acknowledged.
    client.set_nodelay(true).unwrap();
    server.set_nodelay(true).unwrap();
    let (mut client_read, mut client_write) = client.into_split();
    let (mut server_read, mut server_write) = server.into_split();
    let responded = AtomicBool::new(false);
    tokio::select! {
        biased;
        _ = cuts.changed() => {}
        () = pump(&mut client_read, &mut server_write, true, &responded, &state) => {}
        () = pump(&mut server_read, &mut client_write, false, &responded, &state) => {}
    }
    // The client sees the cut only when the backend has exited, so that the next step does not race with its locks.
    drop(server_write);
    let _ = tokio::io::copy(&mut server_read, &mut tokio::io::sink()).await;
}

/// Forwards messages one at a time. A client's startup message has no type byte.
async fn pump(
    from: &mut OwnedReadHalf,
    to: &mut OwnedWriteHalf,
    is_client: bool,
    responded: &AtomicBool,
    state: &State,
) {
    let mut from = BufReader::new(from);
    let mut has_type = !is_client;
    loop {
        // A message that arrived together with the previous one was pipelined.
        let is_first = from.buffer().is_empty();
        let Some(message) = message(&mut from, has_type).await else { return };
        has_type = true;
        if !is_client && message[0] == b'Z' {
            responded.store(true, Ordering::SeqCst);
        }
        if is_client && matches!(message[0], b'Q' | b'E') {
            state.statements.fetch_add(1, Ordering::Relaxed);
        }
        if is_client && is_first && responded.swap(false, Ordering::SeqCst) {
            state.round_trips.fetch_add(1, Ordering::SeqCst);
        }
        let counts = state.every_message || is_counted(&message, is_client);
        if (counts && !state.admit()) || to.write_all(&message).await.is_err() {
            return;
        }
    }
}

pub fn counts_every_message() -> bool {
    std::env::var_os("POSTHASTE_TEST_CUT_EVERY_MESSAGE").is_some()
}

/// Matches a client's startup, Query, Parse, Execute and Sync, and the server's `ReadyForQuery` and notifications.
fn is_counted(message: &[u8], is_client: bool) -> bool {
    match message[0] {
        0 | b'Q' | b'P' | b'E' | b'S' if is_client => true,
        kind => !is_client && b"ZA".contains(&kind),
    }
}

async fn message(from: &mut (impl AsyncRead + Unpin), has_type: bool) -> Option<Vec<u8>> {
    let head = if has_type { 5 } else { 4 };
    let mut message = vec![0; head];
    from.read_exact(&mut message).await.ok()?;
    let length = u32::from_be_bytes(message[head - 4..].try_into().unwrap()) as usize;
    let start = message.len();
    message.resize(start + length - 4, 0);
    from.read_exact(&mut message[start..]).await.ok()?;
    Some(message)
}
