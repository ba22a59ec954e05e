//! The unconfirmed publishes of one channel.
//!
//! lapin attaches a returned message to whichever confirmation it completes next. If the broker confirms several at once
//! or out of order, that confirmation belongs to another message, and the unroutable one would count as published.
//! Returned messages are therefore matched here, by message id, outbox and routing key. `returns.rs` decides when that is certain.
//!
//! This requires seeing confirmations in the order in which lapin completes them. lapin's single thread completes a
//! confirmation and calls its waker before it continues with the next. Once all wakeups are handled (`wakers.rs`), every
//! confirmation seen was therefore completed before any unseen one.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use lapin::message::BasicReturnMessage;
use lapin::options::BasicPublishOptions;
use lapin::types::{AMQPValue, ShortString};
use lapin::{BasicProperties, Channel, Confirmation, PublisherConfirm};
use posthaste::MessageId;
use posthaste_connect::metadata;
use tokio::sync::oneshot;
use tokio::time::Instant;

use crate::content::Content;
use crate::refusals::Refusal;
use crate::returns::{ReturnState, Returns};
use crate::settings::Settings;
use crate::wakers::WakerSet;

/// A request to publish one record.
#[derive(Debug)]
pub(crate) struct Request {
    pub(crate) content: Content,
    pub(crate) deadline: Instant,
    pub(crate) reply: oneshot::Sender<Result<(), Refusal>>,
}

/// The outcome of a publish.
#[derive(Debug, Clone)]
pub(crate) enum Outcome {
    Acked,
    Nacked,
    /// The broker returned it as unroutable.
    Returned,
    Lost(lapin::Error),
}

/// A publish in flight.
pub(crate) struct Publish {
    pub(crate) id: MessageId,
    pub(crate) sent_at: Instant,
    pub(crate) deadline: Instant,
    /// `None` once the caller has a result.
    pub(crate) reply: Option<oneshot::Sender<Result<(), Refusal>>>,
    message_id: ShortString,
    outbox: Option<AMQPValue>,
    routing_key: ShortString,
    stage: Stage,
    state: ReturnState,
    waker: Waker,
}

enum Stage {
    Sending(BoxFuture<'static, lapin::Result<PublisherConfirm>>),
    Waiting(PublisherConfirm),
    Done(Outcome),
}

impl Publish {
    /// Sends the result to the caller, unless it already has one.
    pub(crate) fn complete(&mut self, result: Result<(), Refusal>) {
        if let Some(reply) = self.reply.take() {
            // The caller may have stopped waiting.
            let _ = reply.send(result);
        }
    }

    /// The outcome of a settled publish.
    pub(crate) fn outcome(&self) -> Outcome {
        match &self.stage {
            Stage::Done(Outcome::Acked) if self.state.returned => Outcome::Returned,
            Stage::Done(outcome) => outcome.clone(),
            Stage::Sending(_) | Stage::Waiting(_) => Outcome::Lost(lapin::ErrorKind::FutureCompleted.into()),
        }
    }

    /// Returns whether this poll settled the publish. An attached returned message, which may belong to another publish,
    /// is added to `messages`.
    fn poll_confirm(&mut self, messages: &mut Vec<BasicReturnMessage>) -> bool {
        let cx = &mut Context::from_waker(&self.waker);
        if let Stage::Sending(sending) = &mut self.stage {
            match sending.as_mut().poll(cx) {
                Poll::Pending => return false,
                Poll::Ready(Ok(confirm)) => self.stage = Stage::Waiting(confirm),
                Poll::Ready(Err(error)) => {
                    self.stage = Stage::Done(Outcome::Lost(error));
                    return true;
                }
            }
        }

        let Stage::Waiting(confirm) = &mut self.stage else { return false };
        let Poll::Ready(result) = Pin::new(confirm).poll(cx) else { return false };
        let (outcome, message) = match result {
            Ok(Confirmation::Ack(message)) => (Outcome::Acked, message),
            Ok(Confirmation::Nack(message)) => (Outcome::Nacked, message),
            // The channel is not in confirm mode. This must not count as an ack.
            Ok(Confirmation::NotRequested) => (Outcome::Lost(lapin::ErrorKind::FutureCompleted.into()), None),
            Err(error) => (Outcome::Lost(error), None),
        };
        self.stage = Stage::Done(outcome);
        self.state.carried_return = message.is_some();
        messages.extend(message);
        true
    }

