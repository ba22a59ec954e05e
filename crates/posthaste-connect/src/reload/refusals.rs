//! Treats refused credentials as an outage while their file may be about to change.

use std::error::Error;
use std::fmt;
use std::time::Duration;

use posthaste::{FailureClass, FailureScope, PublishError};
use tokio::time::Instant;

/// How long a file may lag behind the server. Kubernetes takes a minute or two to update a mounted secret.
const MAX_LAG: Duration = Duration::from_mins(5);

/// The [source](PublishError::with_source) of a failed attempt whose credentials were refused, as with HTTP 401.
///
/// If they have worked before and now nothing is accepted, a [`ReloadingPublisher`](crate::ReloadingPublisher) reports such
/// failures as an outage for five minutes, so that they count no attempts while a file is yet to be updated.
#[derive(Debug, Clone, Copy, Default)]
#[non_exhaustive]
pub struct Unauthorized;

impl fmt::Display for Unauthorized {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("the credentials were refused")
    }
}

impl Error for Unauthorized {}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum Refusals {
    /// Nothing has been accepted and no file has changed, so a refusal suggests a wrong configuration.
    #[default]
    Unproven,
    None,
    Since(Instant),
    /// The same credentials were accepted after the refusal at this time, so that was about its message.
    Disproved(Instant),
}

/// The state when a publish began.
#[derive(Debug, Clone, Copy)]
pub(super) struct Ticket(Refusals);

impl Refusals {
    pub(super) fn ticket(self) -> Ticket {
        Ticket(self)
    }

    pub(super) fn expect_rotation(&mut self) {
        if *self == Self::Unproven {
            *self = Self::None;
        }
    }

    /// New credentials were accepted.
    pub(super) fn rotated(&mut self) {
        *self = Self::None;
    }

    pub(super) fn accepted(&mut self, ticket: Ticket) {
        match *self {
            Self::Since(since) if ticket.0 == *self => *self = Self::Disproved(since),
            _ => self.expect_rotation(),
        }
    }

    pub(super) fn failed(&mut self, error: &mut PublishError, now: Instant) {
        let is_unauthorized = error.source().is_some_and(<dyn Error>::is::<Unauthorized>);
        if !is_unauthorized || error.class() != FailureClass::Failed {
            return;
        }
        match *self {
            Self::None => *self = Self::Since(now),
            Self::Disproved(since) if now >= since + MAX_LAG => *self = Self::Since(now),
            Self::Since(since) if now < since + MAX_LAG => {}
            _ => return,
        }
        // With an unknown scope, late confirmations of earlier requests would put the blame on this message.
        let outage = PublishError::unavailable(error.reason().to_owned())
            .with_scope(FailureScope::Target)
            .with_source(Unauthorized);
        *error = error.retry_after().into_iter().fold(outage, PublishError::with_retry_after);
    }
}
