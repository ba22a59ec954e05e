//! What an outbox must hold, and what its destinations must have received. Tenants all have the same.

use std::collections::BTreeMap;

/// A message, or its copy for one destination.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Row {
    /// Its event type: the name of its key, a dot, and its number in that key.
    pub(super) message: String,
    pub(super) destination: Option<String>,
    pub(super) state: String,
}

impl Row {
    pub(super) fn key(&self) -> &str {
        self.message.split_once('.').unwrap().0
    }
}

#[derive(Debug, Default)]
pub(super) struct Ledger {
    /// In order of commit.
    pub(super) rows: Vec<Row>,
    /// How often each destination has accepted each message.
    pub(super) received: BTreeMap<(String, String), usize>,
}

impl Ledger {
    pub(super) fn commit(&mut self, message: String, state: &str) {
        self.rows.push(Row { message, destination: None, state: state.to_owned() });
    }

    /// Records a drain along a route. `trouble` is a destination, and the state in which its messages end.
    pub(super) fn deliver(&mut self, route: &[&str], trouble: Option<(&str, &str)>) {
        for row in std::mem::take(&mut self.rows) {
            if route.len() > 1 && row.destination.is_none() && row.state == "ready" {
                self.rows.extend(
                    route.iter().map(|name| Row { destination: Some((*name).to_owned()), ..row.clone() }),
                );
            } else {
                self.rows.push(row);
            }
        }
        for row in self.rows.iter_mut().filter(|row| row.state == "ready") {
            let destination = row.destination.as_deref().unwrap_or(route[0]);
            match trouble {
                Some((troubled, state)) if troubled == destination => state.clone_into(&mut row.state),
                _ if route.contains(&destination) => {
                    *self.received.entry((destination.to_owned(), row.message.clone())).or_default() += 1;
                    "processed".clone_into(&mut row.state);
                }
                _ => {}
            }
        }
    }

    /// Changes the state of a key's rows, and returns their number.
    pub(super) fn change(&mut self, key: &str, from: &str, to: &str) -> usize {
        let mut count = 0;
        for row in self.rows.iter_mut().filter(|row| row.key() == key && row.state == from) {
            to.clone_into(&mut row.state);
            count += 1;
        }
        count
    }

    /// Deletes up to `limit` of the oldest rows in a state, and returns their number.
    pub(super) fn delete(&mut self, state: &str, limit: usize) -> usize {
        self.rows.extract_if(.., |row| row.state == state).take(limit).count()
    }

    pub(super) fn count(&self, state: &str) -> usize {
        self.rows.iter().filter(|row| row.state == state).count()
    }
}
