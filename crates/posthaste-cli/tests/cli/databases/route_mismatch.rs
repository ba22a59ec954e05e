//! The warning about live relays that route differently.

use posthaste_test_macros::matrix;

use crate::support::{Fixture, Running, Ui};

const WARNING: &str = "the relays have different routes";
const OLD: &str = "[destinations.main]\nto = \"null\"\n";

/// Starts a relay, and waits until it has a lease.
fn start(db: &Fixture, name: &str, options: &[&str]) -> Running {
    let relay = db.start(&[&["relay", "--lease=2m", "--name", name], options].concat());
    db.wait_for_status(name, |status| {
        status["relays"].as_array().unwrap().iter().any(|it| it["name"] == name)
    });
    relay
}

#[matrix(sqlite, postgres, extended(mysql), slow(mariadb))]
fn a_relay_with_the_old_routes_is_named(db: &Fixture) {
    let added = "[destinations.audit]\nto = \"null\"\n[[routes]]\nto = [\"main\", \"audit\"]\n";
    let (old, new) = (db.file("old.toml", OLD), db.file("new.toml", [OLD, added].concat()));
    db.ok(&["migrate", "--config", &new]);
    let _new = ["main", "audit"]
        .map(|served| start(db, &format!("new-{served}"), &["--config", &new, "--serve", served]));
    assert!(!db.ok(&["status"]).contains(WARNING));

    let stale = start(db, "stale", &["--config", &old]);
    for text in [db.ok(&["status"]), db.run(&["doctor"]).stdout, Ui::start(db, &[]).send("GET /", "")] {
        assert!(
            text.contains(WARNING)
                && text.contains("new-audit, new-main (to audit, main) versus stale (to main)"),
            "{text}"
        );
    }

    stale.signal("TERM");
    stale.end();
    assert!(!db.ok(&["status"]).contains(WARNING));
}

#[test]
fn a_relay_without_routes_may_be_the_only_destination_of_another() {
    let db = Fixture::new();
    let _relays = [
        start(&db, "named", &["--config", &db.file("old.toml", OLD)]),
        start(&db, "unnamed", &["--to", "null"]),
    ];
    assert!(!db.ok(&["status"]).contains(WARNING));
}
