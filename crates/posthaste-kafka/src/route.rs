//! The topic and partition of one record.

use std::fmt;

use posthaste::FailureScope::{Target, Unknown};
use posthaste::{PublishError, Record};
use tokio::time::Instant;

use crate::KafkaOptions;
use crate::topics::{Topic, Topics};

/// Where a record goes.
pub(crate) struct Route {
    pub(crate) name: String,
    pub(crate) topic: Topic,
    pub(crate) key: Option<String>,
    uses_murmur2: bool,
    began: Instant,
}

impl Route {
    pub(crate) fn of(record: &Record, options: &KafkaOptions, topics: &Topics) -> Result<Self, PublishError> {
        let name = options.mapping.topic(record)?;
        Ok(Self {
            key: options.mapping.key(record)?,
            topic: topics.get_or_insert(&name),
            name,
            uses_murmur2: options.properties.uses_murmur2(),
            began: Instant::now(),
        })
    }

    /// `TOPIC[PARTITION]`, or the topic alone if the partition is unknown.
    pub(crate) fn into_target(self) -> String {
        match self.partition() {
            Some(partition) => format!("{}[{partition}]", self.name),
            None => self.name,
        }
    }

    /// The key, if it determines the partition.
    fn partition_key(&self) -> Option<&str> {
        self.key.as_deref().filter(|_| self.uses_murmur2)
    }

    pub(crate) fn partition(&self) -> Option<usize> {
        self.topic.partition(self.partition_key()?)
    }

    pub(crate) fn is_offline(&self) -> bool {
        self.topic.is_offline(self.partition_key())
    }

    /// Whether a broker has answered since the publish began.
    pub(crate) fn is_cluster_up(&self) -> bool {
        self.topic.has_answered_since(self.began)
    }

    /// An outage of the partition. If that is unknown, the rest of the record's target may still work.
    pub(crate) fn outage(&self, cause: impl fmt::Display) -> PublishError {
        let name = &self.name;
        match self.partition() {
            Some(partition) => {
                PublishError::unavailable(format!("Kafka topic {name:?}, partition {partition}: {cause}"))
                    .with_scope(Target)
            }
            None => {
                PublishError::throttled(None, format!("Kafka topic {name:?}: {cause}")).with_scope(Unknown)
            }
        }
    }
}
