//! Lets the dashboard apply a confirmed plan at most once, although any of its replicas may receive the confirmation.

use super::Plan;
use crate::Error;
use crate::admin::Action;

/// A cancellation and the redrive that undoes it each increase the revision of the message's lane.
const REVISIONS_OF_AN_UNDONE_CANCELLATION: i64 = 2;

#[doc(hidden)]
impl Plan {
    /// Records what [`describe_selection`](Self::describe_selection) and [`confirm`](Self::confirm) need.
    ///
    /// # Errors
    /// A database error.
    pub async fn await_confirmation(&mut self) -> Result<(), Error> {
        self.revisions = self.current_revisions().await?;
        Ok(())
    }

    /// Writes what the plan would change, and the state in which it found each message. Processes that select the same
    /// messages in the same state write the same bytes.
    pub fn describe_selection(&self, mut write: impl FnMut(&[u8])) {
        write(self.action.as_str().as_bytes());
        for revision in &self.revisions {
            write(&revision.to_be_bytes());
        }

        for (index, range) in self.segments.iter().filter(|(_, range)| !range.is_empty()) {
            let destination = self.tables[*index].destination().unwrap_or_default();
            write(format!("\n{destination} {}\n", range.len()).as_bytes());
            for selected in &self.targets[range.clone()] {
                write(selected.id.as_uuid().as_bytes());
                write(&selected.stamp.to_be_bytes());
            }
        }
    }

    /// Makes the batches leave out the messages that another process has repaired since they were selected. Returns `false`
    /// if those cannot be recognized, because the plan is a cancellation that may have been applied and undone.
    ///
    /// # Errors
    /// A database error.
    pub async fn confirm(&mut self) -> Result<bool, Error> {
        self.skips_changed = self.action != Action::Cancel;

        let current = self.current_revisions().await?;
        let mut changes = current.iter().zip(&self.revisions).map(|(now, then)| now - then);
        Ok(changes.all(|change| change < REVISIONS_OF_AN_UNDONE_CANCELLATION))
    }

    async fn current_revisions(&self) -> Result<Vec<i64>, Error> {
        let mut revisions = Vec::new();
        if self.action == Action::Cancel {
            for table in &self.tables {
                let Some(backend) = table.backend() else { continue };
                revisions.extend(table.named(backend.revisions().await)?);
            }
        }
        Ok(revisions)
    }
}
