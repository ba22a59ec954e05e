//! The error of a publish, and its classification.

use std::borrow::Cow;
use std::fmt;
use std::time::Duration;

use super::wrapped;
use crate::error::BoxError;

/// Why a record was not published. The class decides how the relay retries.
///
/// **Audience:** publisher authors, and applications that write a handler or classify failures.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum FailureClass {
    /// The destination is down. It is paused with backoff; no attempt is counted.
    Unavailable,
    /// The destination is overloaded or rate-limited. Otherwise like `Unavailable`.
    Throttled {
        /// How long to pause, or `None` for the relay's own backoff.
        retry_after: Option<Duration>,
    },
    /// This record failed; it is retried with backoff until it reaches the attempt limit.
    Failed,
    /// This record can never be published; it is dead-lettered immediately.
    Rejected,
}

/// The extent of a failure, where its class does not imply it. See [`PublishError::with_scope`].
///
/// **Audience:** publisher authors, and applications that write a handler or classify failures.
///
/// Without a scope, `Unavailable` and `Throttled` pause the whole destination, and `Failed` counts an attempt. A scope
/// has no effect on `Rejected`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum FailureScope {
    /// The record's [target](crate::Publisher::target) currently accepts nothing, for example because its queue is full or it
    /// has a rate limit. Its records wait while the relay probes it with one at a time. Other targets continue.
    ///
    /// With [`PublishError::failed`], attempts count once the grace period is over.
    Target,
    /// Either the record or its target is at fault, as with HTTP 500 or a timeout. If the target accepts other records,
    /// only this record's key waits. If it accepts none, that is an outage of the target.
    ///
    /// | Class | Counts an attempt |
    /// |---|---|
    /// | `Failed` | if other records are accepted, or the [grace period](crate::RelayBuilder::grace_period) is over |
    /// | `Unavailable` | if other records are accepted and the grace period is zero |
    /// | `Throttled` | never |
    Unknown,
}

/// What else a publisher knows about a failure that has a [scope](FailureScope). See [`PublishError::with_hint`].
///
/// **Audience:** publisher authors. The relay keeps the clocks and the evidence, so a publisher need not remember anything.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum FailureHint {
    /// The destination denied the request or does not know its address, as with HTTP 403 or 404. What other targets accept
    /// is no evidence against the record. If its own target accepts other records, even `Unavailable` counts an attempt.
    Denied,
    /// The credentials were refused, and new ones may be about to arrive. The error is an outage for at most this long, or
    /// until the target accepts another record. It is then treated as [`PublishError::failed`] with an unknown scope.
    Rotating(Duration),
    /// No attempt counts until the target has failed like this for this long, even if it accepts other records. After that,
    /// every attempt counts. It does not apply if the relay's grace period is zero.
    GracePeriod(Duration),
    /// The error is also the destination's answer to an exceeded quota, which lets some records through. No attempt counts
    /// until the record has failed like this for this long, while no retry of any record has succeeded. The error is then
    /// judged by its class and scope. It does not apply if the relay's grace period is zero.
    Quota(Duration),
}

/// A failed publish.
///
/// **Audience:** publisher authors, and applications that write a handler or classify failures.
///
/// Its reason is logged, stored with the message and shown to operators, so it must not contain a payload or a secret.
/// The [source](Self::with_source) is passed only to callbacks and observers.
///
/// ```
/// use posthaste::PublishError;
///
/// let error = PublishError::failed("unroutable");
/// assert_eq!(error.reason(), "unroutable");
/// ```
#[derive(Debug)]
pub struct PublishError {
    class: FailureClass,
    reason: Cow<'static, str>,
    source: Option<BoxError>,
    exemption: Option<Exemption>,
    scope: Option<FailureScope>,
    retry_after: Option<Duration>,
    is_timeout: bool,
    /// Boxed, because every publish returns a `Result` of this size.
    details: Option<Box<Details>>,
}

#[derive(Debug, Default)]
struct Details {
    hint: Option<FailureHint>,
    key_target: Option<String>,
}

/// Why a failure costs no attempt, and the delay before the next try.
#[derive(Debug, Clone, Copy)]
enum Exemption {
    Backpressure(Duration),
    GracePeriod(Duration),
}

impl PublishError {
    /// Creates an error. The reason must not contain a payload or a secret.
    pub fn new(class: FailureClass, reason: impl Into<Cow<'static, str>>) -> Self {
        Self {
            class,
            reason: reason.into(),
            source: None,
            exemption: None,
            scope: None,
            retry_after: None,
            is_timeout: false,
            details: None,
        }
    }

    /// The destination is down.
    pub fn unavailable(reason: impl Into<Cow<'static, str>>) -> Self {
        Self::new(FailureClass::Unavailable, reason)
    }

    /// The destination is overloaded or rate-limited.
    pub fn throttled(retry_after: Option<Duration>, reason: impl Into<Cow<'static, str>>) -> Self {
        Self::new(FailureClass::Throttled { retry_after }, reason)
    }

    /// This record failed, and may succeed later.
    pub fn failed(reason: impl Into<Cow<'static, str>>) -> Self {
        Self::new(FailureClass::Failed, reason)
    }

    /// This record can never be published.
    pub fn rejected(reason: impl Into<Cow<'static, str>>) -> Self {
        Self::new(FailureClass::Rejected, reason)
    }

