//! Query strings, which hold the whole state of a page so that every view can be linked.

use std::fmt::Display;
use std::str::FromStr;
use std::time::SystemTime;

use axum::http::Uri;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use posthaste::ops::{Filter, Search, parse_aggregate, parse_time};
use posthaste::{Error, ErrorKind, Glob, MessageId};
use uuid::Uuid;

const EXACT_FILTERS: [&str; 2] = ["exact_error", "exact_event_type"];
const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'/').remove(b':');

#[derive(Clone, Default)]
pub(crate) struct Query(Vec<(String, String)>);

impl Query {
    /// Parses the query of a URI, and drops blank form fields. A blank value of an exact filter stays. An empty
    /// `exact_error`, for example, selects the messages without an error.
    pub(crate) fn of(uri: &Uri) -> Self {
        let mut pairs: Vec<(String, String)> = axum::extract::Query::try_from_uri(uri).unwrap_or_default().0;
        pairs.retain(|(name, value)| !value.trim().is_empty() || EXACT_FILTERS.contains(&name.as_str()));
        Self(pairs)
    }

    pub(crate) fn get(&self, name: &str) -> Option<&str> {
        self.0.iter().rfind(|(key, _)| key == name).map(|(_, value)| value.as_str())
    }

    pub(crate) fn parse<T: FromStr<Err: Display>>(&self, name: &str) -> Result<Option<T>, Error> {
        self.get(name).map(str::parse).transpose().map_err(|error| invalid_input(format!("{name}: {error}")))
    }

    pub(crate) fn with(&self, name: &str, value: impl Display) -> Self {
        let mut query = self.without(name);
        query.0.push((name.to_owned(), value.to_string()));
        query
    }

    pub(crate) fn without(&self, name: &str) -> Self {
        Self(self.0.iter().filter(|(key, _)| key != name).cloned().collect())
    }

    /// Appends the query to a path.
    pub(crate) fn on(&self, path: &str) -> String {
        let encode = |text| utf8_percent_encode(text, ESCAPED);
        let pairs: Vec<_> =
            self.0.iter().map(|(name, value)| format!("{}={}", encode(name), encode(value))).collect();
        if pairs.is_empty() { path.to_owned() } else { format!("{path}?{}", pairs.join("&")) }
    }

    /// Converts the query to a filter. Refuses unknown parameters, because ignoring a misspelled one would select more
    /// messages than intended.
    pub(crate) fn filter(&self, now: SystemTime) -> Result<Filter, Error> {
        let mut filter = Filter::default();
        for (name, value) in &self.0 {
            set(&mut filter, name, value, now).map_err(|error| invalid_input(format!("{name}: {error}")))?;
        }
        Ok(filter)
    }

    pub(crate) fn search(&self, now: SystemTime, newest_by_default: bool) -> Result<Search, Error> {
        let mut search = Search::new(self.filter(now)?);
        search.after = self.parse("after")?;
        search.newest_first = match self.get("order") {
            None => newest_by_default,
            Some("newest") => true,
            Some("oldest") => false,
            Some(_) => return Err(invalid_input("order: expected newest or oldest")),
        };
        Ok(search)
    }
}

/// Parses a message id. Accepts every UUID version, unlike `MessageId::from_str`, because SQL producers choose their
/// own ids.
pub(crate) fn parse_id(text: &str) -> Result<MessageId, Error> {
    Uuid::parse_str(text.trim())
        .map(MessageId::from_stored)
        .map_err(|_| invalid_input("a message ID must be a UUID"))
}

fn set(filter: &mut Filter, name: &str, value: &str, now: SystemTime) -> Result<(), Error> {
    match name {
        "id" => filter.ids.push(parse_id(value)?),
        "state" => filter.state = Some(value.parse()?),
        "aggregate" => filter.aggregate = Some(parse_aggregate(value)?),
        "event_type" => filter.event_type = Some(Glob::new(value.trim())),
        "exact_event_type" => filter.exact_event_type = Some(value.to_owned()),
        "idempotency_key" => filter.idempotency_key = Some(value.trim().to_owned()),
        "error" => filter.error = Some(value.trim().to_owned()),
        "exact_error" => filter.exact_error = Some(value.to_owned()),
        "destination" => filter.destination = Some(value.trim().to_owned()),
        "since" => filter.since = Some(parse_time(value, now)?),
        "until" => filter.until = Some(parse_time(value, now)?),
        "after" | "order" | "confirmed" | "preview" => {}
        _ => return Err(invalid_input("unknown parameter")),
    }
    Ok(())
}

pub(crate) fn invalid_input(message: impl Into<String>) -> Error {
    Error::new(ErrorKind::InvalidInput, message)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_exact_filters_keep_a_blank_value() {
        let query = Query::of(&Uri::from_static("/messages?error=&exact_error=&exact_other="));
        assert_eq!(
            ["error", "exact_error", "exact_other"].map(|name| query.get(name)),
            [None, Some(""), None]
        );
    }
}
