//! `--outboxes PATTERN`.

use posthaste_test_macros::{matrix, needs};
use serde_json::{Value, json};

use super::tenants::Tenants;
use super::{entries, names};
use crate::support::{Engine, Fixture};

#[matrix(postgres, extended(mysql), slow(mariadb))]
fn schemas_are_migrated_and_checked(mut tenants: Tenants) {
    let pattern = "--outboxes={}_*.outbox";
    tenants.run(&["migrate", pattern]).failed_with(1, &["no outbox matches"]);
    tenants.create(&["_a", "_foreign", "Xb"]);
    tenants.sql("CREATE TABLE {}_foreign.outbox (x int)");
    assert_eq!(tenants.run(&["migrate", "--check", pattern]).code, 1);
    tenants.run(&["migrate", pattern]).failed_with(1, &["1 of 2 outboxes failed", "_foreign.outbox"]);
    tenants.create(&["_new"]);

    let status = tenants.run(&["status", "--json", pattern]);
    status.failed_with(1, &["_new.outbox; run `posthaste migrate --outboxes"]);
    let report: Value = serde_json::from_str(&status.stdout).unwrap();
    assert_eq!(report["missing"], json!([format!("{}_new.outbox", tenants.prefix)]));
    assert!(entries(&status)[0]["error"].is_string() && entries(&status)[1]["ready"] == 0, "{status:?}");
    assert_eq!(tenants.matching(&[pattern]), ["{}_a.outbox", "{}_foreign.outbox"]);
    let doctor = tenants.run(&["doctor", pattern]);
    assert!(doctor.code == 1 && doctor.stdout.contains("_new.outbox"), "{doctor:?}");
    assert!(doctor.stdout.lines().next().unwrap().contains("_foreign.outbox"), "{doctor:?}");

    // Neither side tables nor unrelated ones match a wildcard.
    assert_eq!(tenants.matching(&["--outboxes={}*.*"]), ["{}_a.outbox"]);
    tenants.run(&["migrate", "--table", "events"]).succeeded();
    assert_eq!(tenants.matching(&["--outboxes=*", "--outboxes={}*.*"]), ["events", "{}_a.outbox"]);
    let file = tenants.fixture.file("named.toml", "[outboxes.main]\ntable = 'events'");
    assert_eq!(tenants.matching(&["--outboxes={}*.*", "--config", &file]), ["main", "{}_a.outbox"]);

    tenants.run(&["redrive", "--all", pattern]).failed_with(2, &["_a.outbox, "]);
    let nearest = format!("the nearest outbox is {}_a.outbox", tenants.prefix);
    tenants.run(&["list", pattern, "--outbox={}_b.outbox"]).failed_with(2, &[&nearest]);
    tenants.run(&["enqueue", "--event-type=e", "--payload=1", pattern, "--table={}_a.outbox"]).succeeded();
    assert_eq!(tenants.run(&["list", "--json", "--outbox={}_a.outbox"]).succeeded().lines().count(), 1);
}

#[matrix(postgres, extended(mysql), slow(mariadb))]
fn a_dry_run_covers_every_schema(mut tenants: Tenants) {
    tenants.migrate(&["_a"]);
    tenants.create(&["_foreign", "_new"]);
    tenants.sql("CREATE TABLE {}_foreign.outbox (x int)");
    for _ in 0..2 {
        let preview = tenants.all("migrate --dry-run");
        preview.failed_with(1, &["1 of 3 outboxes failed", "_foreign.outbox"]);
        for (suffix, text) in [("_a", "up to date"), ("_new", "would apply 1: outbox")] {
            assert!(preview.stdout.contains(&format!("{}: {text}\n", tenants.name(suffix))), "{preview:?}");
        }
    }
}

#[matrix(postgres, extended(mysql), slow(mariadb))]
fn unusual_schema_names_work_or_are_reported(mut tenants: Tenants) {
    tenants.create(&["_A-b c", "_q\"'`;--", "_d.t", "_é%", "_\u{1b}[31m"]);
    let pattern = "--outboxes={}_*.outbox";
    let migrated = tenants.run(&["migrate", pattern]);
    migrated.failed_with(1, &["1 of 5 outboxes failed"]);
    assert!(!(migrated.stdout + &migrated.stderr).contains('\u{1b}'));
    let names = names(&tenants.run(&["status", "--json", pattern]));
    assert_eq!(names.len(), 4, "{names:?}");
    for name in &names {
        tenants.run(&["enqueue", "--event-type=e", "--payload=1", pattern, "--outbox", name]).succeeded();
        assert_eq!(tenants.run(&["list", "--json", "--table", name]).succeeded().lines().count(), 1);
    }
}

