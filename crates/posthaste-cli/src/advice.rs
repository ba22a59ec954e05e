//! Makes every suggested command work on the outbox that this command examines.
//!
//! The libraries suggest commands without knowing how the outbox was selected. Whatever prints such a command passes it
//! through this module, which adds the options of the [`Selection`]. Doing that twice changes nothing.

use std::sync::{LazyLock, PoisonError, RwLock};

use posthaste::ops::advice::{Selection, replace_commands};

use crate::scope;

static SELECTION: LazyLock<RwLock<Selection>> = LazyLock::new(RwLock::default);

pub(crate) fn select(selection: Selection) {
    *SELECTION.write().unwrap_or_else(PoisonError::into_inner) = selection;
}

/// Completes a command. `outbox` names one of many, and defaults to that of the current task.
pub(crate) fn command(command: &str, outbox: Option<&str>) -> String {
    let outbox = outbox.map(str::to_owned).or_else(scope::name);
    SELECTION.read().unwrap_or_else(PoisonError::into_inner).complete(command, outbox.as_deref())
}

/// Completes each command in backticks, as [`command`] does.
pub(crate) fn text(text: &str, outbox: Option<&str>) -> String {
    replace_commands(text, |found| command(found, outbox))
}

/// Completes the commands in a text for the first of the outboxes that it applies to.
pub(crate) fn for_several(advice: &str, outboxes: &[&str]) -> String {
    let completed = text(advice, outboxes.first().copied());
    let is_for_first_only = outboxes.len() > 1 && completed != text(advice, None);
    if is_for_first_only { completed + " (likewise for the others)" } else { completed }
}
