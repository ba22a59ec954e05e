//! Follows `docs/scaling.md` to move a key between two servers.

use std::path::Path;

use posthaste_test_macros::needs;
use posthaste_test_support::Receiver;

use crate::support::{Engine, Fixture, isolated_command, run};

const PAGE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/scaling.md");

/// The first code block in this language after a heading.
fn block(heading: &str, language: &str) -> String {
    let page = std::fs::read_to_string(PAGE).unwrap();
    let (_, section) = page.split_once(&format!("## {heading}")).unwrap();
    let (_, rest) = section.split_once(&format!("```{language}\n")).unwrap();
    rest.split_once("```").unwrap().0.to_owned()
}

#[needs(postgres, mysql)]
#[test]
fn a_key_moves_in_order_from_a_postgres_shard_to_a_mysql_shard() {
    let old = Fixture::bare_on(Engine::Postgres);
    let new = Fixture::bare_on(Engine::MySql);
    let receiver = Receiver::new();
    std::fs::create_dir(old.path("secrets")).unwrap();
    old.file("secrets/shard-a-url", old.url());
    old.file("secrets/shard-b-url", new.url());

    let binaries = Path::new(env!("CARGO_BIN_EXE_posthaste")).parent().unwrap();
    let shell = |script: &str| {
        let mut shell = isolated_command("/bin/sh", &["-euc", script]);
        shell.current_dir(old.path("")).env("PATH", binaries);
        run(shell, b"").succeeded()
    };
    let posthaste = |line: &str| shell(&format!("posthaste {line} --config posthaste.toml"));
    let enqueue = |options: &str| posthaste(&format!("enqueue --event-type e {options}"));
    let may_move = || shell(&block("Moving a key", "sh")).is_empty();

    let heading = "One outbox per shard";
    shell(&block(heading, "sh").replace("https://example.com/events", &receiver.url("/events")));
    let written = std::fs::read_to_string(old.path("posthaste.toml")).unwrap();
    old.file(
        "posthaste.toml",
        block(heading, "toml") + &written[written.find("[destinations.main]").unwrap()..],
    );
    posthaste("migrate");

    enqueue("--outbox shard_a --aggregate order/7 --payload 1");
    assert!(!may_move(), "the message is ready");
    receiver.refuse("/events", 400, None);
    posthaste("relay --drain --max-attempts 1 --grace-period 0s");
    assert!(!may_move(), "the message is dead");

    receiver.accept("/events");
    enqueue("--outbox shard_a --aggregate order/7 --payload 2 --delay 1h");
    enqueue("--outbox shard_a --aggregate order/8 --payload 0 --delay 1h");
    posthaste("redrive --outbox shard_a --aggregate order/7");
    posthaste("relay --drain");
    assert!(!may_move(), "the second message is delayed");

    posthaste("retry --outbox shard_a --aggregate order/7 --state scheduled");
    posthaste("relay --drain");
    assert!(may_move(), "other keys do not matter");
    enqueue("--outbox shard_b --aggregate order/7 --payload 3");
    posthaste("relay --drain");

    let bodies: Vec<_> =
        receiver.requests().iter().map(|it| String::from_utf8_lossy(&it.body).into_owned()).collect();
    assert_eq!(bodies, ["1", "2", "3"]);
}
