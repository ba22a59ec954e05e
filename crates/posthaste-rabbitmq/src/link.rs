//! One connection to the broker, and what its parts know of each other.

use std::collections::HashSet;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use lapin::options::ConfirmSelectOptions;
use lapin::tcp::AsyncTcpStream;
use lapin::{Channel, Connection, ConnectionProperties};
use posthaste::MessageId;
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};
use tokio::sync::{Mutex as AsyncMutex, watch};
use tokio::time::{Instant, timeout};

use crate::failure::{Fault, reply_code};
use crate::in_flight::Request;
use crate::settings::Settings;
use crate::stream::{self, Socket};
use crate::topology;

/// How long a broker may take to say goodbye.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(1);
/// The most suspects that are remembered.
const MAX_SUSPECTS: usize = 10_000;

/// A connection.
pub(crate) struct Link {
    pub(crate) settings: Arc<Settings>,
    connection: Connection,
    socket: Socket,
    /// One for each channel.
    channels: Vec<UnboundedSender<Request>>,
    next_channel: AtomicUsize,
    /// A channel for suspects, for one at a time.
    pub(crate) isolation_channel: AsyncMutex<UnboundedSender<Request>>,
    /// Why it ended.
    ended: watch::Sender<Option<Fault>>,
    exchange_missing: watch::Sender<bool>,
    /// Sent and not settled, on all channels.
    in_flight: AtomicUsize,
    opened_at: Instant,
    /// When the broker last confirmed something, in milliseconds since it was opened, plus one; 0: never.
    last_confirm: AtomicU64,
    /// When the latest of those that the broker has confirmed was sent, in the same way.
    latest_confirmed_send: AtomicU64,
    confirmed_since_refusal: AtomicBool,
    pub(crate) suspects: Arc<Suspects>,
}

/// Messages that were under way when the broker closed a channel over one of them. They are published one at a time
/// until it is known which one it was.
#[derive(Debug, Default)]
pub(crate) struct Suspects(Mutex<HashSet<MessageId>>);

impl Suspects {
    pub(crate) fn add(&self, id: MessageId) {
        let mut ids = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if ids.len() >= MAX_SUSPECTS {
            // Most of them have gone to other relays. Those that come here again make themselves known.
            ids.clear();
        }
        ids.insert(id);
    }

    pub(crate) fn remove(&self, id: MessageId) {
        let mut ids = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if !ids.is_empty() {
            ids.remove(&id);
        }
    }

    pub(crate) fn contains(&self, id: MessageId) -> bool {
        let ids = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        !ids.is_empty() && ids.contains(&id)
    }
}

impl Link {
    /// Connects, logs in, declares what is to be declared, and looks for the exchange. Also returns where the jobs of
    /// each channel come out.
    ///
    /// # Cancel safety
    /// Dropping the future shuts the socket.
    pub(crate) async fn open(
        settings: Arc<Settings>,
        suspects: Arc<Suspects>,
    ) -> Result<(Arc<Self>, Vec<UnboundedReceiver<Request>>), Fault> {
        let (connection, socket) = connect(&settings).await?;
        let missing = !prepare_exchange(&connection, &settings).await?;
        let (mut channels, mut requests) = (Vec::new(), Vec::new());
        for _ in 0..settings.channels {
            let (sender, receiver) = unbounded_channel();
            channels.push(sender);
            requests.push(receiver);
        }
        let (isolation_channel, receiver) = unbounded_channel();
        requests.push(receiver);
        let link = Self {
            settings,
            connection,
            socket,
            channels,
            next_channel: AtomicUsize::new(0),
            isolation_channel: AsyncMutex::new(isolation_channel),
            ended: watch::Sender::new(None),
            exchange_missing: watch::Sender::new(missing),
            in_flight: AtomicUsize::new(0),
            opened_at: Instant::now(),
            last_confirm: AtomicU64::new(0),
            latest_confirmed_send: AtomicU64::new(0),
            confirmed_since_refusal: AtomicBool::new(false),
            suspects,
        };
        Ok((Arc::new(link), requests))
    }

