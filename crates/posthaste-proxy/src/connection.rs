//! One connection through the proxy.

use std::io;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::net::tcp::{ReadHalf, WriteHalf};
use tokio::sync::{mpsc, watch};
use tokio::time::Instant;

use crate::fault::Fault;
use crate::timer;

/// How often a throttled connection lets a piece through.
const PIECES_PER_SECOND: u64 = 50;
/// How many chunks can be in transit in each direction of a connection with latency.
const MAX_CHUNKS_IN_TRANSIT: usize = 4_096;

/// The state that the proxy shares with its connections.
pub(crate) struct Shared {
    pub(crate) fault: watch::Sender<Fault>,
    pub(crate) server: Mutex<String>,
    /// The one-way latency of new connections.
    pub(crate) latency: Mutex<Duration>,
    /// How many connections are open now.
    pub(crate) open: watch::Sender<usize>,
    pub(crate) accepted: AtomicU64,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Direction {
    ToServer,
    ToClient,
}

/// Counts a new connection, and serves it on its own task.
pub(crate) fn spawn(client: TcpStream, shared: &Arc<Shared>) {
    // In this order, so that a connection that is accepted but not open is one that has ended.
    let open = Open::new(shared.open.clone());
    shared.accepted.fetch_add(1, Ordering::SeqCst);
    tokio::spawn(serve(client, shared.clone(), open));
}

async fn serve(mut client: TcpStream, shared: Arc<Shared>, _open: Open) {
    let mut faults = shared.fault.subscribe();
    // A connection that nothing comes through has not reached the server.
    let Ok(fault) = faults.wait_for(|fault| *fault != Fault::Blackhole).await.map(|fault| *fault) else {
        return;
    };
    let address = shared.server.lock().unwrap_or_else(PoisonError::into_inner).clone();
    let reached = if fault.ends_connections() { None } else { TcpStream::connect(address).await.ok() };
    let Some(mut server) = reached else {
        return end(&mut faults, client, None).await;
    };
    let _ = (client.set_nodelay(true), server.set_nodelay(true));
    if is_cut_before_its_end(&mut client, &mut server, &shared).await {
        end(&mut faults, client, Some(server)).await;
    }
}

/// Passes bytes on until both sides have ended the connection (`false`), or a fault does.
async fn is_cut_before_its_end(client: &mut TcpStream, server: &mut TcpStream, shared: &Shared) -> bool {
    let (client_read, client_write) = client.split();
    let (server_read, server_write) = server.split();
    let mut faults = shared.fault.subscribe();
    let latency = *shared.latency.lock().unwrap_or_else(PoisonError::into_inner);
    let to_server = pump(client_read, server_write, Direction::ToServer, latency, shared.fault.subscribe());
    let to_client = pump(server_read, client_write, Direction::ToClient, latency, shared.fault.subscribe());
    tokio::select! {
        biased;
        _ = faults.wait_for(|fault| fault.ends_connections()) => true,
        _ = async { tokio::try_join!(to_server, to_client) } => false,
    }
}

/// Ends a connection as the fault of the moment does.
async fn end(faults: &mut watch::Receiver<Fault>, mut client: TcpStream, server: Option<TcpStream>) {
    let fault = *faults.borrow_and_update();
    if fault == Fault::HalfClose {
        let _ = client.shutdown().await;
        let reset = faults.wait_for(|fault| matches!(fault, Fault::Reset | Fault::Refuse));
        tokio::select! {
            biased;
            _ = reset => {}
            () = swallow(&mut client) => return,
        }
    }
    // Closed with this, a socket resets its connection.
    for socket in [Some(client), server].into_iter().flatten() {
        let _ = socket.set_zero_linger();
    }
}

async fn swallow(client: &mut TcpStream) {
    let mut buffer = vec![0; 8 * 1024];
    while let Ok(1..) = client.read(&mut buffer).await {}
}

/// Passes on what comes from one side until that side ends it, and then its end.
async fn pump(
    mut from: ReadHalf<'_>,
    mut to: WriteHalf<'_>,
    direction: Direction,
    latency: Duration,
    mut faults: watch::Receiver<Fault>,
) -> io::Result<()> {
    // Without latency, a fault that withholds data soon blocks the sender.
    let (sender, mut in_transit) = mpsc::channel(if latency.is_zero() { 1 } else { MAX_CHUNKS_IN_TRANSIT });
    let receive = async {
        let mut buffer = vec![0; 64 * 1024];
        while let Ok(slot) = sender.reserve().await {
            let chunk = from.read(&mut buffer).await.map(|count| buffer[..count].to_vec());
            let is_last = !chunk.as_ref().is_ok_and(|bytes| !bytes.is_empty());
            slot.send((Instant::now() + latency, chunk));
            if is_last {
                break;
            }
        }
        Ok(())
    };
    let forward = async {
        while let Some((due, chunk)) = in_transit.recv().await {
            timer::sleep_until(due).await;
            let mut rest = &chunk?[..];
            if rest.is_empty() {
                break;
            }
            while !rest.is_empty() {
                let (now, later) = rest.split_at(piece(&mut faults, direction, rest.len()).await);
                to.write_all(now).await?;
                rest = later;
            }
        }
        let _ = piece(&mut faults, direction, 0).await;
        to.shutdown().await
    };
    tokio::try_join!(receive, forward).map(drop)
}

/// Waits until bytes may pass, and says how many of those that are there.
async fn piece(faults: &mut watch::Receiver<Fault>, direction: Direction, there: usize) -> usize {
    loop {
        let (wait, count) = match *faults.borrow_and_update() {
            Fault::None => return there,
            Fault::Mute if direction == Direction::ToServer => return there,
            Fault::Delay(delay) => (delay, there),
            Fault::Throttle(rate) => {
                let most = usize::try_from(rate / PIECES_PER_SECOND).unwrap_or(usize::MAX).max(1);
                let count = most.min(there);
                (Duration::from_secs_f64(count as f64 / rate.max(1) as f64), count)
            }
            Fault::Blackhole | Fault::Mute | Fault::Reset | Fault::Refuse | Fault::HalfClose => {
                (Duration::MAX, 0)
            }
        };
        tokio::select! {
            biased;
            changed = faults.changed() => if changed.is_err() { std::future::pending::<()>().await },
            () = tokio::time::sleep(wait) => return count,
        }
    }
}

/// Counts a connection while it is open.
struct Open(watch::Sender<usize>);

impl Open {
    fn new(open: watch::Sender<usize>) -> Self {
        open.send_modify(|open| *open += 1);
        Self(open)
    }
}

impl Drop for Open {
    fn drop(&mut self) {
        self.0.send_modify(|open| *open -= 1);
    }
}