#[matrix(postgres, extended(mysql), slow(mariadb))]
fn a_named_outbox_with_its_own_url_is_not_discovered_again(mut tenants: Tenants) {
    tenants.create(&["_a", "_b"]);
    let pattern = "--outboxes={}_*.outbox";
    tenants.run(&["migrate", pattern]).succeeded();
    let own = format!("{}_a", tenants.fixture.url());
    let by_options = own.replace("schema=", "options=-csearch_path%3D");
    let as_other_user = format!("{own}{}user=other", if own.contains('?') { '&' } else { '?' });
    for url in [own, by_options, as_other_user] {
        let file = tenants.fixture.file("named.toml", format!("[outboxes.billing]\nurl = '{url}'"));
        assert_eq!(tenants.matching(&[pattern, "--config", &file]), ["billing", "{}_b.outbox"], "{url}");
    }
}

#[needs(postgres)]
#[test]
fn postgres_partitions_do_not_match_and_a_locked_outbox_does_not_hold_up_the_others() {
    let mut tenants = Tenants::on(Engine::Postgres);
    tenants.create(&["_a", "_b"]);
    tenants.run(&["migrate", "--table={}_a.outbox", "--partition=day"]).succeeded();
    assert_eq!(tenants.matching(&["--outboxes={}_*.outbox*"]), ["{}_a.outbox"]);

    let lock = tenants.fixture.schema().hold("LOCK TABLE {}_a.outbox_migrations");
    let mut migrate = tenants.fixture.start(&["migrate", &format!("--outboxes={}_*.outbox", tenants.prefix)]);
    assert!(migrate.line().contains("_b.outbox: applied"));
    drop(lock);
    assert!(migrate.line().contains("_a.outbox: up to date"));
    assert_eq!(migrate.end().0, Some(0));
}

#[test]
fn a_discovered_outbox_without_a_route_or_a_table_is_reported() {
    let fixture = Fixture::bare();
    fixture.ok(&["migrate", "--outboxes=a,b"]);
    let file =
        fixture.file("routes.toml", "[destinations.to-a]\nto = 'null'\n[[routes]]\nto = 'to-{outbox}'");
    let doctor = fixture.run(&["doctor", "--outboxes=a,b", "--config", &file]);
    assert!(doctor.code == 1 && doctor.stdout.contains("b: no route leads from the outbox b"), "{doctor:?}");
    assert_eq!(doctor.stdout.matches("no route").count(), 1, "{doctor:?}");
    let relay = fixture.run(&["relay", "--drain", "--outboxes=a,absent", "--config", &file]);
    assert!(relay.code == 0 && relay.stderr.contains("does not exist yet"), "{relay:?}");
}

#[test]
fn an_empty_pattern_does_not_select_the_default_table() {
    let fixture = Fixture::new();
    fixture.enqueue_one(&["--event-type", "e"]);
    for pattern in ["", " , "] {
        let relay = fixture.run(&["relay", "--to", "null", "--drain", "--outboxes", pattern]);
        relay.failed_with(2, &["--outboxes is empty"]);
    }
    assert_eq!(fixture.status()["ready"], 1);
}

#[test]
fn sqlite_tables_are_found_by_pattern_and_their_findings_are_merged() {
    let fixture = Fixture::bare();
    fixture.run(&["status", "--outboxes", "*"]).failed_with(1, &["no outbox matches *"]);
    assert!(!fixture.database().exists());
    let tables: Vec<_> = (10..22).map(|number| format!("shop_{number}")).collect();
    fixture.ok(&["migrate", "--outboxes", &tables.join(",")]);
    rusqlite::Connection::open(fixture.database())
        .unwrap()
        .execute_batch("CREATE TABLE shop_items (x)")
        .unwrap();

    let status = fixture.run(&["status", "--json", "--outboxes", "shop_*", "--outboxes", "absent_*"]);
    assert_eq!(names(&status), tables);
    assert!(status.code == 0 && status.stderr.contains("no outbox matches absent_*"), "{status:?}");
    fixture.run(&["status", "--outboxes", "shop_items"]).failed_with(1, &["shop_items"]);
    fixture.ok(&["migrate", "--check", "--outboxes", "shop_*"]);

    let all = fixture.ok(&["doctor", "--outboxes", "shop_*"]);
    assert_eq!(all.lines().count(), fixture.ok(&["doctor", "--table", "shop_10"]).lines().count(), "{all}");
    assert!(all.contains("all 12 outboxes: no relay is running"), "{all}");
    assert!(all.contains("--to DESTINATION --outboxes 'shop_*'`"), "{all}");
    let with_foreign = fixture.run(&["doctor", "--outboxes", "shop_*,shop_items"]).stdout;
    assert!(with_foreign.contains("all outboxes except shop_items: no relay is running"), "{with_foreign}");
}
