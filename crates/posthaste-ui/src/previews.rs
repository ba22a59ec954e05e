//! The dry runs of open confirmation pages. Confirming applies the dry run itself, because the filter may match other
//! messages by then.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use posthaste::ops::Plan;
use tokio::time::sleep;

const LIFETIME: Duration = Duration::from_mins(15);
const MAX_PREVIEWS: usize = 100;

/// Each plan with the URL of its form, oldest first.
#[derive(Default)]
pub(crate) struct Previews(Mutex<VecDeque<(String, Plan)>>);

impl Previews {
    /// Keeps a plan until it expires or newer ones displace it. Together they take no more memory than the largest repair.
    pub(crate) fn keep(self: &Arc<Self>, form: String, plan: Plan) {
        let mut plans = self.plans();
        plans.push_back((form.clone(), plan));
        while plans.len() > MAX_PREVIEWS
            || plans.iter().map(|(_, plan)| plan.total()).sum::<u64>() > Plan::MAX_MESSAGES as u64
        {
            plans.pop_front();
        }

        let previews = Arc::downgrade(self);
        tokio::spawn(async move {
            sleep(LIFETIME).await;
            if let Some(previews) = previews.upgrade() {
                previews.take(&form);
            }
        });
    }

    /// Removes the plan of a form, so that it is applied at most once.
    pub(crate) fn take(&self, form: &str) -> Option<Plan> {
        let mut plans = self.plans();
        let index = plans.iter().position(|(known, _)| known == form)?;
        plans.remove(index).map(|(_, plan)| plan)
    }

    fn plans(&self) -> MutexGuard<'_, VecDeque<(String, Plan)>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
