//! One open connection, and the state that its channels, the supervisor and the publisher share.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::time::Duration;

use lapin::options::ConfirmSelectOptions;
use lapin::{Channel, Connection};
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};
use tokio::sync::{Mutex, watch};
use tokio::time::{Instant, timeout};

use crate::connect::{Connected, connect, prepare_exchange};
use crate::failure::Fault;
use crate::in_flight::Request;
use crate::settings::Settings;
use crate::stream::Socket;
use crate::suspects::Suspects;

/// How long to wait for the broker's reply to a close request.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(1);

pub(crate) struct Link {
    pub(crate) settings: Arc<Settings>,
    connection: Connection,
    socket: Socket,
    pub(crate) address: SocketAddr,
    /// The request queue of each publishing channel.
    channels: Vec<UnboundedSender<Request>>,
    next_channel: AtomicUsize,
    /// The request queue of the channel on which suspects are published one at a time.
    pub(crate) isolation_channel: Mutex<UnboundedSender<Request>>,
    /// The fault that ended the connection.
    ended: watch::Sender<Option<Fault>>,
    exchange_missing: watch::Sender<bool>,
    /// The number of publishes in flight on all channels.
    in_flight: AtomicUsize,
    opened_at: Instant,
    /// The time of the last confirmation, as encoded by `since_opened`, or 0 if there was none.
    last_confirm: AtomicU64,
    /// The latest sending time of a confirmed publish, in the same encoding.
    latest_confirmed_send: AtomicU64,
    confirmed_since_refusal: AtomicBool,
    pub(crate) suspects: Arc<Suspects>,
}

impl Link {
    /// Connects, authenticates, and declares the topology or checks the exchange. Also returns the receiver of each
    /// channel's request queue.
    ///
    /// # Cancel safety
    /// Dropping the future shuts the socket down.
    pub(crate) async fn open(
        settings: Arc<Settings>,
        suspects: Arc<Suspects>,
    ) -> Result<(Arc<Self>, Vec<UnboundedReceiver<Request>>), Fault> {
        let Connected { connection, socket, address, has_exchange } = connect(&settings).await?;
        let (channels, mut requests): (_, Vec<_>) =
            (0..settings.channels).map(|_| unbounded_channel()).unzip();
        let (isolation_channel, receiver) = unbounded_channel();
        requests.push(receiver);

        let link = Self {
            settings,
            connection,
            socket,
            address,
            channels,
            next_channel: AtomicUsize::new(0),
            isolation_channel: Mutex::new(isolation_channel),
            ended: watch::Sender::new(None),
            exchange_missing: watch::Sender::new(!has_exchange),
            in_flight: AtomicUsize::new(0),
            opened_at: Instant::now(),
            last_confirm: AtomicU64::new(0),
            latest_confirmed_send: AtomicU64::new(0),
            confirmed_since_refusal: AtomicBool::new(false),
            suspects,
        };
        Ok((Arc::new(link), requests))
    }

    /// Opens a channel in confirm mode.
    pub(crate) async fn open_channel(&self) -> Result<Channel, Fault> {
        let open = async {
            let channel = self.connection.create_channel().await?;
            channel.confirm_select(ConfirmSelectOptions::default()).await?;
            Ok::<_, lapin::Error>(channel)
        };
        let opened = timeout(self.settings.connect_timeout, open).await.map_err(|_elapsed| Fault::TIMEOUT)?;
        opened.map_err(Fault::from_connection)
    }

    /// Checks whether a missing exchange exists again, or redeclares the topology if there is one.
    pub(crate) async fn recheck_exchange(&self) {
        let check =
            timeout(self.settings.connect_timeout, prepare_exchange(&self.connection, &self.settings));
        match check.await.unwrap_or(Err(Fault::TIMEOUT)) {
            Ok(exists) => self.set_exchange_missing(!exists),
            Err(fault) => self.end(fault),
        }
    }

    /// Selects a publishing channel, round-robin.
    pub(crate) fn next_channel(&self) -> &UnboundedSender<Request> {
        let index = self.next_channel.fetch_add(1, Ordering::Relaxed);
        &self.channels[index % self.channels.len()]
    }

    /// Fails if a known fault prevents publishing.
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

    /// The negotiated maximum frame size, in bytes.
    pub(crate) fn frame_max(&self) -> usize {
        usize::try_from(self.connection.configuration().frame_max()).unwrap_or(usize::MAX)
    }

    /// Marks the connection as ended. The first fault is kept.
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

    pub(crate) fn set_exchange_missing(&self, is_missing: bool) {
        self.exchange_missing
            .send_if_modified(|missing| std::mem::replace(missing, is_missing) != is_missing);
    }

    pub(crate) fn watch_exchange_missing(&self) -> watch::Receiver<bool> {
        self.exchange_missing.subscribe()
    }

    pub(crate) fn record_sent(&self) {
        self.in_flight.fetch_add(1, Ordering::Relaxed);
    }

    pub(crate) fn in_flight(&self) -> usize {
        self.in_flight.load(Ordering::Relaxed)
    }

    pub(crate) fn record_settled(&self, count: usize) {
        self.in_flight.fetch_sub(count, Ordering::Relaxed);
    }

    /// Records the confirmation of a publish that was sent at `sent_at`.
    pub(crate) fn record_confirm(&self, sent_at: Instant) {
        self.last_confirm.store(self.since_opened(Instant::now()), Ordering::Relaxed);
        self.latest_confirmed_send.fetch_max(self.since_opened(sent_at), Ordering::Relaxed);
        self.confirmed_since_refusal.store(true, Ordering::Relaxed);
    }

    /// Encodes a time as the milliseconds since the connection was opened, plus one, so that 0 can mean "never".
    fn since_opened(&self, time: Instant) -> u64 {
        let since = time.saturating_duration_since(self.opened_at);
        u64::try_from(since.as_millis()).unwrap_or(u64::MAX).saturating_add(1)
    }

    pub(crate) fn has_confirmed(&self) -> bool {
        self.last_confirm.load(Ordering::Relaxed) > 0
    }

    /// Whether the broker has confirmed anything within the last half of a publish timeout.
    pub(crate) fn is_responsive(&self) -> bool {
        let Some(last) = self.last_confirm.load(Ordering::Relaxed).checked_sub(1) else { return false };
        let silence = self.opened_at.elapsed().saturating_sub(Duration::from_millis(last));
        silence < self.settings.publish_timeout / 2
    }

    /// Whether the broker has confirmed a publish that was sent well after `sent_at`. If not, the earlier one may still be
    /// in transit on a slow network.
    pub(crate) fn has_confirmed_later_publish(&self, sent_at: Instant) -> bool {
        // Channels share the socket, so small differences in order are not significant.
        let later = sent_at + self.settings.publish_timeout / 8;
        self.latest_confirmed_send.load(Ordering::Relaxed) > self.since_opened(later)
    }

    /// Returns whether any publish was confirmed since the last access refusal, and resets the flag.
    pub(crate) fn take_confirmed_since_refusal(&self) -> bool {
        self.confirmed_since_refusal.swap(false, Ordering::Relaxed)
    }

    /// Closes the connection gracefully if the broker is reading from it, and shuts the socket down.
    pub(crate) async fn close(&self) {
        if self.is_connected() && !self.is_blocked() {
            // The socket is shut down even after an error or a timeout.
            let _ = timeout(CLOSE_TIMEOUT, self.connection.close(200, "OK".into())).await;
        }
        self.socket.shutdown();
    }
}
