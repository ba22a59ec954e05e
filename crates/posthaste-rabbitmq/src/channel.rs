//! The task of one channel. It publishes requests, reports their outcomes, and reopens the channel if the broker closes it.
//!
//! Only this task publishes on its channel. lapin numbers a publish and queues its frames in two steps, so two tasks on
//! one channel could receive each other's confirmations.

use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use lapin::Channel;
use posthaste::{FailureClass, PublishError};
use tokio::sync::mpsc::UnboundedReceiver;
use tokio::time::{Instant, sleep_until};

use crate::failure::{Fault, classify_close, reply_code};
use crate::in_flight::{InFlight, Outcome, Publish, Request};
use crate::link::Link;
use crate::refusals::Refusal;

/// The channel is reopened once this many timed-out publishes are still unconfirmed.
const MAX_ABANDONED: usize = 1_000;

/// How an open channel ended.
enum End {
    /// The connection is still usable.
    Channel,
    /// The connection has ended too.
    Link,
}

/// An event that the task must handle.
enum Event {
    Settled(Vec<Publish>),
    Expired,
    QueueClosed,
}

struct ChannelTask {
    link: Arc<Link>,
    requests: UnboundedReceiver<Request>,
    in_flight: InFlight,
    /// Whether the task has yielded since requests arrived.
    has_yielded: bool,
}

/// Runs until the connection ends, and then fails every remaining request.
pub(crate) async fn run(link: Arc<Link>, requests: UnboundedReceiver<Request>) {
    let mut task =
        ChannelTask { link: link.clone(), requests, in_flight: InFlight::default(), has_yielded: false };
    let fault = tokio::select! {
        biased;
        fault = link.ended() => fault,
        () = task.work() => link.ended().await,
    };

    let lost = task.in_flight.take_all();
    if fault.caused_by_message {
        link.suspects.add_all(lost.iter().map(|publish| publish.id));
    }
    fail_all(lost, &fault);

    task.requests.close();
    while let Ok(request) = task.requests.try_recv() {
        refuse(request, &fault);
    }
}

fn refuse(request: Request, fault: &Fault) {
    // The caller may have stopped waiting.
    let _ = request.reply.send(Err(fault.unavailable().into()));
}

impl ChannelTask {
    async fn work(&mut self) {
        loop {
            self.wait_for_exchange().await;
            let channel = match self.link.open_channel().await {
                Ok(channel) => Arc::new(channel),
                Err(fault) => return self.link.end(fault),
            };
            match self.serve(&channel).await {
                End::Channel => tracing::debug!("reopening a channel"),
                End::Link => return,
            }
        }
    }

    /// Refuses requests while the exchange is missing, because publishing to it would close the channel.
    async fn wait_for_exchange(&mut self) {
        let mut exchange = self.link.watch_exchange_missing();
        let mut exists = pin!(exchange.wait_for(|missing| !missing));
        loop {
            tokio::select! {
                biased;
                _ = &mut exists => return,
                Some(request) = self.requests.recv() => refuse(request, &Fault::EXCHANGE_MISSING),
            }
        }
    }

    async fn serve(&mut self, channel: &Arc<Channel>) -> End {
        let idle_timeout = Duration::from_hours(1);
        let mut expiry = pin!(sleep_until(Instant::now() + idle_timeout));
        loop {
            let event = poll_fn(|cx| {
                if let Poll::Ready(event) = self.poll(cx, channel) {
                    return Poll::Ready(event);
                }
                // Deadlines are in sending order, so only the first one matters.
                let next = self.in_flight.awaited().next().map(|publish| publish.deadline);
                if let Some(next) = next
                    && expiry.deadline() != next
                {
                    expiry.as_mut().reset(next);
                }
                expiry.as_mut().poll(cx).map(|()| {
                    expiry.as_mut().reset(Instant::now() + idle_timeout);
                    Event::Expired
                })
            });

            let end = match event.await {
                Event::Settled(settled) => self.settle(settled),
                Event::Expired => self.expire(),
                Event::QueueClosed => Some(End::Link),
            };
            if let Some(end) = end {
                return end;
            }
        }
    }

    fn poll(&mut self, cx: &mut Context<'_>, channel: &Arc<Channel>) -> Poll<Event> {
        // The first request wakes this task before other callers have queued theirs. Yielding once batches them: they are
        // sent in one write, and confirmed together.
        if !self.has_yielded && !self.requests.is_empty() {
            self.has_yielded = true;
            cx.waker().wake_by_ref();
            return Poll::Pending;
        }
        self.has_yielded = false;

        while let Poll::Ready(request) = self.requests.poll_recv(cx) {
            let Some(request) = request else { return Poll::Ready(Event::QueueClosed) };
            if request.reply.is_closed() {
                continue;
            }
            self.link.record_sent();
            self.in_flight.send(channel.clone(), &self.link.settings, request);
        }
        self.in_flight.poll_settled(cx).map(Event::Settled)
    }

