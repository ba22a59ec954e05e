//! Fills the body of a request in the JSON batch format of CloudEvents.

use std::sync::Arc;
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use posthaste::{BatchKeys, Batching, Error, MessageId, PublishError, Record};
use posthaste_connect::{CloudEvents, invalid};
use reqwest::Url;
use sha2::{Digest, Sha256};

use crate::event;
use crate::headers::Headers;
use crate::options::HttpOptions;
use crate::target::Target;

const MAX_SIZE: usize = 10_000;
const DEFAULT_BYTES: usize = 1 << 20;
const MAX_BYTES: usize = 1 << 30;
const MAX_LINGER: Duration = Duration::from_mins(1);
const DEFAULT_SOURCE: &str = "/posthaste";

pub(crate) struct Batcher {
    pub(crate) batching: Batching,
    cloud_events: CloudEvents,
}

/// The first records of a batch, as one request.
pub(crate) struct Batch {
    /// The first record, as it is published.
    pub(crate) first: Arc<Record>,
    pub(crate) url: Url,
    pub(crate) body: String,
    pub(crate) messages: Vec<MessageId>,
    /// Why the next record cannot be sent, if it is invalid.
    pub(crate) invalid: Option<PublishError>,
}

impl Batcher {
    /// Returns `None` unless `batch_size` is set.
    pub(crate) fn new(
        options: &HttpOptions,
        target: &Target,
        headers: &Headers,
    ) -> Result<Option<Self>, Error> {
        let Some(size) = options.batch_size else {
            if options.batch_bytes.is_some() || options.batch_linger.is_some() {
                return Err(invalid("batch_bytes and batch_linger require batch_size"));
            }
            return Ok(None);
        };

        let bytes = options.batch_bytes.unwrap_or(DEFAULT_BYTES);
        let linger = options.batch_linger.unwrap_or_default();
        if !(1..=MAX_SIZE).contains(&size) {
            return Err(invalid(
                "batch_size must be from 1 to 10000; remove the setting to send plain requests",
            ));
        }
        if !(1..=MAX_BYTES).contains(&bytes) {
            return Err(invalid("batch_bytes must be from 1 to 1073741824 (1 GiB)"));
        }
        if linger > MAX_LINGER {
            return Err(invalid("batch_linger must be at most one minute"));
        }
        if options.headers.iter().any(|(name, _)| name.eq_ignore_ascii_case("content-type")) {
            return Err(invalid(
                "header content-type cannot be set with batch_size; use default_content_type for the payloads",
            ));
        }

        // A request has one URL.
        let keys = if target.names.has_key() { BatchKeys::OneRun } else { BatchKeys::Runs };
        let size = if target.has_id() || headers.has_id() { 1 } else { size };
        let batching = Batching::new(size, keys).max_bytes(bytes).linger(linger);
        let cloud_events = match &options.cloud_events {
            Some(cloud_events) => cloud_events.clone(),
            None => CloudEvents::new(DEFAULT_SOURCE)?,
        };
        Ok(Some(Self { batching, cloud_events }))
    }

    /// Takes the first record, and the following ones while they are valid, have the same URL and headers, and fit.
    pub(crate) fn fill(
        &self,
        first: &Arc<Record>,
        rest: &[Arc<Record>],
        options: &HttpOptions,
        (target, headers): (&Target, &Headers),
    ) -> Result<Batch, PublishError> {
        let encode = |record: &Arc<Record>| {
            options.check_size(record)?;
            let record = options.overrides.apply(record.clone())?;
            let url = target.url_for(&record)?;
            let event = event::encode(&record, &self.cloud_events)?;
            Ok((url, headers.rendered(&record)?, event, record))
        };

        let (url, shared_headers, event, first) = encode(first)?;
        let mut batch =
            Batch { url, body: format!("[{event}"), messages: vec![first.id], invalid: None, first };
        let limit = self.batching.max_bytes;

        for record in rest {
            let (url, own_headers, event, _) = match encode(record) {
                Ok(encoded) => encoded,
                Err(error) => {
                    batch.invalid = Some(error);
                    break;
                }
            };

            // A target's name has only a short hash of a header, so two URLs can share it.
            let is_same_request = url == batch.url && own_headers == shared_headers;
            let fits = batch.body.len() + event.len() + ",]".len() <= limit;
            if !is_same_request || !fits {
                break;
            }
            batch.body.extend([",", &event]);
            batch.messages.push(record.id);
        }
        batch.body.push(']');
        Ok(batch)
    }
}

/// The `webhook-id` of a request, which is the same only for the same messages in the same order.
pub(crate) fn id(outbox: Option<&str>, messages: &[MessageId]) -> String {
    let mut hash = Sha256::new_with_prefix(outbox.unwrap_or_default());
    for id in messages {
        hash.update(format!("{id},"));
    }
    format!("batch_{}", URL_SAFE_NO_PAD.encode(hash.finalize()))
}
