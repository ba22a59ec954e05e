//! Prepares the registry's record of an adoption.

use posthaste::internal::advice::{Command, advice};

use super::catalog::{Kind, Table};
use super::choices::{Backlog, Choices, Retention};
use super::expressions::Expressions;
use super::health::{AdoptionHealth, has_forwarding_trigger, health};
use super::identify::{Relation, identify};
use super::mapping::Mapping;
use super::obstacles::Obstacles;
use super::registry::{Adoption, VERSION};
use super::support::command;
use super::triggers::{Role, Trigger};
use super::visibility::require_triggers;
use crate::database::session::{Name, Session};
use crate::failure::Failure;

/// A new record, or an update of the table's earlier one.
pub(super) struct Draft {
    pub(super) adoption: Adoption,
    pub(super) earlier: Option<Adoption>,
    /// The health of the earlier adoption.
    pub(super) state: Option<AdoptionHealth>,
    /// Whether the table had another name in the earlier adoption.
    pub(super) is_renamed: bool,
    /// Whether triggers may have forwarded rows of the table.
    pub(super) is_repeated: bool,
    /// Whether the trigger of the earlier adoption is missing.
    pub(super) is_bypassed: bool,
    /// The adoptions of other tables.
    pub(super) others: Vec<Adoption>,
}

impl Draft {
    pub(super) async fn load(session: &mut Session, source: &Name) -> Result<Self, Failure> {
        let mut others = Adoption::all(session).await?;
        let (mut adoption, relation) = choose_adoption(session, source, &others).await?;
        others.retain(|other| other.name != adoption.name);

        let is_renamed = relation == Some(Relation::Renamed);
        let earlier = (is_renamed || relation == Some(Relation::Recorded)).then(|| adoption.clone());
        let state = match &earlier {
            Some(earlier) => Some(health(session, earlier).await?),
            None => None,
        };

        let is_repeated = earlier.as_ref().map_or(relation.is_some(), Adoption::was_installed);
        let is_bypassed = is_repeated && !has_forwarding_trigger(session, &adoption).await?;

        adoption.version = VERSION;
        adoption.is_repeated = false;
        Ok(Self { adoption, earlier, state, is_renamed, is_repeated, is_bypassed, others })
    }

    /// Records which columns are read, and how a forwarded row is marked.
    pub(super) fn record_columns(&mut self, expressions: &Expressions<'_>) {
        let adoption = &mut self.adoption;
        let columns = expressions.columns;
        adoption.columns.clone_from(&columns.used);
        adoption.has_integer_ids = columns.id.as_ref().is_some_and(|id| id.kind == Kind::Integer);
        adoption.time_zone.clone_from(&columns.time_zone);

        adoption.marks_rows = expressions.is_unsent().is_some();
        adoption.sent_column = columns.marked().next().map_or_default(|it| it.name.clone());
        adoption.sent_values = columns.status.as_ref().map_or_default(|it| it.values.clone());
        adoption.record_default(columns.default_status());

        if !self.has_same_rows() {
            self.adoption.skipped = None;
        }
    }

    /// Whether what the earlier adoption has recorded about the unsent rows still holds.
    pub(super) fn has_same_rows(&self) -> bool {
        let Some(earlier) = &self.earlier else { return false };
        let this = &self.adoption;
        // A further sent value invalidates only a count of the skipped rows.
        let adds_values = !earlier.sent_values.is_empty()
            && earlier.sent_values.iter().all(|value| this.sent_values.contains(value))
            && earlier.skipped.is_none_or(|it| it.rows == 0 || it.last_id.is_some());
        let has_same_values = adds_values || earlier.sent_values == this.sent_values;

        (earlier.marks_rows, earlier.columns.last()) == (this.marks_rows, this.columns.last())
            && (earlier.version == 0 || earlier.sent_column == this.sent_column && has_same_values)
    }