    /// The destination cannot take this record now but may take others, for example because one queue is full.
    ///
    /// The record is retried after `retry_after` and no attempt is counted. Only its key waits. The class is
    /// [`FailureClass::Failed`].
    pub fn backpressure(retry_after: Duration, reason: impl Into<Cow<'static, str>>) -> Self {
        Self { exemption: Some(Exemption::Backpressure(retry_after)), ..Self::failed(reason) }
    }

    /// This record failed for a reason that is expected to pass, for example because a binding does not exist yet.
    ///
    /// The relay treats it as [`backpressure`](Self::backpressure), unless its own
    /// [grace period](crate::RelayBuilder::grace_period) is zero. The publisher decides when this period ends.
    pub fn within_grace_period(retry_after: Duration, reason: impl Into<Cow<'static, str>>) -> Self {
        Self { exemption: Some(Exemption::GracePeriod(retry_after)), ..Self::failed(reason) }
    }

    /// The delay before the next try, if this failure is retried without counting an attempt. `grace_period` is that
    /// of the destination.
    pub fn uncounted_retry(&self, grace_period: Duration) -> Option<Duration> {
        if self.class != FailureClass::Failed {
            return None;
        }

        match self.exemption? {
            Exemption::Backpressure(delay) => Some(delay),
            Exemption::GracePeriod(delay) => (!grace_period.is_zero()).then_some(delay),
        }
    }

    /// Adds the original error for callbacks and observers. It is neither logged nor stored.
    #[must_use]
    pub fn with_source(mut self, source: impl Into<BoxError>) -> Self {
        self.source = Some(source.into());
        self
    }

    /// Sets the extent of the failure.
    ///
    /// ```
    /// use posthaste::{FailureScope, PublishError};
    ///
    /// let error = PublishError::unavailable("the partition has no leader").with_scope(FailureScope::Target);
    /// ```
    #[must_use]
    pub fn with_scope(mut self, scope: FailureScope) -> Self {
        self.scope = Some(scope);
        self
    }

    /// Sets the minimum delay before the record is tried again, as the destination asked. The relay waits at most 24 hours.
    #[must_use]
    pub fn with_retry_after(mut self, delay: Duration) -> Self {
        self.retry_after = Some(delay);
        self
    }

    /// Adds what else is known about the failure. It has no effect without a scope.
    #[must_use]
    pub fn with_hint(mut self, hint: FailureHint) -> Self {
        self.details.get_or_insert_default().hint = Some(hint);
        self
    }

    /// Names the part of the record's [target](crate::Publisher::target) that only its key uses, such as a URL with the key
    /// in it. The scope then refers to that part, so other keys do not wait. The name must not contain a secret.
    #[must_use]
    pub fn with_key_target(mut self, name: impl Into<String>) -> Self {
        self.details.get_or_insert_default().key_target = Some(name.into());
        self
    }

    /// Marks the failure as a timeout. Traces report that; the relay's handling of the failure is unchanged.
    #[must_use]
    pub fn with_timeout(mut self) -> Self {
        self.is_timeout = true;
        self
    }

    /// Whether the publisher [marked](Self::with_timeout) the failure as a timeout.
    pub fn is_timeout(&self) -> bool {
        self.is_timeout
    }

    /// The hint, if the publisher gave one.
    pub fn hint(&self) -> Option<FailureHint> {
        self.details.as_ref()?.hint
    }

    /// The name from [`with_key_target`](Self::with_key_target).
    pub fn key_target(&self) -> Option<&str> {
        self.details.as_ref()?.key_target.as_deref()
    }

    /// Appends text to the reason.
    #[doc(hidden)]
    #[must_use]
    pub fn with_detail(mut self, detail: &str) -> Self {
        self.reason = format!("{}: {detail}", self.reason).into();
        self
    }

    /// The extent of the failure, if the publisher set one.
    pub fn scope(&self) -> Option<FailureScope> {
        self.scope
    }

    /// The delay that the destination asked for, if any.
    pub fn retry_after(&self) -> Option<Duration> {
        match self.class {
            FailureClass::Throttled { retry_after } => retry_after.max(self.retry_after),
            _ => self.retry_after,
        }
    }

    /// The failure class.
    pub fn class(&self) -> FailureClass {
        self.class
    }

    /// The reason that is stored with the message.
    pub fn reason(&self) -> &str {
        &self.reason
    }

    /// Lets the relay decide whether the record or an outage has caused a plain [failure](Self::failed).
    pub(crate) fn or_outage(self) -> Self {
        let blames_record =
            self.class == FailureClass::Failed && self.scope.is_none() && self.exemption.is_none();
        if blames_record { self.with_scope(FailureScope::Unknown) } else { self }
    }

    /// Applies the user's classification. If it differs from the publisher's, the publisher's scope and details are dropped.
    pub(crate) fn set_class(&mut self, class: FailureClass) {
        if self.class != class {
            self.class = class;
            self.scope = None;
            self.details = None;
        }
    }
}

impl fmt::Display for PublishError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.reason)
    }
}

impl std::error::Error for PublishError {
    fn source(&self) -> Option<&(dyn std::error::Error + 'static)> {
        wrapped::report((self.class == FailureClass::Rejected).then_some(self.reason()));
        self.source.as_deref().map(|source| source as &(dyn std::error::Error + 'static))
    }
}

/// The default failure for a publish timeout.
pub(crate) fn timed_out() -> PublishError {
    PublishError::failed("handler timed out").with_timeout()
}
