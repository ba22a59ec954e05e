//! The rules of a table that can keep its rows from being found, or from being marked as sent.

use super::catalog::{Table, about, checks};
use super::dialect::{Dialect, sql};
use super::mapping::Columns;
use super::session::{Fault, Name, Session};
use crate::failure::Failure;

#[derive(Debug, Default)]
pub(super) struct Obstacles {
    /// Whether row-level security hides rows from this user, and so from the triggers.
    pub(super) hides_rows: bool,
    /// What can refuse the mark, such as `the trigger audit`.
    pub(super) refuses_mark: Option<String>,
}

impl Obstacles {
    pub(super) async fn find(
        session: &mut Session,
        source: &Name,
        table: &Table,
        columns: &Columns,
    ) -> Result<Self, Fault> {
        let marked: Vec<_> =
            columns.status.iter().map(|status| &status.column).chain(&columns.sent_at).collect();
        // A rule about the marked columns alone must allow for sent rows.
        let ties_mark = |check: &str| {
            let mut mentioned = table.columns.iter().filter(|column| mentions(check, &column.name));
            marked.iter().any(|column| mentions(check, &column.name))
                && mentioned.any(|column| marked.iter().all(|it| it.name != column.name))
        };
        let mut found = Self::default();
        for row in about(session, sql!(session.dialect, "obstacles"), source).await? {
            let [kind, name, definition] = [0, 1, 2].map(|index| row[index].as_str());
            let obstacle = match kind {
                "row security" => {
                    found.hides_rows = true;
                    None
                }
                "table" => {
                    checks(definition).find(|check| ties_mark(check)).map(|check| format!("CHECK {check:?}"))
                }
                "constraint" if !ties_mark(definition) => None,
                _ => Some(format!("the {kind} {name:?}")),
            };
            found.refuses_mark = found.refuses_mark.or(obstacle.filter(|_| !marked.is_empty()));
        }
        Ok(found)
    }

    /// Returns a warning if the trigger can ignore a refused mark, which only PostgreSQL's can.
    pub(super) fn check_mark(&self, dialect: Dialect) -> Result<Option<String>, Failure> {
        let Some(obstacle) = &self.refuses_mark else { return Ok(None) };
        let problem = format!("{obstacle} may refuse to let a row be marked as sent");
        if dialect == Dialect::Postgres {
            return Ok(Some(format!(
                "{problem}; such a row is forwarded, but stays unmarked and is never deleted"
            )));
        }
        Err(Failure::bad_input(format!("{problem}, which would fail the producer's INSERT")).hint(
            "pass both --status-column and --sent-at-column if it relates those, or remove it, or pass neither",
        ))
    }
}

/// Whether an SQL expression has a column's name outside its string literals.
fn mentions(expression: &str, column: &str) -> bool {
    let (column, is_word) = (column.to_lowercase(), |c: char| c.is_alphanumeric() || c == '_');
    expression.to_lowercase().split('\'').step_by(2).any(|code| {
        code.match_indices(&column)
            .any(|(at, _)| !code[..at].ends_with(is_word) && !code[at + column.len()..].starts_with(is_word))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn checks_are_found_with_the_columns_that_they_mention() {
        let table =
            "CREATE TABLE t (checked INT, a TEXT CHECK(a IN (')', 'b')), check (\"A\" = (sent_at > 0)))";
        let found: Vec<_> = checks(table).collect();
        assert_eq!(found, ["a IN (')', 'b')", "\"A\" = (sent_at > 0)"]);
        let mentioned = |check| ["a", "b", "sent", "sent_at"].map(|column| mentions(check, column));
        assert_eq!(
            [mentioned(found[0]), mentioned(found[1])],
            [[true, false, false, false], [true, false, false, true]]
        );
    }
}
