//! SQL expressions over a row of the adopted table. The row is `NEW`, in the trigger and in the import. No value makes
//! them fail.

use super::catalog::{Column, Kind};
use super::dialect::Dialect::{self, MySql, Postgres, Sqlite};
use super::mapping::Columns;

pub(super) struct Expressions<'a> {
    pub(super) dialect: Dialect,
    pub(super) columns: &'a Columns,
}

impl Expressions<'_> {
    pub(super) fn of(&self, column: &Column) -> String {
        format!("NEW.{}", self.dialect.quote(&column.name))
    }

    /// The arguments of `enqueue.sql` after the state.
    pub(super) fn arguments(&self, id_prefix: &str) -> String {
        let (dialect, columns) = (self.dialect, self.columns);
        let name = |column: &Option<Column>| column.as_ref().map(|column| self.name(column));
        let text = |column: &Option<Column>| column.as_ref().map(|column| self.text(column));
        let fixed = |text: &Option<String>| text.as_ref().map(|text| dialect.literal(text));
        let due_at = columns.available_at.as_ref().map(|column| match dialect {
            MySql => format!("CONVERT_TZ({}, @@time_zone, '+00:00')", self.of(column)),
            Postgres | Sqlite => self.time(column),
        });
        let arguments = [
            name(&columns.id).map(|id| if id_prefix.is_empty() { id } else { self.concat(id_prefix, &id) }),
            text(&columns.event_type).or(fixed(&columns.fixed_event_type)),
            text(&columns.aggregate_type),
            name(&columns.aggregate_id),
            columns.payload.as_ref().map(|column| self.payload(column)),
            text(&columns.content_type).or(fixed(&columns.fixed_content_type)),
            text(&columns.headers),
            self.named_headers(),
            due_at,
            columns.created_at.as_ref().map(|column| self.time(column)),
            columns.attempts.as_ref().map(|column| self.of(column)),
            text(&columns.error),
        ];
        arguments.map(|argument| argument.unwrap_or_else(|| "NULL".to_owned())).join(",\n        ")
    }

    /// The outbox's status for the row: 0 pending, 1 sent or -1 dead.
    pub(super) fn state(&self) -> String {
        let Some(is_sent) = self.is_sent("NEW.") else { return "0".to_owned() };
        let dead = self.columns.status.as_ref().filter(|status| !status.dead.is_empty());
        let dead = dead.map(|status| {
            format!(" WHEN {} IN ({}) THEN -1", self.of(&status.column), status.dead.join(", "))
        });
        format!("CASE WHEN {is_sent} THEN 1{} ELSE 0 END", dead.unwrap_or_default())
    }

    /// `None` if the table does not tell.
    pub(super) fn is_sent(&self, row: &str) -> Option<String> {
        let name = |column: &Column| format!("{row}{}", self.dialect.quote(&column.name));
        match (&self.columns.status, &self.columns.sent_at) {
            (Some(status), _) => Some(format!("{} IN ({})", name(&status.column), status.sent.join(", "))),
            (None, sent_at) => sent_at.as_ref().map(|column| format!("{} IS NOT NULL", name(column))),
        }
    }

    /// The opposite of [`is_sent`](Self::is_sent), in a form that can use an index.
    pub(super) fn is_unsent(&self) -> Option<String> {
        let Some(status) = &self.columns.status else {
            return self.columns.sent_at.as_ref().map(|column| format!("{} IS NULL", self.of(column)));
        };
        Some(format!("({0} IS NULL OR {0} NOT IN ({1}))", self.of(&status.column), status.sent.join(", ")))
    }

    /// The assignments that mark a row as sent, so that the old relay leaves it alone.
    pub(super) fn mark(&self, row: &str) -> Option<String> {
        let assign =
            |column: &Column, value: &str| format!("{row}{} = {value}", self.dialect.quote(&column.name));
        let now = |column: &Column| match (self.dialect, column.kind) {
            (Sqlite, Kind::Integer) => "CAST(strftime('%s', 'now') AS INTEGER)",
            _ => "CURRENT_TIMESTAMP",
        };
        let status = self.columns.status.iter().map(|status| assign(&status.column, &status.sent[0]));
        let all: Vec<_> =
            status.chain(self.columns.sent_at.iter().map(|column| assign(column, now(column)))).collect();
        (!all.is_empty()).then(|| all.join(", "))
    }

    /// The order in which the rows were written, if the table tells.
    pub(super) fn order(&self) -> Option<String> {
        let columns = self.columns;
        let key = self.of(&columns.key);
        match (&columns.order, columns.key.kind) {
            (None, Kind::Integer) => Some(key),
            (order, kind) => {
                // The rows of one transaction often share a time.
                let last = if self.dialect == Postgres && kind != Kind::Integer { "NEW.ctid" } else { &key };
                order
                    .as_ref()
                    .or(columns.created_at.as_ref())
                    .map(|column| format!("{}, {last}", self.of(column)))
            }
        }
    }

    /// The row's key as an SQL literal, or an empty result for NULL.
    pub(super) fn key_literal(&self) -> String {
        let key = self.of(&self.columns.key);
        match (self.dialect, self.columns.key.kind) {
            (Postgres, _) => format!("quote_literal({key}::text)"),
            (MySql, Kind::Integer) => key,
            (MySql, Kind::Binary) => format!("CONCAT('X''', HEX({key}), '''')"),
            (MySql, _) => format!("IF({key} IS NULL, NULL, QUOTE(CONVERT({key} USING utf8mb4)))"),
            // `quote` stops at a NUL character.
            (Sqlite, _) => format!(
                "CASE typeof({key}) WHEN 'text' THEN 'CAST(X''' || hex({key}) || ''' AS TEXT)' \
                 ELSE nullif(quote({key}), 'NULL') END"
            ),
        }
    }

    /// The row's entry in the table of idempotency keys. A key that is too long for it is hashed, and its row is kept.
    pub(super) fn receipt(&self, prefix: &str) -> String {
        let column = &self.columns.key;
        let (key, room) = (self.of(column), 255 - prefix.len());
        let text = match (self.dialect, column.kind) {
            (Postgres, _) => format!(
                "CASE WHEN octet_length({key}::text) > 2000 THEN hashtextextended({key}::text, 0)::text \
                 ELSE {key}::text END COLLATE \"C\""
            ),
            (MySql, kind) => {
                let bytes =
                    if kind == Kind::Binary { key } else { format!("CAST({} AS BINARY)", self.text(column)) };
                format!("IF(LENGTH({bytes}) > {room}, CAST(SHA2({bytes}, 256) AS BINARY), {bytes})")
            }
            (Sqlite, _) => key,
        };
        format!("({})", self.concat(prefix, &text))
    }

    /// Selects the row whose receipt `OLD` was deleted.
    pub(super) fn expired(&self, prefix: &str) -> String {
        let Column { name, kind, cast, .. } = &self.columns.key;
        let (key, start) = (self.dialect.quote(name), prefix.len() + 1);
        let rest = format!("substr(OLD.idempotency_key, {start})");
        let (row, matches) = match (self.dialect, kind) {
            (Postgres, _) => ("expired.", format!("= substr(OLD.key COLLATE \"default\", {start})::{cast}")),
            (MySql, Kind::Binary) => ("", format!("= {rest}")),
            (MySql, Kind::Integer) => ("", format!("= CAST({rest} AS DECIMAL(65))")),
            (MySql, _) if cast.is_empty() => ("", format!("= CONVERT({rest} USING utf8mb4)")),
            (MySql, _) => ("", format!("= CONVERT(CONVERT({rest} USING utf8mb4) USING {cast}")),
            (Sqlite, _) => ("", format!("IN ({rest}, substr(CAST(OLD.idempotency_key AS BLOB), {start}))")),
        };
        let is_sent = self.is_sent(row).map(|is_sent| format!(" AND {is_sent}"));
        format!("{row}{key} {matches}{}", is_sent.unwrap_or_default())
    }

    fn concat(&self, text: &str, expression: &str) -> String {
        let text = self.dialect.literal(text);
        if self.dialect == MySql {
            format!("CONCAT({text}, {expression})")
        } else {
            format!("{text} || {expression}")
        }
    }

    fn text(&self, column: &Column) -> String {
        let value = self.of(column);
        match (self.dialect, column.kind) {
            (Postgres, Kind::Binary) => format!("encode({value}, 'escape') COLLATE \"C\""),
            (Postgres, _) => format!("{value}::text COLLATE \"C\""),
            (MySql, _) => format!("CONVERT({value} USING utf8mb4)"),
            (Sqlite, _) => format!("CAST({value} AS TEXT)"),
        }
    }

    /// An identifier as text. Sixteen bytes are a UUID, and other bytes become hexadecimal digits.
    fn name(&self, column: &Column) -> String {
        let (value, text) = (self.of(column), self.text(column));
        match (self.dialect, column.kind) {
            (Postgres, Kind::Binary) => {
                let digits = format!("encode({value}, 'hex')");
                format!("CASE WHEN length({value}) = 16 THEN {digits}::uuid::text ELSE {digits} END")
            }
            (MySql, Kind::Binary) => {
                let digits = format!("LOWER(HEX({value}))");
                let uuid = [21, 17, 13, 9]
                    .iter()
                    .fold(digits.clone(), |text, at| format!("INSERT({text}, {at}, 0, '-')"));
                format!("IF(LENGTH({value}) = 16, {uuid}, {digits})")
            }
            (Sqlite, _) => {
                let groups = [(1, 4), (5, 2), (7, 2), (9, 2), (11, 6)];
                let uuid = groups
                    .map(|(at, bytes)| format!("hex(substr({value}, {at}, {bytes}))"))
                    .join(" || '-' || ");
                format!(
                    "CASE WHEN typeof({value}) <> 'blob' THEN {text} WHEN length({value}) = 16 THEN lower({uuid}) \
                     ELSE lower(hex({value})) END"
                )
            }
            _ => text,
        }
    }

    fn payload(&self, column: &Column) -> String {
        let (value, text) = (self.of(column), self.text(column));
        match (self.dialect, column.kind) {
            (Sqlite, _) => format!("CASE WHEN typeof({value}) = 'blob' THEN {value} ELSE {text} END"),
            (_, Kind::Binary) => value,
            (Postgres, _) => format!("convert_to({text}, 'UTF8')"),
            (MySql, _) => text,
        }
    }

    /// A time without a zone is in the session's. SQLite has no time type: a number is a Julian day, or counts seconds,
    /// milliseconds, microseconds or nanoseconds since 1970, depending on its size.
    fn time(&self, column: &Column) -> String {
        let value = self.of(column);
        match self.dialect {
            Postgres => format!("{value}::timestamptz"),
            MySql => value,
            Sqlite => format!(
                "CAST(CASE WHEN typeof({value}) = 'text' OR {value} + 0 < 1e7 THEN (julianday({value}) - 2440587.5) * 864e5 \
                 WHEN {value} < 1e11 THEN {value} * 1000 WHEN {value} < 1e14 THEN {value} \
                 WHEN {value} < 1e17 THEN {value} / 1000 ELSE {value} / 1000000 END AS INTEGER)"
            ),
        }
    }

    /// A JSON object of the columns that are sent as headers, without those that are NULL.
    fn named_headers(&self) -> Option<String> {
        let pair = |(name, column): &(String, Column)| {
            format!("{}, {}", self.dialect.literal(name), self.name(column))
        };
        let pairs = self.columns.named_headers.iter().map(pair).collect::<Vec<_>>().join(", ");
        (!pairs.is_empty()).then(|| match self.dialect {
            Postgres => format!("json_strip_nulls(json_build_object({pairs}))::text"),
            MySql => format!("JSON_MERGE_PATCH('{{}}', JSON_OBJECT({pairs}))"),
            Sqlite => format!("json_patch('{{}}', json_object({pairs}))"),
        })
    }
}
