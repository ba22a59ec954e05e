//! The addresses and requests of SQS.

use aws_config::SdkConfig;
use aws_sdk_sqs::types::{MessageAttributeValue, QueueAttributeName, SendMessageBatchRequestEntry};
use posthaste::{Error, async_trait};
use posthaste_connect::cloud::parse_endpoint;
use posthaste_connect::invalid;
use tokio::sync::OnceCell;

use crate::entry::{DATA_TYPE, Entry};
use crate::failure::{Failure, Refusal};
use crate::resource::{Arn, Resource, is_name, region_in};
use crate::service::{Answer, Client, MAX_BYTES, Service};

pub(crate) const SERVICE: Service = Service {
    name: "SQS",
    scheme: "sqs",
    noun: "queue",
    check_actions: "`sqs:GetQueueAttributes` and `sqs:GetQueueUrl`",
    default_max_bytes: MAX_BYTES,
    parse,
    client,
};

/// Parses a name, an ARN, or a queue URL with or without its scheme.
fn parse(text: &str) -> Result<Resource, Error> {
    let resource = if let Some(Arn { region, account, name }) = Arn::parse(text, SERVICE.scheme) {
        let domain = if region.starts_with("cn-") { "amazonaws.com.cn" } else { "amazonaws.com" };
        let address = Some(format!("https://sqs.{region}.{domain}/{account}/{name}"));
        Resource { name: name.into(), address, region: Some(region.into()), endpoint: None }
    } else if text.contains('/') {
        parse_queue_url(text).unwrap_or_default()
    } else {
        Resource { name: text.into(), ..Resource::default() }
    };
    if !is_name(&resource.name, 80) {
        return Err(invalid(
            "sqs:// must be followed by a queue's name, URL or ARN, as in sqs://orders.fifo?region=eu-west-1; a name \
             has up to 80 letters, digits, hyphens and underscores, and no placeholders",
        ));
    }
    Ok(resource)
}

fn parse_queue_url(text: &str) -> Option<Resource> {
    let url = parse_endpoint("", text).ok()?;
    let [scheme, _, host, _account, .., name] = url.split('/').collect::<Vec<_>>()[..] else { return None };
    let region = region_in(&url).or_else(|| (host == "queue.amazonaws.com").then(|| "us-east-1".into()));
    // The SDK ignores the host of a queue URL, so an unusual host becomes the endpoint. A default host does not, so
    // that settings such as AWS_ENDPOINT_URL still apply.
    let is_default = host.ends_with("queue.amazonaws.com")
        || host.starts_with("sqs.") && host.trim_end_matches(".cn").ends_with(".amazonaws.com");
    let endpoint = (!is_default).then(|| format!("{scheme}//{host}"));
    Some(Resource { name: name.into(), region, endpoint, address: Some(url) })
}

fn client(config: &SdkConfig, resource: &Resource) -> Box<dyn Client> {
    let name = resource.name.clone();
    let url = OnceCell::new_with(resource.address.clone());
    Box::new(Queue { client: aws_sdk_sqs::Client::new(config), name, url })
}

struct Queue {
    client: aws_sdk_sqs::Client,
    name: String,
    url: OnceCell<String>,
}

impl Queue {
    async fn url(&self) -> Result<&String, Failure> {
        let look_up = || async {
            match self.client.get_queue_url().queue_name(&self.name).send().await.map_err(Failure::from) {
                Ok(output) => output.queue_url.ok_or(Failure::UnexpectedResponse),
                // For a role that may only send, try the name in place of the URL. If that is refused, it is an outage too.
                Err(failure) if failure.is_denied() => Ok(self.name.clone()),
                Err(failure) => Err(failure),
            }
        };
        self.url.get_or_try_init(|| Box::pin(look_up())).await
    }
}

#[async_trait]
impl Client for Queue {
    async fn send(&self, entries: Vec<Entry>) -> Result<Vec<Answer>, Failure> {
        let mut request = self.client.send_message_batch().queue_url(self.url().await?);
        for Entry { id, body, attributes, group_id, deduplication_id } in entries {
            let mut entry = SendMessageBatchRequestEntry::builder()
                .id(id)
                .message_body(body)
                .set_message_group_id(group_id)
                .set_message_deduplication_id(deduplication_id);
            for (name, value) in attributes {
                let value =
                    MessageAttributeValue::builder().data_type(DATA_TYPE).string_value(value).build()?;
                entry = entry.message_attributes(name, value);
            }
            request = request.entries(entry.build()?);
        }

        let output = request.send().await?;
        let failed = output.failed.into_iter().map(|entry| {
            (entry.id, Err(Refusal::of_entry(&entry.code, entry.message.as_deref(), entry.sender_fault)))
        });
        let accepted = output.successful.into_iter().map(|entry| (entry.id, Ok(())));
        Ok(failed.chain(accepted).collect())
    }

    async fn check(&self) -> Result<(), Failure> {
        let request = self.client.get_queue_attributes().queue_url(self.url().await?);
        let output = request.attribute_names(QueueAttributeName::QueueArn).send().await?;
        output.attributes.map(drop).ok_or(Failure::UnexpectedResponse)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_queue_is_named_in_any_usual_form() {
        let url = "https://sqs.eu-west-1.amazonaws.com/123456789012/q.fifo";
        for text in [url, &url["https://".len()..], "arn:aws:sqs:eu-west-1:123456789012:q.fifo"] {
            let queue = parse(text).unwrap();
            assert!(queue.is_fifo() && queue.endpoint.is_none(), "{queue:?}");
            assert_eq!((queue.address.as_deref(), queue.region.as_deref()), (Some(url), Some("eu-west-1")));
        }
        for (origin, region, is_endpoint) in [
            ("https://queue.amazonaws.com", Some("us-east-1"), false),
            ("https://us-west-2.queue.amazonaws.com", Some("us-west-2"), false),
            ("https://sqs.cn-north-1.amazonaws.com.cn", Some("cn-north-1"), false),
            ("https://sqs-fips.us-east-2.amazonaws.com", Some("us-east-2"), true),
            ("https://vpce-0a-1.sqs.us-gov-west-1.vpce.amazonaws.com", Some("us-gov-west-1"), true),
            ("http://localhost:4566", None, true),
        ] {
            let queue = parse(&format!("{origin}/123456789012/q")).unwrap();
            assert_eq!(
                (queue.region.as_deref(), queue.endpoint.as_deref()),
                (region, is_endpoint.then_some(origin))
            );
            assert!(!queue.is_fifo());
        }
    }
}
