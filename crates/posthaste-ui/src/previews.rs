//! The dry runs of confirmation pages. Confirming applies the dry run itself, because the filter may match other messages
//! by then. A process that does not have the dry run repeats it, and compares the result with the form's [`Token`].

use std::collections::VecDeque;
use std::fmt;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use posthaste::ops::Plan;
use sha2::{Digest, Sha256};
use tokio::time::sleep;
use uuid::Uuid;

const LIFETIME: Duration = Duration::from_mins(15);
const MAX_OPEN: usize = 100;
const MAX_CLOSED: usize = 1_000;

/// Identifies a dry run and what it selected. It grants nothing, so it needs no signature.
pub(crate) struct Token {
    id: Uuid,
    /// Seconds since the Unix epoch.
    issued_at: u64,
    digest: String,
}

impl Token {
    pub(crate) fn new(plan: &Plan, now: SystemTime) -> Self {
        Self { id: Uuid::new_v4(), issued_at: unix_seconds(now), digest: digest(plan) }
    }

    /// Returns `None` for a token of another version, or a damaged one.
    pub(crate) fn parse(text: &str) -> Option<Self> {
        let (id, rest) = text.split_once('.')?;
        let (issued_at, digest) = rest.split_once('.')?;
        Some(Self { id: id.parse().ok()?, issued_at: issued_at.parse().ok()?, digest: digest.to_owned() })
    }

    /// Whether a plan has exactly the messages of this token's dry run, in the same state.
    pub(crate) fn covers(&self, plan: &Plan) -> bool {
        self.digest == digest(plan)
    }

    fn has_expired(&self, now: SystemTime) -> bool {
        unix_seconds(now).saturating_sub(self.issued_at) > LIFETIME.as_secs()
    }
}

impl fmt::Display for Token {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}.{}", self.id.simple(), self.issued_at, self.digest)
    }
}

fn digest(plan: &Plan) -> String {
    let mut hasher = Sha256::new();
    plan.describe_selection(|bytes| hasher.update(bytes));
    URL_SAFE_NO_PAD.encode(hasher.finalize())
}

fn unix_seconds(time: SystemTime) -> u64 {
    time.duration_since(UNIX_EPOCH).unwrap_or_default().as_secs()
}

/// What this process knows about a submitted form.
pub(crate) enum Claim {
    /// It has the form's dry run.
    Kept(Box<Plan>),
    /// Another process has shown the form, or this one has dropped the dry run to save memory.
    Unknown,
    /// The form has expired, was already submitted here, or was altered.
    Refused,
}

#[derive(Default)]
pub(crate) struct Previews(Mutex<State>);

/// Both lists are oldest first.
#[derive(Default)]
struct State {
    open: VecDeque<Open>,
    closed: VecDeque<Uuid>,
}

struct Open {
    id: Uuid,
    /// The URL of its form.
    form: String,
    plan: Plan,
}

impl Previews {
    /// Keeps a plan until it expires or newer ones displace it. Together they take no more memory than the largest repair.
    pub(crate) fn keep(self: &Arc<Self>, token: &Token, form: String, plan: Plan) {
        let id = token.id;
        let open = &mut self.state().open;
        open.push_back(Open { id, form, plan });
        while open.len() > MAX_OPEN
            || open.iter().map(|preview| preview.plan.total()).sum::<u64>() > Plan::MAX_MESSAGES as u64
        {
            open.pop_front();
        }

        let previews = Arc::downgrade(self);
        tokio::spawn(async move {
            sleep(LIFETIME).await;
            if let Some(previews) = previews.upgrade() {
                previews.state().close(id);
            }
        });
    }

    /// Uses up a token, so that this process applies its form at most once.
    pub(crate) fn claim(&self, token: &Token, form: &str, now: SystemTime) -> Claim {
        let mut state = self.state();
        let is_altered = state.open.iter().any(|preview| preview.id == token.id && preview.form != form);
        if is_altered || token.has_expired(now) || state.closed.contains(&token.id) {
            return Claim::Refused;
        }
        state.close(token.id).map_or(Claim::Unknown, |plan| Claim::Kept(Box::new(plan)))
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl State {
    /// Returns the preview's plan, if it was open.
    fn close(&mut self, id: Uuid) -> Option<Plan> {
        self.closed.push_back(id);
        if self.closed.len() > MAX_CLOSED {
            self.closed.pop_front();
        }

        let index = self.open.iter().position(|preview| preview.id == id)?;
        self.open.remove(index).map(|preview| preview.plan)
    }
}
