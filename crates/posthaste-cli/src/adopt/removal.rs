//! The statements that drop the triggers of an adoption, whatever their names and tables are now.

use std::collections::BTreeSet;

use super::files::sql;
use super::registry::{Adoption, is_same};
use super::triggers::{Role, Trigger};
use crate::database::dialect::{Dialect, Values, fill};
use crate::database::session::{Fault, Name, Session};
use crate::failure::Failure;

pub(super) struct Removal {
    dialect: Dialect,
    /// The outbox's schema.
    home: String,
    names: Values,
    triggers: Vec<(Role, Trigger)>,
}

impl Removal {
    pub(super) async fn find(session: &mut Session, adoption: &Adoption) -> Result<Self, Fault> {
        let mut triggers = Trigger::of(session, adoption).await?;
        if let Some((_, Trigger { name, table, .. })) =
            triggers.iter().find(|(role, _)| *role == Role::Caller)
        {
            let routine = adoption.object("enqueue");
            let text =
                format!("the trigger {name} on {table} uses {routine}, but Posthaste did not create it");
            return Err(Failure::bad_input(text).hint("change or drop that trigger first").into());
        }

        // If MySQL is interrupted, no trigger may be left that marks rows which are not forwarded.
        triggers.sort_by_key(|(role, _)| *role != Role::Mark);
        Ok(Self {
            dialect: session.dialect,
            home: session.own("").schema,
            names: adoption.names(session),
            triggers,
        })
    }

    fn forwarding(&self) -> impl Iterator<Item = &Trigger> {
        self.triggers.iter().filter(|(role, _)| *role != Role::Prune).map(|(_, trigger)| trigger)
    }

    /// The tables with triggers for new rows, other than `table`.
    pub(super) fn other_tables(&self, table: &Name) -> BTreeSet<&Name> {
        self.forwarding().map(|it| &it.table).filter(|other| !is_same(self.dialect, other, table)).collect()
    }

    pub(super) fn warnings(&self, table: &Name) -> Vec<String> {
        let warning = |other| {
            format!(
                "this removes the triggers of {table} from {other}, whose new rows are then not published"
            )
        };
        self.other_tables(table).into_iter().map(warning).collect()
    }

    /// Drops the triggers for new rows.
    pub(super) fn drop_forwarding(&self) -> Vec<String> {
        self.drop_all(self.forwarding(), sql!(self.dialect, "drop_forward"))
    }

    pub(super) fn drop_pruning(&self) -> Vec<String> {
        let found = self.triggers.iter().filter(|(role, _)| *role == Role::Prune);
        self.drop_all(found.map(|(_, trigger)| trigger), sql!(self.dialect, "drop_prune"))
    }

    /// Drops the triggers of one table, and keeps the objects that other tables need.
    pub(super) fn drop_from(&self, table: &Name) -> Vec<String> {
        let found = self.forwarding().filter(|it| is_same(self.dialect, &it.table, table));
        found.map(|trigger| self.drop_trigger(trigger)).collect()
    }

    /// Drops the triggers that were found, and then runs `template`. The template drops the original names, which a
    /// printed script needs if it runs in another database.
    fn drop_all<'a>(&self, found: impl Iterator<Item = &'a Trigger>, template: &str) -> Vec<String> {
        let drop_one = |trigger: &Trigger| match self.dialect {
            Dialect::Postgres => {
                format!("DROP FUNCTION IF EXISTS {}() CASCADE", trigger.function.qualified(self.dialect))
            }
            Dialect::MySql | Dialect::Sqlite => self.drop_trigger(trigger),
        };
        let mut seen = BTreeSet::new();
        found.map(drop_one).chain(fill(template, &self.names)).filter(|it| seen.insert(it.clone())).collect()
    }

    fn drop_trigger(&self, trigger: &Trigger) -> String {
        if self.dialect == Dialect::Postgres {
            let name = self.dialect.quote(&trigger.name);
            return format!("DROP TRIGGER IF EXISTS {name} ON {}", trigger.table.qualified(self.dialect));
        }

        format!("DROP TRIGGER IF EXISTS {}", self.relative(&trigger.table.schema, &trigger.name))
    }

    /// An item of MySQL's `LOCK TABLES`.
    pub(super) fn write_lock(&self, table: &Name) -> String {
        format!("{} WRITE", self.relative(&table.schema, &table.table))
    }

    /// Quotes and qualifies a name. Omits the outbox's database, so that a printed script can run in a copy of it.
    fn relative(&self, schema: &str, name: &str) -> String {
        let schema = if schema == self.home { "" } else { schema };
        Name { schema: schema.to_owned(), table: name.to_owned() }.qualified(self.dialect)
    }
}
