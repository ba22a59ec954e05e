//! Records attempts and outcomes.
//!
//! Each transaction is one round trip, so nothing stays locked while this process is busy or frozen. It starts with
//! `fence.sql`, which aborts the rest unless the relay still holds the lanes.

use std::collections::BTreeSet;
use std::sync::Arc;

use posthaste::internal::truncate::truncate_error;
use posthaste::{
    BeginAttempt, Error, ErrorKind, Lane, Outcome, RecordRef, RelayId, SettleReport, SettleRequest,
    Settlement,
};

use crate::connection::{Purpose, ResultSet, Session, get};
use crate::error::{DEADLOCK, Failure, MAX_ATTEMPTS, OUT_OF_RANGE, WITHOUT_CHECKS};
use crate::table::value::{
    Literal, created_ts, delay, int, lane, list, null, primary_key, stored_attempts, text, uuid,
};
use crate::table::{Table, statements};

const OPERATION: &str = "settling";
/// MariaDB turns a list of 1,000 values into a join, and MySQL stops using an index for lists of many thousands.
const MAX_ROWS_PER_STATEMENT: usize = 500;

statements! { struct Sql { fence, current_tokens, begin_attempt, mark_processed, delete_settled, apply_outcomes } }

/// Writes attempts and outcomes for the relay that holds their lanes.
pub(crate) struct Settler {
    table: Arc<Table>,
    sql: Sql,
}

impl Settler {
    pub(crate) fn new(table: &Arc<Table>) -> Self {
        Self { table: table.clone(), sql: Sql::new(&table.name) }
    }

    pub(crate) async fn settle(&self, request: &SettleRequest) -> Result<SettleReport, Error> {
        if request.settlements.is_empty() {
            return Ok(SettleReport::default());
        }
        let mut report = SettleReport::default();
        let mut remaining: Vec<_> = request.settlements.iter().collect();
        remaining.sort_unstable_by_key(|it| it.record.id);
        let mut attempts = 0;
        // Retries after a deadlock, and after dropping the outcomes of lanes that the relay has lost.
        while !remaining.is_empty() {
            attempts += 1;
            let mut session = self.table.session(Purpose::Settle, OPERATION).await?;
            let settled = self.settle_in(&mut session, request, &mut report, &mut remaining).await;
            match session.finish(settled).await {
                Ok(true) => break,
                Ok(false) if attempts < 2 * MAX_ATTEMPTS => {}
                Ok(false) => {
                    return Err(Error::new(
                        ErrorKind::Unavailable,
                        "settling: lane ownership keeps changing",
                    ));
                }
                Err(failure) if failure.code() == Some(DEADLOCK) && attempts < MAX_ATTEMPTS => {}
                Err(failure) => return Err(self.table.error(OPERATION, failure)),
            }
        }
        let tokens = |it: &Settlement| (it.record.lane, it.record.token);
        let remaining: BTreeSet<_> = remaining.into_iter().map(tokens).collect();
        report.stale = request.settlements.len() - report.applied - report.gone;
        let all: BTreeSet<_> = request.settlements.iter().map(tokens).collect();
        report.stale_tokens = all.difference(&remaining).copied().collect();
        Ok(report)
    }

    async fn settle_in(
        &self,
        session: &mut Session,
        request: &SettleRequest,
        report: &mut SettleReport,
        remaining: &mut Vec<&Settlement>,
    ) -> Result<bool, Failure> {
        // A position includes the row's id. One that has a different id matches no record.
        let is_record = |it: &&&Settlement| it.record.position.minor == it.record.id.as_uuid().as_u128();
        let settlements: Vec<_> = remaining.iter().filter(is_record).copied().collect();
        let statements = self.statements(&settlements, request.delete_processed);
        let lanes = remaining.iter().map(|it| (it.record.lane, it.record.token)).collect();
        if let Some(applied) = self.fenced(session, request.relay, &lanes, &statements).await? {
            report.applied = applied;
            report.gone = remaining.len().saturating_sub(applied);
            return Ok(true);
        }
        let held = self.current_tokens(session, request.relay, &lanes).await?;
        remaining.retain(|it| held.contains(&(it.record.lane, it.record.token)));
        Ok(false)
    }

    /// Runs statements in one transaction and one round trip, if the relay holds all these lanes with these tokens.
    /// Returns the number of rows matched, or `None`, without any change, if it has lost a lane.
    async fn fenced(
        &self,
        session: &mut Session,
        relay: RelayId,
        lanes: &BTreeSet<(Lane, i64)>,
        statements: &[String],
    ) -> Result<Option<usize>, Failure> {
        let pair = |(lane, token): &(Lane, i64)| Literal::raw(format!("({},{token})", lane.0));
        let fence = self.sql.fence.bind(&[
            ("relay", uuid(relay.0)),
            ("lanes", list(lanes.iter().map(|(lane, _)| int(lane.0)))),
            ("held", list(lanes.iter().map(pair))),
            ("count", int(lanes.len() as u64)),
        ]);
        let mut result =
            session.query(&format!("START TRANSACTION;{fence};{}COMMIT", statements.concat())).await;
        if result.as_ref().is_err_and(Failure::is_invalid_stored_json) {
            let statements = statements.join(WITHOUT_CHECKS);
            result = session
                .query(&format!("ROLLBACK;START TRANSACTION;{fence};{WITHOUT_CHECKS}{statements}COMMIT"))
                .await;
        }
        match result {
            Ok(results) => Ok(Some(applied(&results))),
            Err(failure) if failure.code() == Some(OUT_OF_RANGE) => {
                session.query("ROLLBACK").await?;
                Ok(None)
            }
            Err(failure) => Err(failure),
        }
    }

