//! Finds rows of open transactions in the ranges that a snapshot has scanned, so that the relay resumes before them.

use std::collections::HashSet;

use posthaste::{Position, Reached, ReadRequest};

use crate::connection::Session;
use crate::error::Failure;
use crate::order::Order;
use crate::row::{RowId, take};
use crate::schedule::MAX_ARMS;
use crate::store::Inner;
use crate::value::{Literal, int, limit};

/// A lane with fewer ready rows is cheaper to scan again than to check.
const MIN_ROWS: usize = 256;

impl Inner {
    /// Computes [`Fetched::uncommitted`](posthaste::Fetched::uncommitted) by walking the index without a snapshot.
    pub(crate) async fn find_uncommitted(
        &self,
        session: &mut Session,
        order: Order,
        request: &ReadRequest,
        reached: &[Reached],
        listed: &[(usize, Position)],
    ) -> Result<Vec<Option<Position>>, Failure> {
        let mut visible = vec![HashSet::new(); reached.len()];
        for (scan, position) in listed {
            visible[*scan].insert(*position);
        }
        let (mut uncommitted, mut arms) = (vec![None; reached.len()], Vec::new());
        for (index, (scan, reached)) in request.scans.iter().zip(reached).enumerate() {
            if reached.end && scan.after.is_none() && visible[index].len() < MIN_ROWS {
                uncommitted[index] = Some(Position::START);
            } else if reached.end || reached.position.is_some() {
                arms.push(
                    order.bind(
                        &self.sql.places,
                        &[
                            ("scan", limit(index)),
                            ("key_columns", Literal::made(String::new())),
                            ("lane", int(scan.lane.0)),
                            (
                                "stretch",
                                order.between(
                                    scan.after,
                                    if reached.end { scan.until } else { reached.position },
                                ),
                            ),
                            ("most", limit(visible[index].len() + 1)),
                        ],
                    ),
                );
            }
        }
        for arms in arms.chunks(MAX_ARMS) {
            let sql =
                format!("SET TRANSACTION ISOLATION LEVEL READ UNCOMMITTED;{}", arms.join(" UNION ALL "));
            for mut row in session.ask(&sql).await?.into_iter().flat_map(|answer| answer.rows) {
                let (scan, position) = (take::<usize>(&mut row, 0)?, RowId::decode(&mut row)?.position);
                if !visible[scan].contains(&position)
                    && uncommitted[scan].is_none_or(|first| position < first)
                {
                    uncommitted[scan] = Some(position);
                }
            }
        }
        Ok(uncommitted)
    }
}
