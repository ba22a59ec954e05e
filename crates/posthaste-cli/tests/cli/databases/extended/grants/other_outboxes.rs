//! `status` and `doctor` name the unserved outboxes that their user may read.

use posthaste_test_macros::matrix;

use super::Site;
use crate::support::{Fixture, bare_command, run, until};

const OTHERS: [&str; 4] = ["forgotten", "hidden", "postponed", "served"];

/// Gives the default outbox and each of the others a message.
fn create(db: &Fixture) {
    for table in OTHERS.into_iter().chain(["outbox"]) {
        let delay = if table == "postponed" { "--delay 1h" } else { "" };
        db.run_line(&format!("migrate --table {table}")).succeeded();
        db.run_line(&format!("enqueue --table {table} --event-type e --payload 1 {delay}")).succeeded();
    }
}

fn assert_named(db: &Fixture, url: &str, expected: &[&str]) {
    // No route matches the message, so it stays overdue.
    let _relay = db.start(&["relay", "--table=served", "--set=destinations.a.to=null", "--route=x=a"]);
    until("a relay", || db.value("SELECT count(*) FROM served_relay") != "0");

    for subcommand in ["status", "doctor"] {
        let command = bare_command(&[subcommand, "--database-url", url]);
        let result = run(command, b"");
        let output = result.stdout + &result.stderr;
        let (_, rest) = output.split_once("overdue messages and no relay:").expect(&output);
        let line = rest.lines().next().unwrap();
        let named: Vec<_> = OTHERS.into_iter().filter(|table| line.contains(table)).collect();
        assert_eq!(named, expected, "{output}");
        assert!(!line.contains("branch"), "{output}");
    }
}

#[matrix(postgres, mysql, mariadb)]
fn only_readable_outboxes_without_a_relay_are_named(site: &Site) {
    create(&site.db);
    let viewer = site.create_user("viewer");
    for table in ["outbox", "forgotten", "postponed", "served"] {
        site.apply(&site.ok(&format!("migrate --print --grant viewer={viewer} --table {table}")));
    }
    assert_named(&site.db, &site.url("viewer"), &["forgotten"]);
}

#[test]
fn sqlite_names_every_outbox_without_a_relay() {
    let db = Fixture::bare();
    create(&db);
    db.run_line("migrate --table postponed --add-branch a").succeeded();
    db.execute("INSERT INTO postponed_to_a__branch (event_type) VALUES ('e')");
    assert_named(&db, &db.url(), &["forgotten", "hidden", "postponed"]);
}
