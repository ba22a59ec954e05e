//! The record of each adoption in `<outbox>_adopted`, and the names of the objects that it installs.

use serde::{Deserialize, Serialize};

use super::catalog::{Column, Table};
use super::time_zone::TimeZone;
use crate::database::dialect::{Dialect, Values};
use crate::database::session::{Fault, Name, Session, fields};
use crate::failure::Failure;

/// The suffix of the registry's name.
pub(super) const REGISTRY: &str = "adopted";
/// The prefix of every receipt. A receipt is an idempotency key that records that a row was forwarded.
pub(super) const RECEIPT: &str = "posthaste:adopted:";
/// The version of the triggers. Triggers that Posthaste 0.1.2 installed have version 0.
pub(super) const VERSION: u32 = 1;

/// The unsent rows that an adoption left in the table.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Skipped {
    pub(super) rows: u64,
    /// Their highest key, if the keys count up.
    pub(super) last_id: Option<i64>,
}

impl Skipped {
    /// Runs the query from [`Rows::skipped`](super::rows::Rows::skipped).
    pub(super) async fn count(session: &mut Session, query: &str) -> Result<Self, Fault> {
        let [rows, last_id] = fields(session.query(query).await?.concat());
        Ok(Self { rows: rows.parse().unwrap_or_default(), last_id: last_id.parse().ok() })
    }
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[expect(clippy::struct_excessive_bools, reason = "the flags are independent")]
pub(super) struct Adoption {
    /// The start of the names of its triggers and routines.
    pub(super) name: String,
    /// Empty if the table is beside the outbox on MySQL or SQLite, so that a copy of the database refers to itself.
    schema: String,
    table: String,
    /// The name that a renamed table was adopted under. It is part of the ordering keys, so it must not change.
    #[serde(skip_serializing_if = "Option::is_none")]
    original_table: Option<String>,
    /// The columns that the triggers use, once for each use. The last is the key.
    pub(super) columns: Vec<String>,
    /// Distinguishes its receipts from those of an earlier adoption of the table.
    token: String,
    pub(super) id_prefix: String,
    pub(super) has_integer_ids: bool,
    /// The zone of the time columns whose type has none.
    pub(super) time_zone: Option<TimeZone>,
    /// Whether forwarded rows are marked as sent.
    pub(super) marks_rows: bool,
    pub(super) keeps_rows: bool,
    /// Whether the rows from before the adoption are imported.
    pub(super) imports_backlog: bool,
    /// A hash of the triggers' SQL, or 0 until they are installed.
    pub(super) fingerprint: u32,
    pub(super) version: u32,
    /// The column that shows whether a row was sent.
    pub(super) sent_column: String,
    /// The values of that column in sent rows. Empty if the column is a time.
    pub(super) sent_values: Vec<String>,
    /// The default of that column, as the SQL literal that the triggers compare with.
    default_status: Option<String>,
    /// Whether forwarded rows may lack a mark that nothing restores, as when a rule of the table refuses it.
    pub(super) may_stay_unmarked: bool,
    /// Whether the application has overwritten a mark. Such a row is then deleted or marked again
    /// by the time its receipt expires.
    pub(super) loses_marks: bool,
    /// Whether rows may have outlived their receipts, although the adoption deletes rows.
    pub(super) may_stay_undeleted: bool,
    /// `None` if the backlog was imported, or was not counted.
    pub(super) skipped: Option<Skipped>,
    /// The table's highest key at the last import, if the keys count up. Receipts up to it may be out of order.
    /// Releases up to 0.1.7 did not record it.
    pub(super) last_id_at_import: Option<i64>,
    /// Whether an unfinished adoption repeats one that was finished.
    pub(super) is_repeated: bool,
    /// The expired row that SQLite's trigger keeps, so that its id is not reused. The trigger sets it.
    kept_id: Option<i64>,
}

impl Adoption {
    /// A new adoption, beside those in `all`.
    pub(super) fn new(session: &Session, source: &Name, all: &[Self]) -> Self {
        let outbox = session.own("");
        let schema = recorded_schema(session, source);
        let home = if schema.is_empty() { "" } else { &outbox.schema };
        let name_from = |text: &str| format!("posthaste_{:08x}", hash(text));
        let mut name = name_from(&[schema, &source.table, home, &outbox.table].join("\0"));

        // The adoption of a renamed table keeps its name.
        while all.iter().any(|other| other.name == name) {
            name = name_from(&name);
        }
        Self::named(session, source, &name, &format!("{:08x}", uuid::Uuid::new_v4().as_fields().0))
    }

    pub(super) fn named(session: &Session, source: &Name, name: &str, token: &str) -> Self {
        Self {
            name: name.to_owned(),
            schema: recorded_schema(session, source).to_owned(),
            table: source.table.clone(),
            token: token.to_owned(),
            version: VERSION,
            ..Self::default()
        }
    }

    /// Records that the adopted table has a new name.
    pub(super) fn rename(&mut self, session: &Session, source: &Name) {
        let previous = std::mem::replace(&mut self.table, source.table.clone());
        self.original_table.get_or_insert(previous);
        recorded_schema(session, source).clone_into(&mut self.schema);

        // Since the table was renamed, only SQLite's trigger has continued to delete the rows of expired receipts.
        if session.dialect != Dialect::Sqlite {
            self.may_stay_undeleted = true;
        }
    }

    /// Records the default of the status column. Returns whether the triggers were made for another one.
    pub(super) fn record_default(&mut self, default: Option<&str>) -> bool {
        let earlier = std::mem::replace(&mut self.default_status, default.map(str::to_owned));
        earlier.is_some() && earlier != self.default_status
    }

