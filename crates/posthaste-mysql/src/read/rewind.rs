//! Detects that positions up to a horizon are being taken again, as after `TRUNCATE` or a step of the clock.
//!
//! With a sequence, the check remembers *witnesses*: the table's first row, and its last row up to the horizon. While
//! that last row exists, no lower number can be taken again. Rows are only compared for equality, so no value that a
//! producer sets has to be correct.

use mysql_async::Row;
use uuid::Uuid;

use crate::connection::{ResultSet, Session, first, get, get_uuid};
use crate::error::Failure;
use crate::table::value::int;
use crate::table::{Table, statements};

statements! { struct Sql { first_sequence, last_sequence, last_row_up_to, table_definition } }

/// A row, told apart from any later one with the same sequence number.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Witness {
    seq: i64,
    id: Uuid,
    created: i64,
}

impl Witness {
    fn decode(rows: &[Row]) -> Result<Option<Self>, Failure> {
        let Some(row) = rows.first() else { return Ok(None) };
        Ok(Some(Self { seq: get(row, "seq")?, id: get_uuid(row, "id")?, created: get(row, "created")? }))
    }
}

/// The highest position that had been taken at some time, with the evidence that it is still valid.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Horizon {
    /// The server's time, in microseconds.
    Time {
        now: i64,
    },
    Sequence(SequenceHorizon),
}

#[derive(Debug, Clone, Copy)]
pub(crate) struct SequenceHorizon {
    seq: i64,
    /// The table's first row when the earliest horizon was read.
    first: Option<Witness>,
    /// The last row up to `seq` at the most recent check.
    last: Option<Witness>,
    /// Whether a read has found no unscheduled row up to `seq`. Reading the lanes again then costs nothing.
    is_drained: bool,
}

impl Horizon {
    pub(crate) fn major(self) -> i64 {
        match self {
            Self::Time { now } => now - 1,
            Self::Sequence(horizon) => horizon.seq,
        }
    }

    /// Notes the lowest position of an unscheduled pending row in the whole table.
    pub(crate) fn note_first_ready(&mut self, major: Option<i64>) {
        if let Self::Sequence(horizon) = self {
            horizon.is_drained = major.is_none_or(|seq| seq > horizon.seq);
        }
    }
}

/// The result of a check.
pub(crate) enum Verdict {
    /// No position has been taken again. The horizon has the current evidence.
    Valid(Horizon),
    /// The evidence is gone, and it is cheaper to read the lanes again than to look for more.
    Unknown,
    Rewound,
}

/// Reads and checks the horizons of one outbox.
pub(crate) struct RewindDetector {
    sql: Sql,
    clock: String,
}

impl RewindDetector {
    pub(crate) fn new(table: &Table) -> Self {
        Self { sql: Sql::new(&table.name), clock: table.sql.clock.text() }
    }

    pub(crate) async fn read_time(&self, session: &mut Session) -> Result<Horizon, Failure> {
        let clock = session.rows(&self.clock).await?;
        Ok(Horizon::Time { now: first(&clock, "now")? })
    }

    /// Reads the horizon of a sequence. It is never lower than a `known` one, because deleting rows frees no number.
    pub(crate) async fn read_sequence(
        &self,
        session: &mut Session,
        known: Option<Horizon>,
    ) -> Result<Horizon, Failure> {
        let last = witness(session, &self.sql.last_sequence.text()).await?;
        let seq = last.map_or(0, |row| row.seq);

        let first = match known {
            Some(known) if known.major() >= seq => return Ok(known),
            Some(Horizon::Sequence(SequenceHorizon { first: Some(row), .. })) => Some(row),
            _ => witness(session, &self.sql.first_sequence.text()).await?,
        };
        Ok(Horizon::Sequence(SequenceHorizon { seq, first, last, is_drained: false }))
    }

    /// The statement that begins a check. It must run at READ UNCOMMITTED, after the read that it validates.
    pub(crate) fn statement(&self, known: Horizon) -> String {
        match known {
            Horizon::Time { .. } => self.clock.clone(),
            Horizon::Sequence(known) => self.last_row_up_to(known.seq),
        }
    }

