//! The advice for errors that a setting of the destination can explain or prevent.

use std::collections::BTreeSet;

use super::branch::COPIER;

const ONLY_STATUS: &str =
    "to see the receiver's response as well as its status, set keep_error_body = true for the destination";

/// The advice for a destination that asks the relays to wait.
pub(crate) const THROTTLED: &str = "the destination asks for fewer requests, and the relays continue by themselves; to \
    stay within its quota, set its rate_limit, which applies to each relay";

pub(crate) const TIMED_OUT: &str = "if the destination is only slow, raise its publish_timeout; if it is overloaded, lower its \
    max_in_flight";

/// The advice for a message that RabbitMQ has returned.
pub const UNROUTABLE: &str = "bind a queue to each routing key, or give the exchange an alternate exchange; if an \
    event type needs no subscriber, list it in the destination's allow_unroutable, or set mandatory = false for all \
    types (both lose a message while no binding matches)";

/// The advice for the errors with which these texts end.
pub fn advice(texts: impl IntoIterator<Item = impl AsRef<str>>) -> BTreeSet<&'static str> {
    texts.into_iter().filter_map(|text| advice_for(text.as_ref())).collect()
}

/// The advice for the error with which a text ends.
pub fn advice_for(text: &str) -> Option<&'static str> {
    if is_throttling(text) {
        Some(THROTTLED)
    } else if is_timeout(text) {
        Some(TIMED_OUT)
    } else if is_only_status(text) {
        Some(ONLY_STATUS)
    } else {
        is_unroutable(text).then_some(UNROUTABLE)
    }
}

/// Splits a text at a webhook's status. What follows the status is the receiver's own text, and can say anything.
fn split_at_status(text: &str) -> (&str, &str) {
    text.split_once("HTTP ").unwrap_or((text, ""))
}

/// Whether a text says that a destination has asked the relay to wait.
pub fn is_throttling(text: &str) -> bool {
    let (own, status) = split_at_status(text);
    let is_throttled =
        status.starts_with("429") || own.contains("throttled since ") || own.contains(": throttled (");
    is_throttled && !own.starts_with(COPIER)
}

/// Whether a request was sent, and was not answered in time.
pub(crate) fn is_timeout(text: &str) -> bool {
    let (own, _) = split_at_status(text);
    let Some((_, awaited)) = own.split_once("timed out") else {
        return own.ends_with("not confirmed in time");
    };
    let is_unsent = own.contains("cannot connect")
        || ["connecting", "token", "credentials"].iter().any(|it| awaited.contains(it));
    !is_unsent && !own.starts_with(COPIER)
}

/// Whether a text quotes RabbitMQ's error. A webhook's response can be the same word.
pub(crate) fn is_unroutable(text: &str) -> bool {
    (text == "unroutable" || text.contains(": unroutable")) && !text.contains("HTTP ")
}

/// A webhook's error begins with the status, and a colon precedes the response.
fn is_only_status(text: &str) -> bool {
    let Some((before, status)) = text.split_once("HTTP ") else { return false };
    (before.is_empty() || before.ends_with(": ")) && status.starts_with(['4', '5']) && !status.contains(": ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_status_without_a_response_gets_the_advice() {
        assert_eq!(advice(["refused", "HTTP 500"]), [ONLY_STATUS].into());
        assert!(advice_for("main unavailable since 12:00 UTC: HTTP 502 Bad Gateway").is_some());
        assert!(
            advice(["HTTP 500: upstream: HTTP 503", "the proxy answered HTTP 502", "HTTP is off"]).is_empty()
        );
    }

    #[test]
    fn throttling_and_timeouts_name_their_settings() {
        for (text, expected) in [
            ("HTTP 429 Too Many Requests: slow down", Some(THROTTLED)),
            ("main throttled since 12:00 UTC: HTTP 503 Service Unavailable", Some(THROTTLED)),
            ("SQS queue orders: throttled (RequestThrottled)", Some(THROTTLED)),
            ("main target token.issued unavailable since 12:00 UTC: handler timed out", Some(TIMED_OUT)),
            ("timed out waiting for the webhook endpoint", Some(TIMED_OUT)),
            ("timed out connecting to the webhook endpoint", None),
            ("HTTP 500 Internal Server Error: the query timed out after HTTP 429", None),
            ("(fan-out) throttled since 12:00 UTC: a branch is missing", None),
        ] {
            assert_eq!(advice_for(text), expected, "{text}");
        }
    }

    #[test]
    fn each_kind_of_error_gets_its_advice_once() {
        let errors = ["unroutable", "Last error: unroutable", "HTTP 500"];
        assert_eq!(advice(errors), [UNROUTABLE, ONLY_STATUS].into());
        assert!(is_unroutable("Destination main unavailable since 12:00 UTC: unroutable."));
        assert!(advice(["HTTP 500: unroutable", "the parcel is unroutable"]).is_empty());
    }
}
