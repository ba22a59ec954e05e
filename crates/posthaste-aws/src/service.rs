//! What differs between SQS and SNS.

use aws_config::SdkConfig;
use posthaste::{Error, async_trait};

use crate::entry::Entry;
use crate::failure::{Failure, Refusal};
use crate::resource::Resource;

/// The highest size limit of a message or a batch that either service can have.
pub(crate) const MAX_BYTES: usize = 1024 * 1024;

#[derive(Debug)]
pub(crate) struct Service {
    pub(crate) name: &'static str,
    pub(crate) scheme: &'static str,
    /// `queue` or `topic`.
    pub(crate) noun: &'static str,
    /// The IAM actions of [`Client::check`].
    pub(crate) check_actions: &'static str,
    pub(crate) default_max_bytes: usize,
    /// Parses what follows `scheme://`.
    pub(crate) parse: fn(&str) -> Result<Resource, Error>,
    pub(crate) client: fn(&SdkConfig, &Resource) -> Box<dyn Client>,
}

/// The id of an entry, and the service's answer to it.
pub(crate) type Answer = (String, Result<(), Refusal>);

/// The requests for one queue or topic.
#[async_trait]
pub(crate) trait Client: Send + Sync {
    /// Sends one batch. The answers come in any order.
    async fn send(&self, entries: Vec<Entry>) -> Result<Vec<Answer>, Failure>;

    /// Reads the attributes of the queue or topic.
    async fn check(&self) -> Result<(), Failure>;
}