    /// Completes a check, given the result of its statement.
    pub(crate) async fn judge(
        &self,
        session: &mut Session,
        known: Horizon,
        result: &ResultSet,
    ) -> Result<Verdict, Failure> {
        match known {
            Horizon::Time { now } if first::<i64>(&result.rows, "now")? < now => Ok(Verdict::Rewound),
            Horizon::Time { .. } => Ok(Verdict::Valid(known)),
            Horizon::Sequence(known) => {
                self.judge_sequence(session, known, Witness::decode(&result.rows)?).await
            }
        }
    }

    async fn judge_sequence(
        &self,
        session: &mut Session,
        known: SequenceHorizon,
        last: Option<Witness>,
    ) -> Result<Verdict, Failure> {
        let valid = Verdict::Valid(Horizon::Sequence(SequenceHorizon { last, ..known }));
        // Without a row up to the horizon, a cursor has nothing to hide.
        let Some(row) = last.filter(|_| last != known.last) else { return Ok(valid) };
        if known.last.is_none_or(|previous| row.seq >= previous.seq) {
            return Ok(Verdict::Rewound);
        }

        // The witness has been deleted. The row before it may be an old one, or one of a refilled table.
        if known.is_drained {
            return Ok(Verdict::Unknown);
        }
        match self.next_number(session).await? {
            None => Ok(Verdict::Unknown),
            Some(next) if next <= known.seq => Ok(Verdict::Rewound),
            Some(_) if self.has_new_first_row(session, known.first).await? => Ok(Verdict::Rewound),
            Some(_) => Ok(valid),
        }
    }

    /// The number that the next row will get, unless the server does not show it.
    async fn next_number(&self, session: &mut Session) -> Result<Option<i64>, Failure> {
        match session.rows(&self.sql.table_definition.text()).await {
            Ok(rows) => {
                Ok(auto_increment(&String::from_utf8_lossy(&first::<Vec<u8>>(&rows, "Create Table")?)))
            }
            Err(failure) if failure.is_fatal() => Err(failure),
            // A proxy may refuse the statement.
            Err(_) => Ok(None),
        }
    }

    /// Whether the table has been filled again from its start. Its counter may have passed the horizon already.
    async fn has_new_first_row(
        &self,
        session: &mut Session,
        known: Option<Witness>,
    ) -> Result<bool, Failure> {
        let Some(known) = known else { return Ok(false) };
        let found = witness(session, &self.last_row_up_to(known.seq)).await?;
        Ok(found.is_some_and(|row| row != known))
    }

    fn last_row_up_to(&self, seq: i64) -> String {
        self.sql.last_row_up_to.bind(&[("seq", int(seq))])
    }
}

/// Selects a witness, whether it is committed or not.
async fn witness(session: &mut Session, sql: &str) -> Result<Option<Witness>, Failure> {
    Witness::decode(&session.uncommitted_rows(sql).await?)
}

/// The counter in a table's definition. It directly follows the engine, before any comment.
fn auto_increment(definition: &str) -> Option<i64> {
    let options = definition.lines().find(|line| line.starts_with(") "))?;
    let mut words = options.split(' ').skip_while(|word| !word.starts_with("ENGINE="));
    words.nth(1)?.strip_prefix("AUTO_INCREMENT=")?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_counter_is_read_from_the_table_options_only() {
        let columns =
            "CREATE TABLE `outbox` (\n  `seq` bigint AUTO_INCREMENT COMMENT 'ENGINE=x AUTO_INCREMENT=1'\n";
        for (options, expected) in [
            (") ENGINE=InnoDB AUTO_INCREMENT=42 DEFAULT CHARSET=utf8mb4\n PARTITION BY RANGE (a)", Some(42)),
            (") /*!50100 TABLESPACE `shop` */ ENGINE=InnoDB AUTO_INCREMENT=7", Some(7)),
            (") ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COMMENT=' AUTO_INCREMENT=9 '", None),
            (")", None),
        ] {
            assert_eq!(auto_increment(&format!("{columns}{options}")), expected, "{options}");
        }
    }
}
