//! The optional trigger that wakes an idle relay after a plain `INSERT`.

use posthaste::dialect::checks::Routine;
use tokio_postgres::Client;
use tokio_postgres::types::Type;

use crate::error::Failure;
use crate::schema::additions::enqueue_function::routine_state;
use crate::store::handle::Inner;
use crate::table::sql::dollar_quote;

/// The function of an installed trigger.
pub(crate) struct WakeFunction {
    /// Qualified and quoted.
    pub(crate) name: String,
    pub(crate) state: Routine,
}

impl Inner {
    /// The released script, with the current function in place of its own.
    pub(crate) fn wake_trigger_sql(&self) -> String {
        let trigger = include_str!("../migrations/wake_trigger.sql").lines().next_back().unwrap_or_default();
        let function = self.wake_function_sql(&self.table.qualified("call"));
        format!("{function}{}\n", self.table.fill_names(trigger, 0))
    }

    fn wake_function_sql(&self, name: &str) -> String {
        let template = include_str!("wake_function.sql");
        let template = template.replace("$call$", &dollar_quote("call", &self.table.to_string()));
        template.split("{function}").map(|part| self.table.fill_names(part, 0)).collect::<Vec<_>>().join(name)
    }

    /// `None` if the outbox has no wake trigger.
    pub(crate) async fn wake_function(&self, client: &Client) -> Result<Option<WakeFunction>, Failure> {
        let sql = include_str!("find_wake_function.sql");
        let rows = client.query_typed(sql, &[(&self.table.to_string(), Type::TEXT)]).await?;
        Ok(rows.first().map(|row| WakeFunction {
            name: row.get("name"),
            state: routine_state(row, "TG_TABLE_SCHEMA", &self.table.qualified("wake")),
        }))
    }

    /// Reinstalls the function of an existing trigger, within a migration. It takes no lock on the table.
    pub(crate) async fn refresh_wake_function(&self, client: &Client) -> Result<(), Failure> {
        let Some(WakeFunction { name, state }) = self.wake_function(client).await? else { return Ok(()) };
        if state == Routine::Current {
            return Ok(());
        }
        let replace = format!("SAVEPOINT wake_function; {}", self.wake_function_sql(&name));
        match client.batch_execute(&replace).await {
            // A function that works is no reason to fail a role that does not own it.
            Err(_) if state != Routine::Broken => {
                Ok(client.batch_execute("ROLLBACK TO wake_function").await?)
            }
            replaced => Ok(replaced?),
        }
    }
}
