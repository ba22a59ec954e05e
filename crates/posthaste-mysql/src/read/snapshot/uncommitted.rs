//! Finds rows of open transactions in the ranges that a snapshot has scanned, so that the relay resumes before them.

use std::collections::HashSet;

use posthaste::{Position, Reached, ReadRequest};

use crate::connection::ResultSet;
use crate::error::Failure;
use crate::read::rows::decode::{RowId, take};
use crate::read::snapshot::scanner::SnapshotScanner;
use crate::table::{MAX_ARMS, Order};

/// A lane with fewer unscheduled rows is cheaper to scan again than to check.
const MIN_ROWS: usize = 256;

/// Computes [`Fetched::uncommitted`](posthaste::Fetched::uncommitted) by scanning the index at READ UNCOMMITTED after
/// the snapshot has ended. An entry that the snapshot did not show counts as uncommitted.
pub(crate) struct UncommittedCheck {
    pub(crate) statements: Vec<String>,
    /// For each scan, the rows that the snapshot showed.
    visible: Vec<HashSet<Position>>,
    uncommitted: Vec<Option<Position>>,
}

impl UncommittedCheck {
    pub(crate) fn new(
        scanner: &SnapshotScanner,
        order: Order,
        request: &ReadRequest,
        reached: &[Reached],
        listed: &[(usize, Position)],
    ) -> Self {
        let mut visible = vec![HashSet::new(); reached.len()];
        for (scan, position) in listed {
            visible[*scan].insert(*position);
        }
        let (mut uncommitted, mut arms) = (vec![None; reached.len()], Vec::new());
        for (index, (scan, reached)) in request.scans.iter().zip(reached).enumerate() {
            if reached.end && scan.after.is_none() && visible[index].len() < MIN_ROWS {
                uncommitted[index] = Some(Position::START);
            } else if reached.end || reached.position.is_some() {
                let until = if reached.end { scan.until } else { reached.position };
                let range = order.between(scan.after, until);
                arms.push(scanner.arm(order, (index, scan.lane), range, visible[index].len() + 1, ""));
            }
        }
        let index_scan = |arms: &[String]| {
            format!("SET TRANSACTION ISOLATION LEVEL READ UNCOMMITTED;{}", arms.join(" UNION ALL "))
        };
        Self { statements: arms.chunks(MAX_ARMS).map(index_scan).collect(), visible, uncommitted }
    }

    /// Decodes the results of the statements.
    pub(crate) fn finish(self, results: Vec<ResultSet>) -> Result<Vec<Option<Position>>, Failure> {
        let Self { visible, mut uncommitted, .. } = self;
        for mut row in results.into_iter().flat_map(|result| result.rows) {
            let (scan, position) = (take::<usize>(&mut row, 0)?, RowId::decode(&mut row)?.position);
            if !visible[scan].contains(&position) && uncommitted[scan].is_none_or(|first| position < first) {
                uncommitted[scan] = Some(position);
            }
        }
        Ok(uncommitted)
    }
}
