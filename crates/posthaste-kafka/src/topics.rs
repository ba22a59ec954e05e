//! A cache of each topic's partitions and whether they have a leader.
//!
//! librdkafka knows both, but holds a record for an offline partition until it expires and then reports only a timeout.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use rdkafka::producer::Producer as _;
use tokio::sync::watch;
use tokio::time::Instant;

use crate::partitioner;
use crate::producer::Producer;

const MAX_TOPICS: usize = 16_384;
/// A lookup blocks a thread and cannot be cancelled, so this can delay the end of the process.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(1);

#[derive(Default)]
pub(crate) struct Topics(Mutex<HashMap<String, Topic>>);

/// One topic's entry. Clones share it.
#[derive(Clone, Default)]
pub(crate) struct Topic(watch::Sender<State>);

#[derive(Default)]
struct State {
    /// By partition. Empty if the topic is unknown, or the last lookup failed before any succeeded.
    has_leader: Vec<bool>,
    is_looking_up: bool,
    /// When the last lookup ended.
    looked_up: Option<Instant>,
    /// When the last lookup that a broker answered began.
    answered: Option<Instant>,
}

impl Topics {
    pub(crate) fn get_or_insert(&self, name: &str) -> Topic {
        let mut topics = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(topic) = topics.get(name) {
            return topic.clone();
        }

        if topics.len() >= MAX_TOPICS {
            topics.clear();
        }
        topics.entry(name.to_owned()).or_default().clone()
    }
}

impl Topic {
    pub(crate) fn partition(&self, key: &str) -> Option<usize> {
        let count = self.0.borrow().has_leader.len();
        (count > 0).then(|| partitioner::partition(key.as_bytes(), count))
    }

    /// Whether the key's partition has no leader. Without a key, whether no partition has a leader.
    pub(crate) fn is_offline(&self, key: Option<&str>) -> bool {
        let has_leader = &self.0.borrow().has_leader;
        if !has_leader.contains(&false) {
            return false;
        }
        match key {
            Some(key) => !has_leader[partitioner::partition(key.as_bytes(), has_leader.len())],
            None => !has_leader.contains(&true),
        }
    }

    pub(crate) fn is_new(&self) -> bool {
        self.0.borrow().looked_up.is_none()
    }

    /// Whether a broker has answered a lookup that began after `time`.
    pub(crate) fn has_answered_since(&self, time: Instant) -> bool {
        self.0.borrow().answered.is_some_and(|answered| answered >= time)
    }

    /// Starts a lookup in the background, unless one is running or has ended within `max_age`. Like a publish, it can
    /// make the broker create the topic.
    pub(crate) fn refresh(&self, producer: &Arc<Producer>, name: &str, max_age: Duration) {
        let is_due =
            |state: &State| !state.is_looking_up && state.looked_up.is_none_or(|at| at.elapsed() >= max_age);
        let claim = |state: &mut State| {
            if !is_due(state) {
                return false;
            }
            state.is_looking_up = true;
            true
        };
        if !is_due(&self.0.borrow()) || !self.0.send_if_modified(claim) {
            return;
        }

        let topic = self.clone();
        let producer = producer.clone();
        let name = name.to_owned();
        let began = Instant::now();
        tokio::task::spawn_blocking(move || {
            let has_leader = look_up(&producer, &name);
            topic.0.send_modify(|state| {
                state.is_looking_up = false;
                state.looked_up = Some(Instant::now());
                if let Some(has_leader) = has_leader {
                    state.has_leader = has_leader;
                    state.answered = Some(began);
                } else {
                    // Old information must not keep records from being tried.
                    state.has_leader.fill(true);
                }
            });
        });
    }

    /// Waits until no lookup is running.
    pub(crate) async fn refreshed(&self) {
        // The wait cannot fail, because `self` keeps the channel open.
        let _ = self.0.subscribe().wait_for(|state| !state.is_looking_up).await;
    }
}

fn look_up(producer: &Producer, name: &str) -> Option<Vec<bool>> {
    let metadata = producer.client().fetch_metadata(Some(name), LOOKUP_TIMEOUT).ok()?;
    let mut partitions: Vec<_> = metadata.topics().first()?.partitions().iter().collect();
    partitions.sort_by_key(|partition| partition.id());
    Some(partitions.iter().map(|partition| partition.leader() >= 0).collect())
}
