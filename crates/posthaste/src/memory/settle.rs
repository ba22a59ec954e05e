//! Persists attempts and outcomes.

use std::time::SystemTime;

use super::table::Table;
use crate::store::{BeginAttempt, Outcome, SettleReport, SettleRequest};

pub(super) fn begin_attempt(table: &mut Table, attempt: &BeginAttempt) -> bool {
    let record = &attempt.record;
    if !table.leases.holds(attempt.relay, record.lane, record.token) {
        return false;
    }
    let Some(row) = table.pending((record.lane, record.position), record.id) else { return false };
    row.record.attempts = attempt.attempts;
    true
}

pub(super) fn settle(table: &mut Table, request: &SettleRequest, now: SystemTime) -> SettleReport {
    let mut report = SettleReport::default();
    for settlement in &request.settlements {
        let record = &settlement.record;
        let row_key = (record.lane, record.position);
        if !table.leases.holds(request.relay, record.lane, record.token) {
            report.stale += 1;
            let stale = (record.lane, record.token);
            if !report.stale_tokens.contains(&stale) {
                report.stale_tokens.push(stale);
            }
            continue;
        }
        let Some(row) = table.pending(row_key, record.id) else {
            report.gone += 1;
            continue;
        };
        row.settle(&settlement.outcome, now);
        report.applied += 1;
        if request.delete_processed && settlement.outcome == Outcome::Processed {
            table.remove(row_key);
        }
    }
    report
}
