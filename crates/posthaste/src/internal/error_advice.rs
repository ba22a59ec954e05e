//! Classifies stored errors, and names the settings of a destination that can explain or prevent them.
//!
//! A relay stores an error only as text, so this is the one place that reads such text. Pass it the error alone. A
//! sentence that quotes the error also has names from users, which can say anything.

use std::collections::BTreeSet;

const ONLY_STATUS: &str =
    "to see the receiver's response as well as its status, set keep_error_body = true for the destination";

const THROTTLED: &str = "the destination asks for fewer requests, and the relays continue by themselves; to \
    stay within its quota, set its rate_limit, which applies to each relay";

const TIMED_OUT: &str = "if the destination is only slow, raise its publish_timeout; if it is overloaded, lower its \
    max_in_flight";

/// The advice for a message that RabbitMQ has returned.
pub const UNROUTABLE: &str = "bind a queue to each routing key, or give the exchange an alternate exchange; if an \
    event type needs no subscriber, list it in the destination's allow_unroutable, or set mandatory = false for all \
    types (both lose a message while no binding matches)";

/// A kind of error for which there is advice.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ErrorCause {
    /// The destination has asked the relay to wait.
    Throttling,
    /// A request was sent, and was not answered in time.
    Timeout,
    /// The error has a webhook's status, but not its response.
    OnlyStatus,
    /// RabbitMQ has returned the message.
    Unroutable,
}

impl ErrorCause {
    /// Classifies the last error of a message, or the reason of an outage.
    pub fn of(error: &str) -> Option<Self> {
        // What follows a webhook's status is the receiver's own text.
        let (own, status) = error.split_once("HTTP ").map_or((error, None), |(own, rest)| (own, Some(rest)));

        if status.is_some_and(|status| status.starts_with("429")) || own.contains(": throttled (") {
            Some(Self::Throttling)
        } else if is_timeout(own) {
            Some(Self::Timeout)
        } else if let Some(status) = status {
            is_only_status(own, status).then_some(Self::OnlyStatus)
        } else {
            (own.starts_with("unroutable") || own.contains(": unroutable")).then_some(Self::Unroutable)
        }
    }

    pub fn advice(self) -> &'static str {
        match self {
            Self::Throttling => THROTTLED,
            Self::Timeout => TIMED_OUT,
            Self::OnlyStatus => ONLY_STATUS,
            Self::Unroutable => UNROUTABLE,
        }
    }
}

/// The advice for these causes, each once.
pub fn advice(causes: impl IntoIterator<Item = Option<ErrorCause>>) -> BTreeSet<&'static str> {
    causes.into_iter().flatten().map(ErrorCause::advice).collect()
}

/// The advice for these stored errors, each once.
pub fn advice_for_errors(errors: impl IntoIterator<Item = impl AsRef<str>>) -> BTreeSet<&'static str> {
    advice(errors.into_iter().map(|error| ErrorCause::of(error.as_ref())))
}

fn is_timeout(error: &str) -> bool {
    let Some((_, awaited)) = error.split_once("timed out") else {
        return error.ends_with("not confirmed in time");
    };
    let is_unsent = error.contains("cannot connect")
        || ["connecting", "token", "credentials"].iter().any(|it| awaited.contains(it));
    !is_unsent
}

/// A webhook's error begins with the status, and a colon precedes the response.
fn is_only_status(before: &str, status: &str) -> bool {
    (before.is_empty() || before.ends_with(": ")) && status.starts_with(['4', '5']) && !status.contains(": ")
}

#[cfg(test)]
mod tests {
    use super::ErrorCause::{OnlyStatus, Throttling, Timeout, Unroutable};
    use super::*;

    #[test]
    fn an_error_is_classified_without_the_response_of_the_receiver() {
        for (error, expected) in [
            ("HTTP 429 Too Many Requests: slow down", Some(Throttling)),
            ("SQS queue orders: throttled (RequestThrottled)", Some(Throttling)),
            ("handler timed out", Some(Timeout)),
            ("timed out waiting for the webhook endpoint", Some(Timeout)),
            ("timed out connecting to the webhook endpoint", None),
            ("HTTP 502 Bad Gateway", Some(OnlyStatus)),
            ("unroutable", Some(Unroutable)),
            ("HTTP 500 Internal Server Error: the query timed out after HTTP 429", None),
            ("HTTP 500: upstream: HTTP 503", None),
            ("HTTP 500: unroutable", None),
            ("the proxy answered HTTP 502", None),
            ("HTTP is off", None),
            ("the parcel is unroutable", None),
        ] {
            assert_eq!(ErrorCause::of(error), expected, "{error}");
        }
    }

    #[test]
    fn each_cause_gets_its_advice_once() {
        let errors = ["unroutable", "refused", "unroutable", "HTTP 500"];
        assert_eq!(advice_for_errors(errors), [UNROUTABLE, ONLY_STATUS].into());
    }
}