    /// Those of the lanes that the relay holds, with their current tokens. Locks nothing.
    async fn current_tokens(
        &self,
        session: &mut Session,
        relay: RelayId,
        lanes: &BTreeSet<(Lane, i64)>,
    ) -> Result<BTreeSet<(Lane, i64)>, Failure> {
        let lanes = list(lanes.iter().map(|(lane, _)| int(lane.0)));
        let rows = session
            .rows(&self.sql.current_tokens.bind(&[("relay", uuid(relay.0)), ("lanes", lanes)]))
            .await?;
        rows.iter().map(|row| Ok((lane(get(row, "lane")?), get(row, "token")?))).collect()
    }

    /// The statements that write outcomes, each with its semicolon: first the processed records, then the others.
    fn statements(&self, settlements: &[&Settlement], delete_processed: bool) -> Vec<String> {
        let (processed, others): (Vec<_>, Vec<_>) =
            settlements.iter().copied().partition(|it| it.outcome == Outcome::Processed);
        let statement = if delete_processed { &self.sql.delete_settled } else { &self.sql.mark_processed };
        let processed_batches = processed.chunks(MAX_ROWS_PER_STATEMENT).map(|chunk| {
            let rows = list(chunk.iter().map(|it| primary_key(*it.record.id.as_uuid())));
            statement.bind(&[("rows", rows)]) + ";"
        });
        let rest = others
            .chunks(MAX_ROWS_PER_STATEMENT)
            .map(|chunk| self.sql.apply_outcomes.bind(&[("outcomes", outcomes(chunk))]) + ";");
        processed_batches.chain(rest).collect()
    }

    pub(crate) async fn begin_attempt(&self, attempt: &BeginAttempt) -> Result<bool, Error> {
        let operation = "recording an attempt";
        let mut session = self.table.session(Purpose::Settle, operation).await?;
        let begun = self.begin_attempt_in(&mut session, attempt).await;
        self.table.finish(session, operation, begun).await
    }

    async fn begin_attempt_in(&self, session: &mut Session, attempt: &BeginAttempt) -> Result<bool, Failure> {
        let RecordRef { id, position, lane, token } = attempt.record;
        if position.minor != id.as_uuid().as_u128() {
            return Ok(false);
        }
        let begin = self.sql.begin_attempt.bind(&[
            ("attempts", int(stored_attempts(attempt.attempts))),
            ("id", uuid(*id.as_uuid())),
            ("created_ts", int(created_ts(*id.as_uuid()))),
        ]);
        let matched = self.fenced(session, attempt.relay, &[(lane, token)].into(), &[begin + ";"]).await?;
        Ok(matched == Some(1))
    }
}

fn applied(results: &[ResultSet]) -> usize {
    let changed: u64 = results.iter().map(|result| result.affected).sum();
    usize::try_from(changed).unwrap_or_default()
}

/// The outcomes as a derived table. Its first row only sets the names and types of the columns.
fn outcomes(settlements: &[&Settlement]) -> Literal {
    let mut sql = String::from(
        "SELECT X'00000000000000000000000000000000' AS id, -1 AS created_ts, \
         0 AS kind, 0 AS attempts, 0 AS wait, _utf8mb4'' AS error",
    );
    for settlement in settlements {
        let (kind, attempts, wait, error) = match &settlement.outcome {
            Outcome::Processed => (1, None, 0, None),
            Outcome::Retry { after, attempts, error } => {
                (2, Some(*attempts), delay(*after), Some(truncate_error(error)))
            }
            Outcome::Dead { attempts, error, park: false } => {
                (3, Some(*attempts), 0, Some(truncate_error(error)))
            }
            Outcome::Dead { attempts, error, park: true } => {
                (4, Some(*attempts), 0, Some(truncate_error(error)))
            }
            Outcome::Released { attempts } => (5, Some(*attempts), 0, None),
        };
        let id = *settlement.record.id.as_uuid();
        let values = [
            uuid(id),
            int(created_ts(id)),
            int(kind),
            attempts.map_or_else(null, |attempts| int(stored_attempts(attempts))),
            int(wait),
            error.map_or_else(null, text),
        ];
        sql.push_str(" UNION ALL SELECT ");
        sql.push_str(list(values).as_sql());
    }
    Literal::raw(sql)
}
