//! The set of outboxes, by path segment.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use percent_encoding::percent_decode_str;

use super::member::Member;
use super::outbox::Outbox;
use crate::segment::segment;

/// The outboxes of [`Dashboard::many`](crate::Dashboard::many). Clones share one set, so keep one to change the set while
/// the dashboard runs.
#[derive(Clone, Default)]
#[non_exhaustive]
pub struct Outboxes(Arc<Mutex<State>>);

#[derive(Default)]
struct State {
    members: BTreeMap<String, Arc<Member>>,
    warning: Option<String>,
}

impl Outboxes {
    /// Creates an empty set.
    pub fn new() -> Self {
        Self::default()
    }

    /// Adds an outbox, or replaces the one with the same name.
    pub fn insert(&self, outbox: Outbox) {
        self.state().members.insert(segment(&outbox.name), Arc::new(Member::new(outbox)));
    }

    /// Whether there is an outbox with this name.
    pub fn contains(&self, name: &str) -> bool {
        self.state().members.contains_key(&segment(name))
    }

    /// Removes the outboxes whose names `keep` rejects. Their running repairs continue. `keep` must not use this set.
    pub fn retain(&self, mut keep: impl FnMut(&str) -> bool) {
        self.state().members.retain(|_, member| keep(member.name()));
    }

    /// Sets or clears a warning above the list, for example that it may be out of date.
    pub fn set_warning(&self, warning: Option<String>) {
        self.state().warning = warning;
    }

    pub(crate) fn warning(&self) -> Option<String> {
        self.state().warning.clone()
    }

    pub(crate) fn members(&self) -> Vec<Arc<Member>> {
        self.state().members.values().cloned().collect()
    }

    /// Finds an outbox by its [`segment`], or by its percent-encoded name.
    pub(crate) fn find(&self, text: &str) -> Option<Arc<Member>> {
        let members = &self.state().members;
        let by_name = || members.get(&segment(&percent_decode_str(text).decode_utf8().ok()?));
        members.get(text).or_else(by_name).cloned()
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl fmt::Debug for Outboxes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.members().iter().map(|member| member.name())).finish()
    }
}
