//! The proxy, and the thread that accepts its connections.

use std::io;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::thread::JoinHandle;
use std::time::Duration;

use tokio::net::{TcpListener, TcpSocket, TcpStream};
use tokio::sync::{mpsc, watch};

use crate::connection::{self, Shared};
use crate::fault::Fault;

/// A fault-injecting TCP proxy. It runs on its own thread in real time, and closes its connections when dropped.
///
/// ```
/// use posthaste_proxy::{Fault, FaultProxy};
///
/// let proxy = FaultProxy::start("127.0.0.1:5432");
/// let address = proxy.address(); // For the client to connect to.
/// proxy.set(Fault::Blackhole);
/// // … the client is expected to give up in time …
/// proxy.heal();
/// # let _ = address;
/// ```
pub struct FaultProxy {
    address: SocketAddr,
    shared: Arc<Shared>,
    /// Dropped, it ends the thread.
    commands: Option<mpsc::UnboundedSender<Command>>,
    thread: Option<JoinHandle<()>>,
}

struct Command {
    fault: Fault,
    done: std::sync::mpsc::Sender<()>,
}

impl FaultProxy {
    /// Starts a proxy for the server at `host:port`.
    ///
    /// # Panics
    /// If it cannot bind a port or spawn a thread.
    pub fn start(server: impl Into<String>) -> Self {
        let shared = Arc::new(Shared {
            fault: watch::Sender::default(),
            server: Mutex::new(server.into()),
            latency: Mutex::default(),
            open: watch::Sender::default(),
            accepted: AtomicU64::new(0),
        });
        let (commands, receiver) = mpsc::unbounded_channel();
        let (started, address) = std::sync::mpsc::channel();
        let thread_shared = shared.clone();
        let thread = std::thread::Builder::new().name("fault-proxy".into()).spawn(move || {
            let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
            runtime.expect("a runtime").block_on(async {
                let port = Port::new().expect("a port on the loopback interface");
                let _ = started.send(port.address);
                run(port, receiver, thread_shared).await;
            });
        });
        let thread = thread.expect("a thread");
        let address = address.recv().expect("the proxy's thread has started");
        Self { address, shared, commands: Some(commands), thread: Some(thread) }
    }

    /// The address for clients to connect to.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Injects a fault and returns once it is in effect.
    ///
    /// # Panics
    /// If the proxy's thread has panicked.
    pub fn set(&self, fault: Fault) {
        let (done, is_done) = std::sync::mpsc::channel();
        let commands = self.commands.as_ref().expect("it is there until the drop");
        assert!(commands.send(Command { fault, done }).is_ok(), "the proxy runs");
        is_done.recv().expect("the proxy runs");
    }

    /// Ends the current fault.
    pub fn heal(&self) {
        self.set(Fault::None);
    }

    /// Forwards new connections to another server.
    pub fn lead_to(&self, server: impl Into<String>) {
        *self.shared.server.lock().unwrap_or_else(PoisonError::into_inner) = server.into();
    }

    /// Adds a latency to each direction of new connections, as a long network path does. Unlike [`Fault::Delay`], it
    /// does not accumulate over pipelined data or limit the bandwidth, and it can be less than a millisecond.
    #[doc(hidden)]
    pub fn set_latency(&self, one_way: Duration) {
        *self.shared.latency.lock().unwrap_or_else(PoisonError::into_inner) = one_way;
    }

    /// How many connections clients have open.
    pub fn open(&self) -> usize {
        *self.shared.open.borrow()
    }

    /// How many connections were accepted since the start.
    pub fn accepted(&self) -> u64 {
        self.shared.accepted.load(Ordering::SeqCst)
    }

    /// Waits until the number of open connections satisfies a predicate.
    ///
    /// # Panics
    /// If the wait times out.
    pub async fn until_open(&self, wished: impl Fn(usize) -> bool) {
        let mut open = self.shared.open.subscribe();
        let waited = tokio::time::timeout(Duration::from_mins(1), open.wait_for(|open| wished(*open))).await;
        assert!(waited.is_ok(), "{} connections are open, which is not what was waited for", self.open());
    }
}

impl Drop for FaultProxy {
    fn drop(&mut self) {
        self.commands = None;
        if let Some(thread) = self.thread.take() {
            let _ = thread.join();
        }
    }
}

impl std::fmt::Debug for FaultProxy {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let fault = *self.shared.fault.borrow();
        f.debug_struct("FaultProxy")
            .field("address", &self.address)
            .field("fault", &fault)
            .finish_non_exhaustive()
    }
}

/// A reserved port that can start and stop listening.
struct Port {
    address: SocketAddr,
    /// Bound, and never listening: it keeps the port while connections are refused.
    _keeper: TcpSocket,
    listener: Option<TcpListener>,
}

impl Port {
    fn new() -> io::Result<Self> {
        let keeper = socket(SocketAddr::from(([127, 0, 0, 1], 0)))?;
        let address = keeper.local_addr()?;
        let listener = Some(socket(address)?.listen(1024)?);
        Ok(Self { address, _keeper: keeper, listener })
    }

    fn close(&mut self) {
        self.listener = None;
    }

    fn open(&mut self) -> io::Result<()> {
        if self.listener.is_none() {
            self.listener = Some(socket(self.address)?.listen(1024)?);
        }
        Ok(())
    }

    async fn accept(&self) -> io::Result<TcpStream> {
        match &self.listener {
            Some(listener) => Ok(listener.accept().await?.0),
            None => std::future::pending().await,
        }
    }
}

/// A socket that shares its port with the others of this proxy.
fn socket(address: SocketAddr) -> io::Result<TcpSocket> {
    let socket = TcpSocket::new_v4()?;
    socket.set_reuseport(true)?;
    socket.set_reuseaddr(true)?;
    socket.bind(address)?;
    Ok(socket)
}

async fn run(mut port: Port, mut commands: mpsc::UnboundedReceiver<Command>, shared: Arc<Shared>) {
    loop {
        tokio::select! {
            biased;
            command = commands.recv() => {
                let Some(Command { fault, done }) = command else { return };
                if fault == Fault::Refuse {
                    port.close();
                } else {
                    port.open().expect("the port is kept");
                }
                shared.fault.send_replace(fault);
                let _ = done.send(());
            }
            // An error belongs to a client that is gone already.
            accepted = port.accept() => if let Ok(client) = accepted {
                connection::spawn(client, &shared);
            }
        }
    }
}
