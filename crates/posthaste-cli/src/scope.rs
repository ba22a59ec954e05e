//! The outbox that the current task works on, if it is not the default. Messages from the stores suggest commands without
//! knowing how the outbox was selected, so the flags that select it are added when they are printed.

use std::cell::RefCell;

tokio::task_local! {
    static SCOPE: Scope;
}

pub(crate) struct Scope {
    /// The flags that select the outbox, each after a space.
    flags: String,
    /// The outbox's name, if the command works on others too.
    name: Option<String>,
    /// The label and text of notes and warnings that wait to be merged with those of the other outboxes.
    deferred: RefCell<Vec<(String, String)>>,
}

impl Scope {
    /// The only outbox of a command.
    pub(crate) fn selected(flags: String) -> Self {
        Self { flags, name: None, deferred: RefCell::default() }
    }

    /// One of the outboxes of a command that works on all of them.
    pub(crate) fn among_many(name: &str, flags: String) -> Self {
        Self { name: Some(name.to_owned()), ..Self::selected(flags) }
    }
}

/// Runs `work` in a scope. Returns its result and the deferred diagnostics.
pub(crate) async fn enter<T>(scope: Scope, work: impl Future<Output = T>) -> (T, Vec<(String, String)>) {
    SCOPE.scope(scope, async { (work.await, SCOPE.with(|scope| scope.deferred.take())) }).await
}

/// The outbox's name, if the command works on others too.
pub(crate) fn name() -> Option<String> {
    SCOPE.try_with(|scope| scope.name.clone()).ok().flatten()
}

/// Defers a note or warning if the command works on many outboxes. Returns whether it did.
pub(crate) fn defer(label: &str, text: &str) -> bool {
    let is_deferred = ["note", "warning"].contains(&label) && name().is_some();
    if is_deferred {
        SCOPE.with(|scope| scope.deferred.borrow_mut().push((label.to_owned(), text.to_owned())));
    }
    is_deferred
}

/// Makes a command work on the current outbox.
pub(crate) fn command(command: &str) -> String {
    SCOPE.try_with(|scope| append_flags(command, &scope.flags)).unwrap_or_else(|_| command.to_owned())
}

/// Makes the commands in a text work on the current outbox.
pub(crate) fn text(text: &str) -> String {
    SCOPE.try_with(|scope| add_flags(text, &scope.flags)).unwrap_or_else(|_| text.to_owned())
}

/// Adds flags to a command, before any `--`.
pub(crate) fn append_flags(command: &str, flags: &str) -> String {
    let end = if command.starts_with("posthaste resume") { command.find(" -- ") } else { None };
    let (head, tail) = command.split_at(end.unwrap_or(command.len()));
    format!("{head}{flags}{tail}")
}

/// Adds flags to each command in backticks, unless it already selects an outbox.
pub(crate) fn add_flags(text: &str, flags: &str) -> String {
    const SAME_FLAGS: &str = "with the same --database-url and --table";
    let text = text.replace(&format!(" ({SAME_FLAGS})"), "").replace(&format!(" {SAME_FLAGS}"), "");
    let mut result = String::new();
    let mut rest = text.as_str();
    while let Some(start) = rest.find("`posthaste ").map(|index| index + 1) {
        let Some((command, after)) = rest[start..].split_once('`') else { break };
        let is_complete = command.contains(" --table ") || command.contains(" --outbox");
        result.extend([&rest[..start], &append_flags(command, if is_complete { "" } else { flags }), "`"]);
        rest = after;
    }
    result + rest
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn flags_are_added_to_each_suggested_command_once() {
        let cases = [
            ("run `posthaste explain`, or `VACUUM`", "run `posthaste explain --outbox a`, or `VACUUM`"),
            (
                "`posthaste resume -- -x` `posthaste list`",
                "`posthaste resume --outbox a -- -x` `posthaste list --outbox a`",
            ),
            (
                "run `posthaste migrate` (with the same --database-url and --table)",
                "run `posthaste migrate --outbox a`",
            ),
            ("`posthaste migrate --table t`", "`posthaste migrate --table t`"),
            ("`posthaste unterminated", "`posthaste unterminated"),
        ];
        for (text, expected) in cases {
            assert_eq!(add_flags(text, " --outbox a"), expected);
            assert_eq!(add_flags(expected, " --outbox a"), expected);
        }
    }
}