    /// Records the user's choices. Without one, the earlier adoption's retention stays.
    pub(super) fn record_choices(&mut self, choices: Choices) {
        let adoption = &mut self.adoption;
        if let Some(retention) = choices.retention {
            // The receipts of kept rows may have expired already.
            adoption.may_stay_undeleted |= adoption.keeps_rows && retention == Retention::Delete;
            adoption.keeps_rows = retention == Retention::Keep;
        }

        let imports_by_default = adoption.marks_rows && !self.is_repeated;
        adoption.imports_backlog |= choices.backlog.map_or(imports_by_default, |it| it == Backlog::Import);
    }

    /// Records whether forwarded rows may stay unmarked or undeleted, now or from the earlier adoption.
    pub(super) fn record_leftovers(&mut self, obstacles: &Obstacles, table: &Table) {
        let adoption = &mut self.adoption;
        obstacles.record(adoption, table);

        // A row that outlives its receipt needs a mark, or it looks missed. Without an obstacle, it can get one.
        let outlives_receipts = adoption.keeps_rows || adoption.may_stay_undeleted;
        if outlives_receipts && obstacles.against_mark().is_none() {
            adoption.loses_marks |= std::mem::take(&mut adoption.may_stay_unmarked);
        }

        let starts_marking = adoption.marks_rows && self.earlier.as_ref().is_some_and(|it| !it.marks_rows);
        adoption.may_stay_unmarked |=
            starts_marking || matches!(self.state, Some(AdoptionHealth::Unmarked(_)));
        adoption.may_stay_undeleted |= matches!(self.state, Some(AdoptionHealth::Unpruned(_)));
    }

    /// Sets the prefix of the published ids. Returns a warning if the user has not asked for it.
    pub(super) fn choose_id_prefix(
        &mut self,
        session: &Session,
        source: &Name,
        mapping: &Mapping,
    ) -> Option<String> {
        let adoption = &mut self.adoption;
        if let Some(prefix) = &mapping.id_prefix {
            adoption.id_prefix.clone_from(prefix);
            return None;
        }

        let may_collide = adoption.has_integer_ids && self.others.iter().any(|other| other.has_integer_ids);
        if self.earlier.is_some() || !may_collide {
            return None;
        }

        let has_namesake = self.others.iter().any(|other| other.source(session).table == source.table);
        let name = if has_namesake { source.to_string() } else { source.table.clone() };
        adoption.id_prefix = format!("{name}:");
        Some(format!(
            "another adopted table has integer ids, and consumers would take equal ones for duplicates, so these \
             begin with {:?}; pass --id-prefix '' to keep them",
            adoption.id_prefix
        ))
    }
}

/// The adoption that the table already belongs to, or a new one. `all` are the recorded adoptions.
async fn choose_adoption(
    session: &mut Session,
    source: &Name,
    all: &[Adoption],
) -> Result<(Adoption, Option<Relation>), Failure> {
    let (found, relation) = identify(session, source, all).await?.unzip();
    let mut adoption = found.unwrap_or_else(|| Adoption::new(session, source, all));
    match relation {
        Some(Relation::Recorded) => require_triggers(session, source).await?,
        Some(Relation::Renamed) => adoption.rename(session, source),
        Some(Relation::Leftover) => {
            let text = format!("a trigger of {} already forwards {source}", adoption.source(session));
            return Err(
                Failure::bad_input(text).hint(advice!("run `{}` first", command(&source).flag("--undo")))
            );
        }
        Some(Relation::Unrecorded) | None => {}
    }

    // Two triggers would publish each row twice.
    let triggers = Trigger::on(session, source).await?;
    let is_other = |trigger: &&Trigger| {
        matches!(trigger.adoption(), Some((_, Role::Forward | Role::Mark)))
            && trigger.role(session, &adoption).is_none()
    };
    if let Some(trigger) = triggers.iter().find(is_other) {
        return Err(Failure::bad_input(format!("the trigger {} already forwards {source}", trigger.name))
            .hint(advice!(
                "run `{}` with the names that created it",
                Command::new("adopt").flag("--undo").option("--table", "OUTBOX").option("--from", "TABLE")
            )));
    }
    Ok((adoption, relation))
}
