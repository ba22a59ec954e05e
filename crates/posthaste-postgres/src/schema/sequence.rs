//! Detection of a sequence that lags behind its table, as after logical replication, which does not copy sequences.

use posthaste::dialect::literal;
use posthaste::{Error, Page};
use tokio::time::Instant;

use crate::connection::session::Purpose;
use crate::store::handle::Inner;

impl Inner {
    /// Describes the lag and its fix, if there is one.
    pub(crate) async fn sequence_lag(&self) -> Result<Option<String>, Error> {
        let operation = "checking the sequence";
        let rows = self.run(Purpose::Other, operation, &self.sql.sequence_lag, &[]).await?;
        let Some(row) = rows.first() else { return Ok(None) };
        let (name, highest): (&str, i64) = (row.get("name"), row.get("highest"));
        // Only the sequence itself shows its value between a restart and its first use.
        let issued = format!("SELECT last_value - (NOT is_called)::integer FROM {name}");
        let issued =
            self.run(Purpose::Other, operation, &issued, &[]).await?.first().map(|row| row.get::<_, i64>(0));
        Ok(issued.filter(|issued| *issued < highest).map(|issued| {
            self.sequence_warning(&format!("it is at {issued}, and a message has seq {highest}"))
        }))
    }

    /// Remembers which message a page has at each position, and warns of two at one. That takes no privilege on the
    /// sequence.
    pub(crate) fn note_returned(&self, page: &Page) {
        let mut rewinds = self.rewinds();
        for record in &page.records {
            rewinds.returned.insert(record.position.major, record.id);
        }
        let duplicate = page.records.iter().find(|it| rewinds.returned.conflicts(it.position.major, it.id));
        if let Some(record) = duplicate.filter(|_| rewinds.may_warn(Instant::now())) {
            let evidence = format!("two pending messages have seq {}", record.position.major);
            tracing::warn!("{}", self.sequence_warning(&evidence));
        }
    }

    fn sequence_warning(&self, evidence: &str) -> String {
        let table = self.table.qualified("");
        format!(
            "the sequence of {table} fell behind the table ({evidence}), so new messages can overtake older ones of \
             their key; run `SELECT setval(pg_get_serial_sequence({}, 'seq'), max(seq)) FROM {table}`",
            literal(&table)
        )
    }
}
