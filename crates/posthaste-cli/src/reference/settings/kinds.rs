//! The keys of each kind of destination, in the reference and on the kind's own page.

use posthaste_test_support::reference::{code, manual_path, table};

use crate::config::schema::destination_variable;
use crate::destinations::{Kind, Setting, Type, kinds};

const INTRODUCTION: &str = "\
## Keys by kind of destination

These keys belong in `[destinations.NAME]`. The page of each kind explains them, and gives their defaults.

A relay without named destinations takes them from `[destination]`, `--set KEY=VALUE` or `POSTHASTE_DESTINATION_KEY`
instead. Those forms cannot be combined with the file from `init`.";

/// A URL scheme of each kind, its heading, and its page.
const PAGES: [(&str, &str, &str); 8] = [
    ("http", "Webhooks", "webhooks.md"),
    ("amqp", "RabbitMQ", "rabbitmq.md"),
    ("kafka", "Kafka", "kafka.md"),
    ("nats", "NATS JetStream", "nats.md"),
    ("redis", "Redis Streams", "redis.md"),
    ("sqs", "Amazon SQS", "sqs.md"),
    ("sns", "Amazon SNS", "sns.md"),
    ("pubsub", "Google Cloud Pub/Sub", "pubsub.md"),
];

pub(super) fn sections() -> Vec<String> {
    let mut blocks = vec![INTRODUCTION.to_owned()];
    for (scheme, title, page) in PAGES {
        let heading = format!("### {title}\n\nSee [{title}](../{page}).");
        let keys = match kinds().find(|kind| kind.schemes.contains(&scheme)) {
            Some(kind) => table_of_keys(kind),
            None => checked_in_table(&heading),
        };
        blocks.extend([heading, keys]);
    }
    blocks
}

fn table_of_keys(kind: &Kind) -> String {
    let rows = kind
        .keys()
        .flat_map(spellings)
        .map(|(key, value)| [code(&key), code(destination_variable("NAME", &key)), value.to_owned()]);
    table(["Key", "Variable", "Value"], rows)
}

/// The table of a kind that this build lacks. `./test full features` has every kind, and checks or updates it.
fn checked_in_table(heading: &str) -> String {
    let page = read("reference/settings.md");
    let (_, section) = page.split_once(heading).expect("this page needs ./test full features to update it");
    section.trim().split("\n\n").next().unwrap().to_owned()
}

/// The keys that a setting declares, each with the type of its value.
fn spellings(&(name, value_type): &Setting) -> Vec<(String, &'static str)> {
    let plain = |value| (name.to_owned(), value);
    let file = (format!("{name}_file"), "path");
    match value_type {
        Type::Secret => vec![plain("secret"), file],
        Type::Secrets => vec![plain("list of secrets"), file],
        Type::Map | Type::SecretMap | Type::Headers => vec![(format!("{name}.KEY"), "text")],
        Type::List => vec![plain("list")],
        Type::Bool => vec![plain("boolean")],
        Type::Integer => vec![plain("integer")],
        Type::Duration | Type::Delay => vec![plain("duration")],
        Type::Command => vec![plain("shell command")],
        _ if name.ends_with("_file") => vec![plain("path")],
        _ => vec![plain("text")],
    }
}

fn read(page: &str) -> String {
    std::fs::read_to_string(manual_path(page)).unwrap()
}

#[test]
fn the_page_of_each_kind_names_all_its_keys() {
    let mut missing = Vec::new();
    for kind in kinds().filter(|kind| !kind.settings.is_empty()) {
        let (.., page) = PAGES.iter().find(|(scheme, ..)| kind.schemes.contains(scheme)).expect(kind.name);
        let text = read(page);

        for (key, _) in kind.keys().flat_map(spellings) {
            let name = key.trim_end_matches(".KEY");
            if !["`", "."].iter().any(|end| text.contains(&format!("`{name}{end}"))) {
                missing.push(format!("{page}: {name}"));
            }
        }
    }
    assert_eq!(missing, Vec::<String>::new());
}