    pub(super) fn record_skipped(&mut self, skipped: Skipped) {
        self.skipped = (skipped.rows > 0 || !self.imports_backlog).then_some(skipped);
    }

    pub(super) async fn all(session: &mut Session) -> Result<Vec<Self>, Fault> {
        let registry = session.own(REGISTRY);
        if Table::describe(session, &registry).await?.is_none() {
            return Ok(Vec::new());
        }
        let sql = format!("SELECT definition FROM {} ORDER BY name", registry.qualified(session.dialect));
        let parse = |row: &Vec<String>| {
            serde_json::from_str(&row[0]).map_err(|_| {
                Failure::failed(format!("{registry} has a row that Posthaste did not write")).into()
            })
        };
        session.query(&sql).await?.iter().map(parse).collect()
    }

    /// The adopted table.
    pub(super) fn source(&self, session: &Session) -> Name {
        let schema = if self.schema.is_empty() { session.own("").schema } else { self.schema.clone() };
        Name { schema, table: self.table.clone() }
    }

    pub(super) fn is_of(&self, session: &Session, table: &Name) -> bool {
        is_same(session.dialect, &self.source(session), table)
    }

    /// Whether only its receipt tells that a row was forwarded.
    pub(super) fn relies_on_receipts(&self) -> bool {
        !self.marks_rows || self.may_stay_unmarked
    }

    /// Whether the first import has ended, so that the triggers may have forwarded rows.
    pub(super) fn was_installed(&self) -> bool {
        self.fingerprint != 0 || self.is_repeated
    }

    /// Whether forwarded rows look like missed ones as a rule, once their receipts have expired.
    pub(super) fn forgets_rows(&self) -> bool {
        !self.marks_rows && (self.keeps_rows || self.may_stay_undeleted)
    }

    /// Whether a trigger deletes the row of an expired receipt, or restores the mark of a kept row.
    pub(super) fn has_prune_trigger(&self, can_restore_marks: bool) -> bool {
        !self.keeps_rows || can_restore_marks && self.loses_marks && !self.relies_on_receipts()
    }

    /// Whether messages contain a key that the database would reuse.
    pub(super) fn publishes_reused(&self, key: &Column) -> bool {
        key.is_reused && self.columns.iter().filter(|name| **name == key.name).count() > 1
    }

    /// The name of one of its triggers or routines.
    pub(super) fn object(&self, suffix: &str) -> String {
        format!("{}_{suffix}", self.name)
    }

    pub(super) fn receipt_prefix(&self) -> String {
        format!("{RECEIPT}{}:", self.token)
    }

    /// The statement that saves the adoption in the registry.
    pub(super) fn save(&self, session: &Session) -> String {
        let dialect = session.dialect;
        let registry = session.own(REGISTRY).qualified(dialect);
        let definition = dialect.literal(&serde_json::to_string(self).unwrap_or_default());
        let conflict = if dialect == Dialect::MySql {
            "ON DUPLICATE KEY UPDATE"
        } else {
            "ON CONFLICT (name) DO UPDATE SET"
        };
        let name = dialect.literal(&self.name);
        format!("INSERT INTO {registry} VALUES ({name}, {definition})\n{conflict} definition = {definition}")
    }

    /// The quoted names for the SQL files.
    pub(super) fn names(&self, session: &Session) -> Values {
        let dialect = session.dialect;
        let home = session.own("").schema;
        let home = if self.schema.is_empty() { "" } else { &home };
        let name =
            |schema: &str, table: String| Some(Name { schema: schema.to_owned(), table }.qualified(dialect));
        vec![
            ("source", name(&self.schema, self.table.clone())),
            ("outbox", name(home, session.own("").table)),
            ("keys", name(home, session.own("key").table)),
            ("wake", name(home, session.own("wake").table)),
            ("registry", name(home, session.own(REGISTRY).table)),
            ("enqueue", name(home, self.object("enqueue"))),
            ("forward", name(home, self.object("forward"))),
            ("prune", name(home, self.object("prune"))),
            ("forward_name", name("", self.object("forward"))),
            ("prune_name", name("", self.object("prune"))),
            ("forward_trigger", name(&self.schema, self.object("forward"))),
            ("mark_trigger", name(&self.schema, self.object("mark"))),
            ("lock_trigger", name(home, self.object("lock"))),
            ("variable", self.marks_rows.then(|| format!("@{}", dialect.quote(&self.name)))),
            ("name", Some(dialect.literal(&self.name))),
            ("from", Some(dialect.literal(self.original_table.as_ref().unwrap_or(&self.table)))),
            ("prefix", Some(dialect.literal(&self.receipt_prefix()))),
            ("first_receipt", Some(dialect.literal(&format!("{RECEIPT}{}", self.token)))),
            ("channel", session.channel().map(|channel| dialect.literal(&channel))),
        ]
    }
}

fn recorded_schema<'a>(session: &Session, source: &'a Name) -> &'a str {
    let is_local = session.dialect != Dialect::Postgres && source.schema == session.own("").schema;
    if is_local { "" } else { &source.schema }
}

pub(super) fn is_same(dialect: Dialect, one: &Name, other: &Name) -> bool {
    one == other || (dialect == Dialect::Sqlite && one.table.eq_ignore_ascii_case(&other.table))
}

/// The 32-bit FNV-1a hash. Databases store it, so it must never change.
pub(super) fn hash(text: &str) -> u32 {
    text.bytes().fold(0x811c_9dc5, |hash, byte| (hash ^ u32::from(byte)).wrapping_mul(0x0100_0193))
}
