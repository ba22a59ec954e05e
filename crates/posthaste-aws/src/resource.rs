//! The queue or topic that a URL names.

use posthaste_connect::cloud::is_word;

const FIFO_SUFFIX: &str = ".fifo";

#[derive(Debug, Clone, Default)]
pub(crate) struct Resource {
    pub(crate) name: String,
    /// The queue's URL or the topic's ARN. `None` if it has to be looked up by name.
    pub(crate) address: Option<String>,
    pub(crate) region: Option<String>,
    /// The server in a queue URL, unless it is the region's default.
    pub(crate) endpoint: Option<String>,
}

impl Resource {
    /// AWS requires the suffix for FIFO queues and topics, and forbids it for others.
    pub(crate) fn is_fifo(&self) -> bool {
        self.name.ends_with(FIFO_SUFFIX)
    }
}

/// `arn:partition:service:region:account:name`.
pub(crate) struct Arn<'a> {
    #[cfg(feature = "sqs")]
    pub(crate) account: &'a str,
    pub(crate) region: &'a str,
    pub(crate) name: &'a str,
}

impl<'a> Arn<'a> {
    pub(crate) fn parse(text: &'a str, service: &str) -> Option<Self> {
        let ["arn", partition, named, region, account, name] = text.split(':').collect::<Vec<_>>()[..] else {
            return None;
        };
        (named == service && [partition, region, account].iter().all(|part| is_word(part, 63, "-")))
            .then_some(Self {
                #[cfg(feature = "sqs")]
                account,
                region,
                name,
            })
    }
}

/// Whether the text can name a queue or topic.
pub(crate) fn is_name(name: &str, max: usize) -> bool {
    name.len() <= max && is_word(name.strip_suffix(FIFO_SUFFIX).unwrap_or(name), max, "-_")
}

/// The region in a URL such as `https://sqs.eu-west-1.amazonaws.com`.
pub(crate) fn region_in(endpoint: &str) -> Option<String> {
    let host = endpoint.split('/').nth(2)?;
    let mut labels =
        host.split('.').skip_while(|label| !label.starts_with("sqs") && !label.starts_with("sns"));
    let region = host.strip_suffix(".queue.amazonaws.com").or_else(|| labels.nth(1))?;
    (region.matches('-').count() >= 2 && region.ends_with(|c: char| c.is_ascii_digit()))
        .then(|| region.to_owned())
}