    fn settle(&mut self, settled: Vec<Publish>) -> Option<End> {
        let mut lost = Vec::new();
        let mut cause = None;
        for mut publish in settled {
            let result = match publish.outcome() {
                Outcome::Acked => Ok(()),
                Outcome::Nacked => Err(Refusal::Nacked),
                Outcome::Returned => Err(Refusal::Unroutable),
                Outcome::Lost(error) => {
                    // Only one of the errors has the reply code. The others just report a closed channel.
                    if cause.is_none() || reply_code(&error).is_some() {
                        cause = Some(error);
                    }
                    lost.push(publish);
                    continue;
                }
            };

            self.link.record_settled(1);
            self.link.record_confirm(publish.sent_at);
            self.link.suspects.remove(publish.id);
            publish.complete(result);
        }

        let cause = cause?;
        lost.extend(self.in_flight.take_all());
        let count = lost.len();
        let is_only_publish = count == 1 && self.link.in_flight() == 1;
        let end = self.handle_close(lost, is_only_publish, cause);
        // Publishes that were lost with the connection stay counted. Otherwise a publish on the channel that closes
        // last would appear to have been the only one.
        if matches!(end, End::Channel) {
            self.link.record_settled(count);
        }
        Some(end)
    }

    /// Fails the publishes that were in flight when the channel closed. `is_only_publish` is true if there was exactly
    /// one on the whole connection.
    fn handle_close(&self, mut lost: Vec<Publish>, is_only_publish: bool, cause: lapin::Error) -> End {
        let close_code = reply_code(&cause);
        let connected = self.link.is_connected();

        // For a publish, 404 can only mean a missing exchange.
        if close_code == Some(404) {
            self.link.set_exchange_missing(true);
            fail_all(lost, &Fault::EXCHANGE_MISSING.with_source(cause));
            return End::Channel;
        }

        let is_channel_error = matches!(close_code, Some(311 | 313 | 403 | 405 | 406)) && connected;
        if is_channel_error {
            match (close_code, lost.as_mut_slice()) {
                (Some(403), _) if !self.link.take_confirmed_since_refusal() => {
                    fail_all(lost, &Fault::ACCESS_REFUSED.with_source(cause));
                }
                (Some(code), [culprit]) => self.fail_culprit(culprit, code, cause),
                _ => self.fail_suspects(lost, &Fault::CHANNEL_CLOSED.with_source(cause)),
            }
            return End::Channel;
        }

        if close_code.is_none() && connected {
            fail_all(lost, &Fault::CHANNEL_CLOSED.with_source(cause));
            return End::Channel;
        }

        let fault = Fault::from_connection(cause.clone());
        match (close_code, lost.as_mut_slice()) {
            (Some(code), [culprit]) if is_only_publish && fault.caused_by_message => {
                self.fail_culprit(culprit, code, cause);
            }
            _ if fault.caused_by_message => self.fail_suspects(lost, &fault),
            _ => fail_all(lost, &fault),
        }
        self.link.end(fault);
        End::Link
    }

    fn fail_culprit(&self, culprit: &mut Publish, code: u16, cause: lapin::Error) {
        self.link.suspects.remove(culprit.id);
        let (class, reason) = classify_close(code, &cause);
        if class == FailureClass::Failed {
            // Its retry could close the channel again, and fail other publishes.
            self.link.suspects.add_all([culprit.id]);
        }
        culprit.complete(Err(PublishError::new(class, reason).with_source(cause).into()));
    }

    fn fail_suspects(&self, lost: Vec<Publish>, fault: &Fault) {
        self.link.suspects.add_all(lost.iter().map(|publish| publish.id));
        fail_all(lost, fault);
    }

    /// Fails the publishes whose deadline has passed.
    fn expire(&mut self) -> Option<End> {
        let now = Instant::now();
        let min_wait = self.link.settings.publish_timeout / 2;
        let blocked = self.link.is_blocked();
        let is_responsive = self.link.is_responsive();

        for publish in self.in_flight.awaited().filter(|publish| publish.deadline <= now) {
            // A publish that spent most of its timeout waiting for a connection gave the broker little time.
            let waited_long_enough = now.duration_since(publish.sent_at) >= min_wait;
            if !blocked && !is_responsive && waited_long_enough {
                self.link.end(Fault::TIMEOUT);
                return Some(End::Link);
            }

            let refusal: Refusal = if blocked {
                Fault::BLOCKED.unavailable().into()
            } else if waited_long_enough && self.link.has_confirmed_later_publish(publish.sent_at) {
                // The broker confirms later publishes, so the problem is this one's queue.
                Refusal::NotConfirmed
            } else {
                Fault::TIMEOUT.unavailable().into()
            };
            publish.complete(Err(refusal));
        }

        let abandoned = self.in_flight.len() - self.in_flight.awaited().count();
        if blocked || abandoned < MAX_ABANDONED {
            return None;
        }

        self.link.record_settled(self.in_flight.len());
        fail_all(self.in_flight.take_all(), &Fault::CHANNEL_CLOSED);
        Some(End::Channel)
    }
}

fn fail_all(lost: Vec<Publish>, fault: &Fault) {
    for mut publish in lost {
        publish.complete(Err(fault.unavailable().into()));
    }
}
