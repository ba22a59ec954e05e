//! The rules of a table that can keep its rows from being found, marked as sent or deleted.

use super::catalog::{Table, about, checks, keywords};
use super::files::sql;
use super::mapping::Columns;
use super::registry::Adoption;
use crate::database::dialect::Dialect;
use crate::database::session::{Fault, Name, Session, fields};
use crate::failure::Failure;

/// The obstacles of one table. Each obstacle is a description, such as `the trigger "audit"`.
#[derive(Debug, Default)]
pub(super) struct Obstacles {
    /// Whether row-level security hides rows from this user, and so from the triggers.
    pub(super) hides_rows: bool,
    /// What can refuse the mark with an error.
    pub(super) refuses_mark: Option<String>,
    /// What can leave a row unmarked without an error.
    skips_mark: Option<String>,
    /// What can keep a row from being deleted. The trigger ignores an error, except on SQLite.
    pub(super) skips_delete: Option<String>,
    /// What can refuse a DELETE on SQLite, and whether it always does.
    refuses_delete: Option<(String, bool)>,
    /// A publication that refuses every DELETE, since the table has no replica identity.
    publication: Option<String>,
    /// The columns in the partition keys of a PostgreSQL table.
    pub(super) partition_keys: Vec<String>,
    /// The trusted schemas in which the functions of a PostgreSQL table may look up names, as a `search_path`.
    pub(super) schemas: Option<String>,
}

impl Obstacles {
    pub(super) async fn find(
        session: &mut Session,
        source: &Name,
        table: &Table,
        columns: &Columns,
    ) -> Result<Self, Fault> {
        let dialect = session.dialect;
        let marked = columns.marked().collect::<Vec<_>>();
        // A CHECK constraint is an obstacle only if it relates a marked column to another column. A constraint on the
        // marked columns alone must already allow sent rows.
        let ties_mark = |check: &str| {
            let mut mentioned = table.columns.iter().filter(|column| mentions(check, &column.name));
            marked.iter().any(|column| mentions(check, &column.name))
                && mentioned.any(|column| marked.iter().all(|it| it.name != column.name))
        };
        let mut found = Self::default();
        for row in about(session, sql!(dialect, "obstacles"), source).await? {
            let row = fields(row);
            let [effect, kind, name, definition] = row.each_ref().map(String::as_str);
            let it = Some(format!("the {kind} {name:?}"));
            let restricts_mark =
                effect == "restricts" && marked.iter().any(|column| column.name == definition);
            match effect {
                "hides" => found.hides_rows = true,
                "partitions" => found.partition_keys.push(name.to_owned()),
                "searches" if !definition.is_empty() => found.schemas = Some(definition.to_owned()),
                "checks" if ties_mark(definition) => found.refuses_mark = it,
                "refuses update" => found.refuses_mark = it,
                "skips update" => found.skips_mark = it,
                "restricts" if restricts_mark && dialect == Dialect::Sqlite => found.skips_mark = it,
                "restricts" if restricts_mark => found.refuses_mark = it,
                "skips delete" => found.skips_delete = it,
                "publishes delete" => {
                    found.skips_delete.clone_from(&it);
                    found.publication = it;
                }
                "defines" if kind == "trigger" => found.add_sqlite_trigger(name, definition),
                "defines" => {
                    let check = checks(definition).find(|check| ties_mark(check));
                    found.refuses_mark = check.map(|check| format!("CHECK {check:?}")).or(found.refuses_mark);
                }
                _ => {}
            }
        }
        if marked.is_empty() {
            found.refuses_mark = None;
            found.skips_mark = None;
        }
        Ok(found)
    }

