//! The isolation level of each statement.
//!
//! `SET TRANSACTION` without `SESSION` should apply to one transaction, but Vitess applies it to the whole session.
//! So the store only sets the session's level, and does that whenever a statement needs another one.

/// The level at which a statement begins its transaction. It has no effect on a transaction that is already open.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Isolation {
    /// Sees the rows of open transactions, so it must never load a message.
    Uncommitted,
    Committed,
    RepeatableRead,
}

impl Isolation {
    fn statement(self) -> &'static str {
        match self {
            Self::Uncommitted => "SET SESSION TRANSACTION ISOLATION LEVEL READ UNCOMMITTED",
            Self::Committed => "SET SESSION TRANSACTION ISOLATION LEVEL READ COMMITTED",
            Self::RepeatableRead => "SET SESSION TRANSACTION ISOLATION LEVEL REPEATABLE READ",
        }
    }
}

/// One or more statements, and their level.
pub(crate) type Step<'a> = (Isolation, &'a str);

/// The statements of the steps, with the changes of level that they need. `level` is the session's, if it is known.
pub(super) fn with_level_changes<'a>(mut level: Option<Isolation>, steps: &[Step<'a>]) -> Vec<&'a str> {
    let mut statements = Vec::new();
    for &(needed, sql) in steps {
        if level != Some(needed) {
            statements.push(needed.statement());
            level = Some(needed);
        }
        statements.push(sql);
    }
    statements
}

#[cfg(test)]
mod tests {
    use super::Isolation::{Committed, Uncommitted};
    use super::*;

    #[test]
    fn a_level_is_set_unless_the_session_is_known_to_have_it() {
        let steps = [(Committed, "a"), (Uncommitted, "b"), (Uncommitted, "c")];
        let all = [Committed.statement(), "a", Uncommitted.statement(), "b", "c"];
        assert_eq!(with_level_changes(None, &steps), all);
        assert_eq!(with_level_changes(Some(Uncommitted), &steps), all);
        assert_eq!(with_level_changes(Some(Committed), &steps), all[1..]);
    }
}