    /// A channel in confirm mode.
    pub(crate) async fn open_channel(&self) -> Result<Channel, Fault> {
        let open = async {
            let channel = self.connection.create_channel().await?;
            channel.confirm_select(ConfirmSelectOptions::default()).await?;
            Ok::<_, lapin::Error>(channel)
        };
        match timeout(self.settings.connect_timeout, open).await {
            Ok(Ok(channel)) => Ok(channel),
            Ok(Err(error)) => Err(Fault::from_connection(error)),
            Err(_elapsed) => Err(Fault::TIMEOUT),
        }
    }

    /// Looks whether the exchange is there again, and declares it where that is wanted.
    pub(crate) async fn recheck_exchange(&self) {
        match timeout(self.settings.connect_timeout, prepare_exchange(&self.connection, &self.settings)).await
        {
            Ok(Ok(exists)) => {
                self.exchange_missing
                    .send_if_modified(|missing| std::mem::replace(missing, !exists) == exists);
            }
            Ok(Err(fault)) => self.end(fault),
            Err(_elapsed) => self.end(Fault::TIMEOUT),
        }
    }

    /// The next channel in turn.
    pub(crate) fn next_channel(&self) -> &UnboundedSender<Request> {
        let index = self.next_channel.fetch_add(1, Ordering::Relaxed);
        &self.channels[index % self.channels.len()]
    }

    /// Whether the broker takes messages now, as far as is known.
    pub(crate) fn check(&self) -> Result<(), Fault> {
        if let Some(fault) = &*self.ended.borrow() {
            return Err(fault.clone());
        }
        if *self.exchange_missing.borrow() {
            return Err(Fault::EXCHANGE_MISSING);
        }
        if self.is_blocked() { Err(Fault::BLOCKED) } else { Ok(()) }
    }

    pub(crate) fn is_blocked(&self) -> bool {
        self.connection.status().blocked()
    }

    pub(crate) fn is_connected(&self) -> bool {
        self.connection.status().connected()
    }

    /// The largest frame that both sides take, in bytes.
    pub(crate) fn frame_max(&self) -> usize {
        usize::try_from(self.connection.configuration().frame_max()).unwrap_or(usize::MAX)
    }

    /// Ends it, if it has not ended before.
    pub(crate) fn end(&self, fault: Fault) {
        self.ended.send_if_modified(|ended| {
            let first = ended.is_none();
            ended.get_or_insert(fault);
            first
        });
    }

    pub(crate) async fn ended(&self) -> Fault {
        let mut ended = self.ended.subscribe();
        let fault = ended.wait_for(Option::is_some).await;
        fault.ok().and_then(|fault| fault.clone()).unwrap_or(Fault::LOST)
    }

    pub(crate) fn set_exchange_missing(&self) {
        self.exchange_missing.send_if_modified(|missing| !std::mem::replace(missing, true));
    }

    pub(crate) fn watch_exchange_missing(&self) -> watch::Receiver<bool> {
        self.exchange_missing.subscribe()
    }

    pub(crate) fn record_sent(&self) {
        self.in_flight.fetch_add(1, Ordering::Relaxed);
    }

    /// How many are under way on all channels.
    pub(crate) fn in_flight(&self) -> usize {
        self.in_flight.load(Ordering::Relaxed)
    }

    /// So many are under way no longer.
    pub(crate) fn record_settled(&self, count: usize) {
        self.in_flight.fetch_sub(count, Ordering::Relaxed);
    }

    /// The broker has confirmed something that was sent then.
    pub(crate) fn record_confirm(&self, sent_at: Instant) {
        self.last_confirm.store(self.since_opened(Instant::now()), Ordering::Relaxed);
        self.latest_confirmed_send.fetch_max(self.since_opened(sent_at), Ordering::Relaxed);
        self.confirmed_since_refusal.store(true, Ordering::Relaxed);
    }

    /// In milliseconds, plus one.
    fn since_opened(&self, time: Instant) -> u64 {
        let since = time.saturating_duration_since(self.opened_at);
        u64::try_from(since.as_millis()).unwrap_or(u64::MAX).saturating_add(1)
    }