    fn error(&self) -> Option<&lapin::Error> {
        match &self.stage {
            Stage::Done(Outcome::Lost(error)) => Some(error),
            _ => None,
        }
    }

    fn is_settled(&self) -> bool {
        matches!(self.stage, Stage::Done(_))
    }

    fn matches(&self, message: &BasicReturnMessage) -> bool {
        message.delivery.routing_key == self.routing_key
            && message.delivery.properties.message_id().as_ref() == Some(&self.message_id)
            && outbox_of(&message.delivery.properties) == self.outbox.as_ref()
    }
}

/// The header that names a message's outbox. Messages of different outboxes can have the same id.
fn outbox_of(properties: &BasicProperties) -> Option<&AMQPValue> {
    properties.headers().as_ref()?.inner().get(metadata::OUTBOX)
}

/// The publishes in flight on one channel, in sending order.
#[derive(Default)]
pub(crate) struct InFlight {
    publishes: Vec<Publish>,
    returns: Returns,
    wakers: WakerSet,
}

impl InFlight {
    /// Adds a publish, which the next poll sends.
    pub(crate) fn send(&mut self, channel: Arc<Channel>, settings: &Settings, request: Request) {
        let Content { id, message_id, routing_key, properties, payload, .. } = request.content;
        let mandatory = settings.is_mandatory(properties.kind().as_ref().map_or("", ShortString::as_str));
        let options = BasicPublishOptions { mandatory, ..BasicPublishOptions::default() };
        let exchange = settings.exchange.clone();
        let key = routing_key.clone();
        let outbox = outbox_of(&properties).cloned();
        let sending =
            async move { channel.basic_publish(exchange, key, options, &payload, properties).await }.boxed();

        let state = self.returns.publish();
        let waker = self.wakers.waker(state.number);
        self.wakers.mark_woken(state.number);
        self.publishes.push(Publish {
            id,
            sent_at: Instant::now(),
            deadline: request.deadline,
            reply: Some(request.reply),
            message_id,
            outbox,
            routing_key,
            stage: Stage::Sending(sending),
            state,
            waker,
        });
    }

    /// Removes the publishes whose outcome is final, in sending order.
    pub(crate) fn poll_settled(&mut self, cx: &mut Context<'_>) -> Poll<Vec<Publish>> {
        let mut progressed = false;
        let mut messages = Vec::new();
        self.wakers.register(cx);
        while let Some(woken) = self.wakers.take_woken() {
            for number in woken {
                // A publish that is not found is settled already.
                if let Ok(index) =
                    self.publishes.binary_search_by_key(&number, |publish| publish.state.number)
                {
                    progressed |= self.publishes[index].poll_confirm(&mut messages);
                }
            }
        }
        if !progressed {
            return Poll::Pending;
        }

        for message in messages {
            self.match_return(&message);
        }

        let has_unconfirmed_return =
            self.publishes.iter().any(|publish| publish.state.returned && !publish.is_settled());
        let lost = self.publishes.iter().find_map(Publish::error).cloned();
        let returns = &self.returns;
        let is_final = |publish: &mut Publish| {
            if !publish.is_settled() {
                return false;
            }
            if returns.is_certain(&publish.state, has_unconfirmed_return || lost.is_some()) {
                return true;
            }

            // The channel is lost, so no later confirmation can resolve the uncertainty.
            if let Some(error) = &lost {
                publish.stage = Stage::Done(Outcome::Lost(error.clone()));
            }
            lost.is_some()
        };
        let settled: Vec<_> = self.publishes.extract_if(.., is_final).collect();
        if settled.is_empty() { Poll::Pending } else { Poll::Ready(settled) }
    }

    fn match_return(&mut self, message: &BasicReturnMessage) {
        // The same message may be in flight twice. Returns arrive in sending order.
        let returned =
            self.publishes.iter_mut().find(|publish| !publish.state.returned && publish.matches(message));
        if let Some(publish) = returned {
            self.returns.set_returned(&mut publish.state);
        } else {
            tracing::debug!("the broker returned a message that is no longer in flight");
        }
    }

    /// The publishes whose callers have no result yet.
    pub(crate) fn awaited(&mut self) -> impl Iterator<Item = &mut Publish> {
        self.publishes.iter_mut().filter(|publish| publish.reply.is_some())
    }

    pub(crate) fn len(&self) -> usize {
        self.publishes.len()
    }

    pub(crate) fn take_all(&mut self) -> Vec<Publish> {
        std::mem::take(&mut self.publishes)
    }
}
