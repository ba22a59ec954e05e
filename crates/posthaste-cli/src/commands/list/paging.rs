//! Merges the pages of several outboxes into one, and keeps a position in each of them.

use std::collections::BTreeMap;
use std::fmt;
use std::str::FromStr;

use base64::Engine;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use posthaste::Error;
use posthaste::ops::{Cursor, Entry, SearchPage};

use crate::failure::Failure;
use crate::outboxes::batch::Labelled;

/// The prefix of a cursor for many outboxes. No cursor of a single outbox begins with it.
const MANY: &str = "m";

/// The value of `--after`.
#[derive(Debug, Clone)]
pub(super) enum After {
    One(Option<Cursor>),
    /// An outbox without an entry starts at its beginning, and one with `None` has no more messages.
    Many(BTreeMap<String, Option<Cursor>>),
}

/// One page of all outboxes.
pub(super) struct Merged<'a> {
    pub(super) messages: Vec<(Option<&'a str>, &'a Entry)>,
    pub(super) next: Option<After>,
    pub(super) timed_out: bool,
}

impl After {
    /// The position at which the page starts. Refuses a cursor for many outboxes if there is only one, and the reverse.
    pub(super) fn for_set(after: Option<Self>, is_many: bool) -> Result<Self, Failure> {
        match after {
            None => Ok(if is_many { Self::Many(BTreeMap::new()) } else { Self::One(None) }),
            Some(after) if matches!(after, Self::Many(_)) == is_many => Ok(after),
            Some(_) => Err(Failure::bad_input("this cursor belongs to another selection of outboxes")
                .hint("select them as for the previous page")),
        }
    }

    /// Where an outbox continues, or `None` if it has no more messages.
    #[expect(clippy::option_option, reason = "the inner one is that of a search")]
    pub(super) fn cursor(&self, outbox: &str) -> Option<Option<&Cursor>> {
        match self {
            Self::One(cursor) => Some(cursor.as_ref()),
            Self::Many(cursors) => cursors.get(outbox).map_or(Some(None), |cursor| cursor.as_ref().map(Some)),
        }
    }

    /// Merges the pages by enqueue time, without changing the order within an outbox.
    pub(super) fn merge<'a>(
        &self,
        pages: &'a [Labelled<SearchPage>],
        limit: usize,
        newest_first: bool,
    ) -> Merged<'a> {
        let mut taken = vec![0; pages.len()];
        let mut messages = Vec::new();
        while messages.len() < limit {
            let heads = (0..pages.len())
                .filter_map(|index| Some((index, pages[index].1.messages.get(taken[index])?)));
            let time = |(_, entry): &(usize, &Entry)| entry.info.enqueued_at;
            let first = if newest_first { heads.max_by_key(time) } else { heads.min_by_key(time) };
            let Some((index, entry)) = first else { break };
            taken[index] += 1;
            messages.push((pages[index].0.as_deref(), entry));
        }
        let mut next = self.clone();
        let mut has_more = false;
        for ((outbox, page), taken) in pages.iter().zip(taken) {
            let is_complete = taken == page.messages.len();
            has_more |= !is_complete || page.next.is_some();
            let cursor = match taken.checked_sub(1) {
                None if !is_complete || page.next.is_none() => continue,
                Some(last) if !is_complete => page.cursors.get(last).cloned(),
                _ => page.next.clone(),
            };
            match &mut next {
                Self::One(only) => *only = cursor,
                Self::Many(cursors) => _ = cursors.insert(outbox.clone().unwrap_or_default(), cursor),
            }
        }
        Merged {
            messages,
            next: has_more.then_some(next),
            timed_out: pages.iter().any(|(_, page)| page.timed_out),
        }
    }
}

impl fmt::Display for After {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::One(cursor) => cursor.iter().try_for_each(|cursor| cursor.fmt(f)),
            Self::Many(cursors) => {
                let texts =
                    cursors.iter().map(|(name, cursor)| (name, cursor.as_ref().map(Cursor::to_string)));
                // A search that timed out at once has an empty cursor.
                let texts: BTreeMap<_, _> = texts.filter(|(_, text)| text.as_deref() != Some("")).collect();
                let json = serde_json::to_vec(&texts).map_err(|_| fmt::Error)?;
                write!(f, "{MANY}{}", BASE64_URL_SAFE_NO_PAD.encode(json))
            }
        }
    }
}

impl FromStr for After {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self, Error> {
        let decode = || {
            let json = BASE64_URL_SAFE_NO_PAD.decode(text.trim().strip_prefix(MANY)?).ok()?;
            serde_json::from_slice::<BTreeMap<String, Option<String>>>(&json).ok()
        };
        let Some(texts) = decode() else { return Ok(Self::One(Some(text.parse()?))) };
        let cursors =
            texts.into_iter().map(|(name, text)| Ok((name, text.as_deref().map(str::parse).transpose()?)));
        cursors.collect::<Result<_, _>>().map(Self::Many)
    }
}
