//! The addresses and requests of SNS.

use aws_config::SdkConfig;
use aws_sdk_sns::types::{MessageAttributeValue, PublishBatchRequestEntry};
use posthaste::{Error, async_trait};
use posthaste_connect::invalid;

use crate::entry::{DATA_TYPE, Entry};
use crate::failure::{Failure, Refusal};
use crate::resource::{Arn, Resource, is_name};
use crate::service::{Answer, Client, Service};

pub(crate) const SERVICE: Service = Service {
    name: "SNS",
    scheme: "sns",
    noun: "topic",
    check_actions: "`sns:GetTopicAttributes`",
    default_max_bytes: 256 * 1024,
    parse,
    client,
};

fn parse(text: &str) -> Result<Resource, Error> {
    let arn = Arn::parse(text, SERVICE.scheme).filter(|arn| is_name(arn.name, 256)).ok_or_else(|| {
        invalid(
            "sns:// must be followed by a topic's ARN, as in sns://arn:aws:sns:eu-west-1:123456789012:orders",
        )
    })?;
    Ok(Resource {
        name: arn.name.into(),
        address: Some(text.into()),
        region: Some(arn.region.into()),
        endpoint: None,
    })
}

fn client(config: &SdkConfig, resource: &Resource) -> Box<dyn Client> {
    Box::new(Topic { client: aws_sdk_sns::Client::new(config), arn: resource.address.clone() })
}

struct Topic {
    client: aws_sdk_sns::Client,
    arn: Option<String>,
}

#[async_trait]
impl Client for Topic {
    async fn send(&self, entries: Vec<Entry>) -> Result<Vec<Answer>, Failure> {
        let mut request = self.client.publish_batch().set_topic_arn(self.arn.clone());
        for Entry { id, body, attributes, group_id, deduplication_id } in entries {
            let mut entry = PublishBatchRequestEntry::builder()
                .id(id)
                .message(body)
                .set_message_group_id(group_id)
                .set_message_deduplication_id(deduplication_id);
            for (name, value) in attributes {
                let value =
                    MessageAttributeValue::builder().data_type(DATA_TYPE).string_value(value).build()?;
                entry = entry.message_attributes(name, value);
            }
            request = request.publish_batch_request_entries(entry.build()?);
        }

        let output = request.send().await?;
        let failed = output.failed.into_iter().flatten().map(|entry| {
            (entry.id, Err(Refusal::of_entry(&entry.code, entry.message.as_deref(), entry.sender_fault)))
        });
        let accepted = output.successful.into_iter().flatten().filter_map(|entry| Some((entry.id?, Ok(()))));
        Ok(failed.chain(accepted).collect())
    }

    async fn check(&self) -> Result<(), Failure> {
        let output = self.client.get_topic_attributes().set_topic_arn(self.arn.clone()).send().await?;
        output.attributes.map(drop).ok_or(Failure::UnexpectedResponse)
    }
}
