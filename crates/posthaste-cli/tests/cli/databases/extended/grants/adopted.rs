//! An operator may read an adopted table, but not its receipts.

use posthaste_test_macros::matrix;

use super::Site;
use crate::support::{EVENTS, Engine, findings};

fn site_with_operator(engine: Engine) -> Site {
    let site = Site::on(engine);
    site.ok("migrate");
    site.create_roles(&["operator"]);
    site
}

#[matrix(postgres, mysql, slow(mariadb))]
fn doctor_finds_missed_rows(engine: Engine) {
    let site = site_with_operator(engine);
    site.db.create_events("events");
    site.db.adopt(EVENTS);
    for table in ["events", "outbox_adopted"] {
        site.db.execute(&format!("GRANT SELECT ON {table} TO {}", site.name("operator")));
    }

    // In the second round, the adoption has a record of lost marks.
    for _ in 0..2 {
        site.db.execute("INSERT INTO events (topic) VALUES ('forwarded')");
        let report = site.run_as("operator", "doctor --json");
        assert!(!findings(&report.stdout).contains("error"), "{report:?}");

        site.db.bypass_triggers("INSERT INTO events (topic) VALUES ('missed')");
        let report = site.run_as("operator", "doctor --json");
        assert!(report.code == 1 && findings(&report.stdout).starts_with("error \"1 row of"), "{report:?}");

        site.db.execute("UPDATE events SET state = 'new'");
        assert_eq!(site.db.adopt(EVENTS)["imported"], 1);
    }
}

#[matrix(postgres, mysql, slow(mariadb))]
fn show_finds_a_row_by_its_uuid(engine: Engine) {
    let site = site_with_operator(engine);
    site.db.create_debezium();
    site.db.adopt("--from Outbox'Event --layout debezium");
    let (literal, uuid) = site.db.uuid(1);
    site.db.execute(&format!(
        "INSERT INTO \"Outbox'Event\" VALUES ({literal}, 'order', '7', 'order.paid', '1')"
    ));

    assert!(site.run_as("operator", &format!("show {uuid}")).succeeded().contains("order.paid"));
}
