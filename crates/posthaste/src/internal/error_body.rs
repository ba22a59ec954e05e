//! The advice for an error that is only an HTTP status.

const ADVICE: &str =
    "to see the receiver's response as well as its status, set keep_error_body = true for the destination";

/// The advice, if one of these texts ends with such an error.
pub fn advice(texts: impl IntoIterator<Item = impl AsRef<str>>) -> Option<&'static str> {
    texts.into_iter().any(|text| is_only_status(text.as_ref())).then_some(ADVICE)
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
        assert!(advice(["refused", "HTTP 500"]).is_some());
        assert!(advice(["main unavailable since 12:00 UTC: HTTP 502 Bad Gateway"]).is_some());
        assert!(
            advice(["HTTP 500: upstream: HTTP 503", "the proxy answered HTTP 502", "HTTP is off"]).is_none()
        );
    }
}
