//! Divides a limit among the tables of an outbox.

use super::request::Repair;
use crate::admin::{Action, Purge};
use crate::error::{Error, ErrorKind};
use crate::fan_out::{Table, Tables};
use crate::ops::budgets::repairs::MIN_PURGE_ROWS;
use crate::ops::merge;
use crate::ops::search::filter::Filter;
use crate::ops::search::reader::{Limits, Reader};

/// How many messages a repair may select in each table. Under a total limit, these are together the oldest that match.
pub(crate) async fn shares(tables: &[Table], limits: Limits, repair: &Repair) -> Result<Vec<usize>, Error> {
    let per_table = repair.limit.unwrap_or(usize::MAX);
    let mut left = repair.total_limit.unwrap_or(usize::MAX);
    if repair.total_limit.is_none() || tables.len() == 1 {
        return Ok(vec![per_table.min(left); tables.len()]);
    }

    let mut shares = vec![0; tables.len()];
    for state in repair.states()? {
        let filter = Filter { state: Some(state), ..repair.filter.clone() };
        let mut lists = Vec::new();
        for (table, share) in tables.iter().zip(&shares) {
            let limit = left.min(per_table - share).min(Repair::MAX_MESSAGES + 1);
            let mut scanner = repair.scan(Reader::of(table, limits), &filter, limit).await?;
            let mut ages = Vec::new();
            while !scanner.is_finished && ages.len() < limit {
                let entries = repair.step(&mut scanner, limit - ages.len()).await?;
                ages.extend(entries.iter().map(|entry| merge::age(&entry.info)));
            }
            lists.push(ages);
        }
        for (table, _) in merge::by_age(&lists, false).take(left) {
            shares[table] += 1;
            left -= 1;
        }
    }
    Ok(shares)
}

/// Each table, with the number of messages that a purge may delete from it.
///
/// # Errors
/// The error of [`Purge::check`], or the store's.
pub async fn purge_shares(tables: &Tables, purge: &Purge) -> Result<Vec<(Table, usize)>, Error> {
    purge.check()?;
    let tables = tables.readable().await?;
    let repair = Repair {
        total_limit: Some(purge.limit),
        older_than: Some(purge.older_than),
        include_dead: purge.include_dead,
        ..Repair::new(Action::Purge, Filter::default())
    };
    let limits = Limits { rows: purge.limit.clamp(MIN_PURGE_ROWS, Limits::UNTIMED.rows), ..Limits::UNTIMED };
    let shares = match shares(&tables, limits, &repair).await {
        // The store cannot search.
        Err(error) if error.kind() == ErrorKind::InvalidInput => vec![purge.limit; tables.len()],
        result => result?,
    };

    Ok(tables.into_iter().zip(shares).collect())
}
