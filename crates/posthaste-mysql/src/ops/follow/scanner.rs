//! Reads the ids and positions of rows, with or without those of open transactions.

use std::collections::HashSet;
use std::ops::RangeInclusive;
use std::sync::Arc;

use mysql_async::Row;
use posthaste::internal::Transfer;
use posthaste::internal::follow::{Arrival, MAX_ROWS};
use posthaste::internal::positions::Positions;
use posthaste::{Error, MessageId};
use uuid::Uuid;

use super::{OPERATION, SECOND};
use crate::connection::{Purpose, get, get_uuid, missing_result};
use crate::error::Failure;
use crate::table::value::{Literal, int, limit, list, null, time, uuid};
use crate::table::{Order, Table, statements};

statements! { struct Sql { by_sequence, by_time, head, newest_pending } }

/// The ranges in one statement.
const MAX_RANGES: usize = 128;
/// The search for uncommitted rows ends after this many committed ones.
const MAX_PENDING: usize = 50_000;
/// How far the time in a scheduled row's id may be from its enqueue time.
const ID_TOLERANCE: i64 = 5 * SECOND;

#[derive(Clone, Copy)]
pub(super) enum Visibility {
    Committed,
    Uncommitted,
}

/// The end of the table, including uncommitted rows.
#[derive(Clone, Copy)]
pub(super) struct Head {
    pub(super) position: i64,
    /// The enqueue time of the last row, or zero.
    pub(super) created: i64,
    pub(super) now: i64,
}

pub(super) struct Scanner {
    table: Arc<Table>,
    sql: Sql,
    pub(super) order: Order,
    lanes: Vec<i64>,
}

impl Scanner {
    pub(super) async fn new(table: Arc<Table>, order: Order) -> Result<Self, Error> {
        let mut scanner = Self { sql: Sql::new(&table.name), table, order, lanes: Vec::new() };
        let lane_numbers = scanner.table.sql.lane_numbers.text();
        scanner.lanes = scanner.query(&lane_numbers, Visibility::Committed, |row| get(row, "lane")).await?;
        Ok(scanner)
    }

    pub(super) async fn head(&self) -> Result<Head, Error> {
        let statement = match self.order {
            Order::Sequence => &self.sql.head,
            Order::Time => &self.table.sql.clock,
        };
        let decode = |row: &Row| {
            let now = get(row, "now")?;
            Ok(match self.order {
                Order::Sequence => Head { position: get(row, "major")?, created: get(row, "created")?, now },
                Order::Time => Head { position: now, created: 0, now },
            })
        };
        let head = self.query(&statement.text(), Visibility::Uncommitted, decode).await?.pop();
        head.ok_or_else(|| self.table.error(OPERATION, missing_result()))
    }

    /// The newest rows of open transactions, and some that commit during the call.
    pub(super) async fn uncommitted(&self) -> Result<Vec<Arrival>, Error> {
        let statement = |lowest, rows| {
            self.order.bind(&self.sql.newest_pending, &[("lowest", uuid(lowest)), ("limit", limit(rows))])
        };
        let committed =
            self.query(&statement(Uuid::nil(), MAX_PENDING), Visibility::Committed, decode).await?;
        let lowest = committed.get(MAX_PENDING - 1).map_or(Uuid::nil(), |row| *row.id.as_uuid());
        let committed: HashSet<_> = committed.iter().map(|row| row.id).collect();

        let mut rows = self.query(&statement(lowest, MAX_ROWS), Visibility::Uncommitted, decode).await?;
        rows.retain(|row| !committed.contains(&row.id));
        Ok(rows)
    }

    /// The rows at these positions. With [`MAX_ROWS`] or more, the result is incomplete.
    pub(super) async fn rows(
        &self,
        positions: &Positions,
        visibility: Visibility,
        now: i64,
    ) -> Result<Vec<Arrival>, Error> {
        let ranges: Vec<_> = positions.ranges().collect();
        let mut rows = Vec::new();
        for chunk in ranges.chunks(MAX_RANGES) {
            rows.extend(self.query(&self.statement(chunk, now), visibility, decode).await?);
            if rows.len() >= MAX_ROWS {
                break;
            }
        }
        Ok(rows)
    }

    fn statement(&self, ranges: &[RangeInclusive<i64>], now: i64) -> String {
        let origin = format!("JSON_UNQUOTE(JSON_EXTRACT(t.headers, '$.\"{}\"'))", Transfer::POSITION_HEADER);
        let origin = if self.table.is_branch { Literal::raw(origin) } else { null() };
        let mut values = vec![("origin", origin), ("limit", limit(MAX_ROWS))];
        if self.order == Order::Sequence {
            values
                .push(("ranges", between("seq", ranges.iter().map(|it| [*it.start(), *it.end()].map(int)))));
            return self.sql.by_sequence.bind(&values);
        }

        let times =
            || ranges.iter().map(|it| [*it.start(), *it.end()].map(|at| at.clamp(SECOND, now + SECOND)));
        let ids = times().map(|[start, end]| [start - ID_TOLERANCE, end + ID_TOLERANCE].map(first_id_at));
        values.push(("ids", between("id", ids)));
        values.push(("ranges", between("created_at", times().map(|bounds| bounds.map(time)))));
        values.push(("lanes", list(self.lanes.iter().copied().map(int))));
        self.order.bind(&self.sql.by_time, &values)
    }

    async fn query<T>(
        &self,
        sql: &str,
        visibility: Visibility,
        decode: impl Fn(&Row) -> Result<T, Failure>,
    ) -> Result<Vec<T>, Error> {
        let rows = match visibility {
            Visibility::Committed => self.table.scan(OPERATION, sql).await?,
            Visibility::Uncommitted => {
                let mut session = self.table.session(Purpose::Other, OPERATION).await?;
                let rows = session.uncommitted_rows(sql).await;
                self.table.finish(session, OPERATION, rows).await?
            }
        };
        rows.iter()
            .map(decode)
            .collect::<Result<_, _>>()
            .map_err(|failure| self.table.error(OPERATION, failure))
    }
}

/// The condition that a column lies within one of these pairs of bounds.
fn between(column: &str, bounds: impl Iterator<Item = [Literal; 2]>) -> Literal {
    let conditions =
        bounds.map(|[low, high]| format!("t.{column} BETWEEN {} AND {}", low.as_sql(), high.as_sql()));
    Literal::raw(conditions.collect::<Vec<_>>().join(" OR "))
}

/// The lowest id with this creation time. An id begins with 48 bits of milliseconds.
fn first_id_at(micros: i64) -> Literal {
    let millis = u128::try_from(micros / 1_000).unwrap_or(0);
    uuid(Uuid::from_u128(millis << 80))
}

fn decode(row: &Row) -> Result<Arrival, Failure> {
    let origin = get::<String>(row, "origin").ok().and_then(|text| text.parse().ok());
    let position = get::<Option<i64>>(row, "major")?.unwrap_or(0);
    Ok(Arrival { id: MessageId::from_stored(get_uuid(row, "id")?), position, origin })
}
