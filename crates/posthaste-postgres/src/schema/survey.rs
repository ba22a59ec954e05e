//! Finds the routines and rows that a migration would repair.

use posthaste::dialect::RESTORE_MIGRATION;
use posthaste::internal::schema::{NEWEST, Routine, Survey, foreign_routine};
use posthaste::{Addition, Error, Migration};

use super::additions::enqueue_function;
use super::restore::missing_wake_row;
use super::wake_trigger;
use crate::connection::Purpose;
use crate::table::Table;

const OPERATION: &str = "checking the schema";

pub(crate) async fn run(table: &Table) -> Result<Survey, Error> {
    let mut survey = Survey::default();
    match enqueue_function::load_state(table).await?.overall() {
        Routine::Outdated | Routine::Moved => survey.outdated_routines.push(Addition::ENQUEUE_FUNCTION),
        Routine::Foreign => {
            survey.routine_obstacle = Some(foreign_routine(&table.name().qualified("enqueue")));
        }
        Routine::Current | Routine::Broken | Routine::Missing => {}
    }

    let session = table.session(Purpose::Other, OPERATION).await?;
    let found = session.within(wake_trigger::find_function(table.name(), session.client())).await;
    if table.finish(session, OPERATION, found)?.is_some_and(|function| function.state != Routine::Current) {
        survey.outdated_routines.push("the wake trigger");
    }

    // The table may not exist yet, or be hidden from this role.
    if missing_wake_row(table, OPERATION).await.is_ok_and(|warning| warning.is_some()) {
        let name = RESTORE_MIGRATION.to_owned();
        survey.optional_restore = Some(Migration { version: NEWEST, name, sql: String::new() });
    }
    Ok(survey)
}