    pub(crate) fn has_confirmed(&self) -> bool {
        self.last_confirm.load(Ordering::Relaxed) > 0
    }

    /// Whether the broker has confirmed anything within half the time that a publish may take.
    pub(crate) fn is_responsive(&self) -> bool {
        let Some(last) = self.last_confirm.load(Ordering::Relaxed).checked_sub(1) else { return false };
        let silence = self.opened_at.elapsed().saturating_sub(Duration::from_millis(last));
        silence < self.settings.publish_timeout / 2
    }

    /// Whether the broker has confirmed what was sent clearly later. Where it has not, what was sent then may still be on its
    /// way over a narrow network.
    pub(crate) fn has_confirmed_later_publish(&self, sent_at: Instant) -> bool {
        // Channels take turns at the socket, so that not every order means something.
        let later = sent_at + self.settings.publish_timeout / 8;
        self.latest_confirmed_send.load(Ordering::Relaxed) > self.since_opened(later)
    }

    /// Whether other messages were let in since the last one that was not.
    pub(crate) fn take_confirmed_since_refusal(&self) -> bool {
        self.confirmed_since_refusal.swap(false, Ordering::Relaxed)
    }

    /// Says goodbye, if the broker listens, and shuts the socket.
    pub(crate) async fn close(&self) {
        if self.is_connected() && !self.is_blocked() {
            // An error, or no answer in time: the socket is shut anyway.
            let _ = timeout(CLOSE_TIMEOUT, self.connection.close(200, "OK".into())).await;
        }
        self.socket.shutdown();
    }
}

/// Connects and logs in. Dropping the socket ends the connection.
pub(crate) async fn connect(settings: &Settings) -> Result<(Connection, Socket), Fault> {
    let authority = &settings.uri.authority;
    let (stream, socket) = stream::connect(&authority.host, authority.port, settings.tls.as_ref())
        .await
        .map_err(Fault::from_socket)?;
    Ok((login(settings, stream).await?, socket))
}

async fn login(settings: &Settings, stream: stream::Stream) -> Result<Connection, Fault> {
    let name = settings.connection_name.as_str();
    let properties = ConnectionProperties::default()
        .with_connection_name(name.into())
        .with_client_property("product".into(), "Posthaste".into())
        .with_client_property("version".into(), env!("CARGO_PKG_VERSION").into());
    // lapin may ask again, for a second try. There is none: the next connection is made from scratch.
    let stream = Mutex::new(Some(stream));
    let take_stream = async move |_uri, _runtime| {
        let stream = stream.lock().unwrap_or_else(PoisonError::into_inner).take();
        let not_connected = || lapin::Error::from(std::io::Error::from(std::io::ErrorKind::NotConnected));
        stream.map(AsyncTcpStream::Plain).ok_or_else(not_connected)
    };
    Connection::connector(settings.uri.clone(), stream::runtime(), take_stream, properties)
        .await
        .map_err(Fault::from_login)
}

/// Declares what is to be declared, or asks for the exchange; on a channel of its own, as the broker closes it over
/// what it does not like. `false`: there is no such exchange.
async fn prepare_exchange(connection: &Connection, settings: &Settings) -> Result<bool, Fault> {
    let lost = |error| Fault::from_connection(error);
    let exchange = &settings.exchange;
    if exchange.as_str().is_empty() && settings.declare.is_none() {
        return Ok(true);
    }
    let channel = connection.create_channel().await.map_err(lost)?;
    let result = match &settings.declare {
        Some(topology) => topology.declare(&channel, exchange).await,
        None => topology::check_exchange(&channel, exchange).await,
    };
    match result {
        Ok(()) => {
            channel.close(200, "OK".into()).await.map_err(lost)?;
            Ok(true)
        }
        Err(error) => match (reply_code(&error), &settings.declare) {
            (Some(404), None) => Ok(false),
            // Who may not ask may still be allowed to publish.
            (Some(403), None) => Ok(true),
            (Some(_), Some(_)) => Err(Fault::DECLARATION_REFUSED.with_source(error)),
            _ => Err(lost(error)),
        },
    }
}