    fn add_sqlite_trigger(&mut self, name: &str, definition: &str) {
        let it = format!("the trigger {name:?}");
        let words = keywords(definition);
        let has = |wanted: &str| words.iter().any(|word| word == wanted);
        let raises = words.windows(2).any(|pair| pair[0] == "raise" && pair[1] != "ignore");
        match words.iter().map(String::as_str).find(|word| ["insert", "update", "delete"].contains(word)) {
            Some("update") if raises => self.refuses_mark = Some(it),
            Some("delete") if raises => self.refuses_delete = Some((it, !has("when") && !has("where"))),
            Some("delete") if has("raise") => self.skips_delete = Some(it),
            Some("insert" | "update") if has("update") => self.skips_mark = Some(it),
            _ => {}
        }
    }

    /// What can leave a forwarded row without its mark.
    pub(super) fn against_mark(&self) -> Option<&String> {
        self.refuses_mark.as_ref().or(self.skips_mark.as_ref())
    }

    /// Records the effects of the obstacles in the adoption, because the affected rows remain after a rule is dropped.
    pub(super) fn record(&self, adoption: &mut Adoption, table: &Table) {
        adoption.may_stay_unmarked |= self.against_mark().is_some();
        // The triggers of 0.1.2 delete only marked rows.
        adoption.may_stay_undeleted |= self.skips_delete.is_some()
            || table.is_referenced
            || adoption.version == 0 && adoption.may_stay_unmarked;
    }

    /// The problem and its fix if a publication refuses the deletion of old rows.
    pub(super) fn check_publication(&self, source: &Name) -> Option<(String, String)> {
        let publication = self.publication.as_ref()?;
        Some((
            format!(
                "{source} has no replica identity, so {publication} keeps its old rows from being deleted"
            ),
            format!("drop the publication once its connector has stopped, or give {source} a primary key"),
        ))
    }

    /// Warns if old rows may not be deleted, and fails if an SQLite trigger always refuses the DELETE. An SQLite
    /// trigger cannot ignore an error, so a refused DELETE stops the retention of all keys.
    pub(super) fn check_delete(&self, source: &Name) -> Result<Option<String>, Failure> {
        let Some((obstacle, is_certain)) = &self.refuses_delete else {
            return Ok(self.check_publication(source).map(|(problem, fix)| format!("{problem}; {fix}")));
        };
        let problem = format!(
            "{obstacle} may refuse to let old rows be deleted, which stops the deletion of all idempotency keys"
        );
        if *is_certain {
            return Err(Failure::bad_input(problem).hint("pass --keep-rows"));
        }
        Ok(Some(format!("{problem}; pass --keep-rows if it refuses that for sent rows")))
    }

    /// Checks for a rule that can refuse the mark. Returns a warning on PostgreSQL, where the trigger can ignore the
    /// refusal, and fails on the other databases.
    pub(super) fn check_mark(&self, dialect: Dialect) -> Result<Option<String>, Failure> {
        let Some(obstacle) = &self.refuses_mark else { return Ok(None) };
        let problem = format!("{obstacle} may refuse to let a row be marked as sent");
        if dialect == Dialect::Postgres {
            return Ok(Some(format!("{problem}; such a row is forwarded, but stays unmarked")));
        }
        Err(Failure::bad_input(format!("{problem}, which would fail the producer's INSERT")).hint(
            "pass both --status-column and --sent-at-column if it relates those, or remove it, or pass neither",
        ))
    }
}

/// Whether an SQL expression has a column's name outside its string literals.
fn mentions(expression: &str, column: &str) -> bool {
    let column = column.to_lowercase();
    let is_word = |c: char| c.is_alphanumeric() || c == '_';
    expression.to_lowercase().split('\'').step_by(2).any(|code| {
        code.match_indices(&column)
            .any(|(at, _)| !code[..at].ends_with(is_word) && !code[at + column.len()..].starts_with(is_word))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keywords_exclude_comments_strings_and_quoted_names() {
        let sql = "CREATE -- AUTOINCREMENT\n/* a */ é_1('it''s', \"b\", `c`, [d]) → End /* open";
        assert_eq!(keywords(sql), ["create", "é_1", "end"]);
    }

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
