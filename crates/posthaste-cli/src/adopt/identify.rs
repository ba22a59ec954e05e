//! Finds the adoption to which a table belongs, from the registry and from the table's triggers.

use super::catalog::Table;
use super::registry::Adoption;
use super::triggers::{Role, Trigger};
use crate::database::session::{Fault, Name, Session};

/// How a table is related to its adoption.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Relation {
    /// The registry names the table.
    Recorded,
    /// It has the triggers, and the recorded table is gone.
    Renamed,
    /// It has the triggers, but another table has the recorded name, as after an online schema change.
    Leftover,
    /// It has triggers that the registry does not know.
    Unrecorded,
}

/// Finds the adoption of a table, if it has one. `all` are the recorded adoptions.
pub(super) async fn identify(
    session: &mut Session,
    table: &Name,
    all: &[Adoption],
) -> Result<Option<(Adoption, Relation)>, Fault> {
    if let Some(adoption) = all.iter().find(|it| it.is_of(session, table)) {
        return Ok(Some((adoption.clone(), Relation::Recorded)));
    }

    let mut triggers = Trigger::on(session, table).await?;
    triggers.retain(|trigger| !trigger.is_inherited);
    let has_triggers = |adoption: &&Adoption| {
        triggers.iter().any(|it| matches!(it.role(session, adoption), Some(Role::Forward | Role::Mark)))
    };
    if let Some(adoption) = all.iter().find(has_triggers) {
        // A view may have taken the old name.
        let recorded = Table::describe(session, &adoption.source(session)).await?;
        let is_gone = recorded.is_none_or(|table| table.is_view());
        return Ok(Some((adoption.clone(), if is_gone { Relation::Renamed } else { Relation::Leftover })));
    }

    let recover = |trigger: &Trigger| {
        let (name, _) = trigger.adoption()?;
        Some((Adoption::named(session, table, name, trigger.token()?), Relation::Unrecorded))
    };
    Ok(triggers.iter().filter(|trigger| trigger.feeds_outbox(session)).find_map(recover))
}
