//! The prepared statements of one connection.

use std::collections::HashMap;

/// Each statement costs memory in the server, and the outboxes of a shared pool come and go. An idle outbox repeats
/// five statements, so the default pool has room for the statements of about 750 outboxes.
const CAPACITY: usize = 256;

/// A cache by SQL text that evicts the least recently used statement. Dropping a statement deallocates it.
pub(super) struct StatementCache<S> {
    /// Each statement with the value of `uses` at its last use.
    statements: HashMap<String, (S, u64)>,
    uses: u64,
}

impl<S: Clone> StatementCache<S> {
    pub(super) fn new() -> Self {
        Self { statements: HashMap::new(), uses: 0 }
    }

    pub(super) fn get(&mut self, sql: &str) -> Option<S> {
        let (statement, last_use) = self.statements.get_mut(sql)?;
        self.uses += 1;
        *last_use = self.uses;
        Some(statement.clone())
    }

    pub(super) fn insert(&mut self, sql: &str, statement: S) {
        if self.statements.len() >= CAPACITY {
            let oldest = self.statements.values().map(|(_, last_use)| *last_use).min();
            self.statements.retain(|_, (_, last_use)| Some(*last_use) != oldest);
        }
        self.uses += 1;
        self.statements.insert(sql.to_owned(), (statement, self.uses));
    }
}

#[test]
fn least_recently_used_statement_is_evicted() {
    let mut cache = StatementCache::new();
    for number in 0..=CAPACITY {
        cache.insert(&number.to_string(), number);
        assert_eq!(cache.get("0"), Some(0));
    }
    assert_eq!((cache.get("1"), cache.get("2"), cache.statements.len()), (None, Some(2), CAPACITY));
}
