//! Server settings that need an operator's attention.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use posthaste::Error;
use posthaste::dialect::checks::multi_primary_warning;

use crate::connection::{Purpose, get};
use crate::table::{Table, statements};

const OPERATION: &str = "checking the server";

statements! { struct Sql { statement_binlog } }

/// Detects statement-based logging and multi-primary clusters.
pub(crate) struct Warnings {
    table: Arc<Table>,
    sql: Sql,
    /// Whether the check for a multi-primary cluster has run, and its result was logged or returned to a caller.
    has_warned: AtomicBool,
}

impl Warnings {
    pub(crate) fn new(table: &Arc<Table>) -> Self {
        Self { table: table.clone(), sql: Sql::new(&table.name), has_warned: AtomicBool::new(false) }
    }

    pub(crate) async fn all(&self) -> Result<Vec<String>, Error> {
        let binlog = self.statement_binlog().await?;
        // A proxy may refuse the statement.
        Ok(binlog.into_iter().chain(self.multi_primary().await.ok().flatten()).collect())
    }

    pub(crate) async fn statement_binlog(&self) -> Result<Option<String>, Error> {
        let rows = self.table.query(Purpose::Other, OPERATION, &self.sql.statement_binlog.text()).await?;
        let warning = "relays cannot write to a logged database with binlog_format=STATEMENT; run \
                       `SET GLOBAL binlog_format = 'ROW'` (or 'MIXED') and change the server's configuration to match";
        Ok(rows.first().map(|_| warning.to_owned()))
    }

    pub(crate) async fn multi_primary(&self) -> Result<Option<String>, Error> {
        let rows =
            self.table.query(Purpose::Other, OPERATION, include_str!("multi_primary_settings.sql")).await?;
        self.has_warned.store(true, Ordering::Relaxed);
        let variable = |row| Some((get(row, "Variable_name").ok()?, get(row, "Value").ok()?));
        Ok(multi_primary_sign(&rows.iter().filter_map(variable).collect()).map(multi_primary_warning))
    }

    /// Warns once, for an embedded relay whose program does not ask for warnings.
    pub(crate) async fn log_multi_primary(&self) {
        if !self.has_warned.load(Ordering::Relaxed)
            && let Ok(Some(warning)) = self.multi_primary().await
        {
            tracing::warn!("{warning}");
        }
    }
}

fn multi_primary_sign(variables: &BTreeMap<String, String>) -> Option<&'static str> {
    let value = |name: &str| variables.get(name).map_or("", String::as_str);
    // Percona XtraDB Cluster has `wsrep_on` only for sessions.
    if !["", "none"].contains(&value("wsrep_provider")) && value("wsrep_on") != "OFF" {
        Some("the server is a node of a multi-primary Galera cluster")
    } else if !value("group_replication_group_name").is_empty() {
        (value("group_replication_single_primary_mode") == "OFF")
            .then_some("Group Replication is in multi-primary mode")
    } else {
        (!["", "1"].contains(&value("auto_increment_increment")))
            .then_some("auto_increment_increment is above 1, as in multi-primary replication")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clusters_with_several_primaries_are_recognized() {
        for (variables, sign) in [
            ("wsrep_on=OFF wsrep_provider=none auto_increment_increment=1", None),
            ("wsrep_on=OFF wsrep_provider=galera.so", None),
            ("wsrep_on=ON wsrep_provider=galera.so", Some("Galera")),
            ("wsrep_provider=galera.so", Some("Galera")),
            ("group_replication_group_name=g group_replication_single_primary_mode=OFF", Some("Group")),
            (
                "group_replication_group_name=g group_replication_single_primary_mode=ON auto_increment_increment=7",
                None,
            ),
            ("group_replication_group_name= group_replication_single_primary_mode=OFF", None),
            ("auto_increment_increment=2", Some("auto_increment_increment")),
        ] {
            let pairs = variables.split(' ').filter_map(|pair| pair.split_once('='));
            let found = multi_primary_sign(&pairs.map(|(name, value)| (name.into(), value.into())).collect());
            assert_eq!(found.is_some(), sign.is_some(), "{variables}");
            assert!(found.unwrap_or_default().contains(sign.unwrap_or_default()), "{variables}");
        }
    }
}
