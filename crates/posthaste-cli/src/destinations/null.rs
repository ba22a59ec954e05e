//! The destination that discards every message.

use std::sync::Arc;

use posthaste::{PublishError, Publisher, Record, async_trait};
use posthaste_connect::Overrides;

use super::kind::{Client, Config, Kind};
use crate::failure::Failure;

pub(super) const KIND: Kind = Kind {
    name: "null",
    schemes: &["null"],
    example: "null",
    settings: &[],
    configure: |mut spec| {
        Overrides::take_from(&mut spec.settings)?;
        Ok(Box::new(Null))
    },
};

pub(crate) struct Null;

impl Config for Null {
    fn start(&self) -> Result<Arc<dyn Client>, Failure> {
        Ok(Arc::new(Self))
    }
}

#[async_trait]
impl Publisher for Null {
    async fn publish(&self, _record: Arc<Record>) -> Result<(), PublishError> {
        Ok(())
    }
}

impl Client for Null {}
