//! Commands that read or change all outboxes.

use posthaste_test_macros::{matrix, needs};
use serde_json::{Value, json};

use super::entries;
use super::tenants::Tenants;
use crate::support::{Engine, Fixture, RunResult, json_lines, on_terminal};

const TABLES: [&str; 3] = ["a_outbox", "b_outbox", "c_outbox"];

/// Three outboxes in one SQLite file, which the configuration file finds by a pattern.
fn three() -> Fixture {
    let fixture = Fixture::bare();
    TABLES.iter().for_each(|table| _ = fixture.ok(&["migrate", "--table", table]));
    fixture.file("all.toml", "[database]\noutboxes = ['*_outbox']");
    fixture
}

fn all(fixture: &Fixture, line: &str) -> RunResult {
    fixture.run(&line.split(' ').chain(["--config=all.toml"]).collect::<Vec<_>>())
}

fn enqueue(fixture: &Fixture, table: &str, options: &str) -> String {
    fixture.enqueue_one(&options.split(' ').chain(["--table", table]).collect::<Vec<_>>())
}

fn add_broken_outbox(fixture: &Fixture) {
    fixture
        .file("all.toml", "[database]\noutboxes = ['*_outbox']\n[outboxes.broken]\nurl = 'sqlite:none.db'");
}

fn fields(lines: &[Value], name: &str) -> Vec<Value> {
    lines.iter().map(|line| line[name].clone()).collect()
}

fn per_outbox(result: &RunResult, name: &str) -> Value {
    fields(&entries(result), name).into()
}

#[test]
fn a_list_merges_the_outboxes_and_pages_through_all_of_them() {
    let fixture = three();
    let tables = [0, 1, 1, 0, 1, 1, 1, 0].map(|index| TABLES[index]);
    let ids = tables.map(|table| enqueue(&fixture, table, "--event-type e"));
    for (limit, order) in [(1, ""), (3, ""), (50, ""), (3, " --newest-first")] {
        let (mut lines, mut after) = (Vec::new(), Some(String::new()));
        while let Some(cursor) = after {
            let page = all(&fixture, &format!("list --json --limit {limit}{order}{cursor}"));
            after = page.stderr.split_once("continue with").map(|(_, option)| option.trim_end().to_owned());
            let found = json_lines(&page.succeeded());
            assert!(found.len() == limit || after.is_none() && found.len() < limit, "{found:?}");
            lines.extend(found);
        }
        if !order.is_empty() {
            lines.reverse();
        }
        assert_eq!(
            (json!(fields(&lines, "id")), json!(fields(&lines, "outbox"))),
            (json!(ids), json!(tables))
        );
    }
    assert!(all(&fixture, "list").succeeded().starts_with("outbox "));
    let cursor = all(&fixture, "list --limit 1").stderr.rsplit(' ').next().unwrap().trim().to_owned();
    all(&fixture, &format!("list --outbox a_outbox --after {cursor}")).failed_with(2, &["another selection"]);

    add_broken_outbox(&fixture);
    let result = all(&fixture, "list --json");
    result.failed_with(1, &["error: broken: there is no database file", "1 of 4 outboxes failed"]);
    assert_eq!(json_lines(&result.stdout).len(), ids.len());
}

#[test]
fn show_and_explain_find_a_message_wherever_it_is() {
    let fixture = three();
    let delayed =
        enqueue(&fixture, "b_outbox", "--event-type e --aggregate order/7 --delay 1h --idempotency-key k");
    enqueue(&fixture, "b_outbox", "--event-type e --aggregate order/7");
    enqueue(&fixture, "c_outbox", "--event-type e --idempotency-key k");
    for command in [
        format!("show {delayed}"),
        format!("explain {delayed}"),
        "explain --aggregate order/7".into(),
        "explain".into(),
    ] {
        let lines = json_lines(&all(&fixture, &format!("{command} --json")).succeeded());
        assert_eq!(fields(&lines, "outbox"), ["b_outbox"], "{command}");
        assert!(all(&fixture, &command).succeeded().contains("b_outbox"), "{command}");
    }
    assert!(all(&fixture, &format!("explain {delayed}")).succeeded().contains("--outbox b_outbox"));
    assert_eq!(
        all(&fixture, "explain --aggregate order/8").succeeded(),
        "order/8 has no pending or dead messages\n"
    );
    all(&fixture, "show --idempotency-key k").failed_with(1, &["more than one", "b_outbox, c_outbox"]);
    for command in ["show", "explain"] {
        all(&fixture, &format!("{command} {}", uuid::Uuid::nil())).failed_with(1, &["there is no message"]);
    }

    add_broken_outbox(&fixture);
    let found = all(&fixture, &format!("show {delayed}"));
    assert!(found.code == 0 && found.stderr.contains("warning: broken: "), "{found:?}");
    all(&fixture, "show --idempotency-key other")
        .failed_with(1, &["1 of 4 outboxes failed", "in the others: "]);
}

#[test]
fn a_repair_has_one_confirmation_and_a_result_for_each_outbox() {
    let fixture = three();
    let ids = ["a_outbox", "b_outbox", "b_outbox"].map(|table| enqueue(&fixture, table, "--event-type e"));
    all(&fixture, "cancel --all").failed_with(2, &["--all-outboxes or --outbox NAME"]);
    all(&fixture, "cancel --all --all-outboxes --outbox a_outbox")
        .failed_with(2, &["cannot be used with --outbox"]);
    let dry_run = all(&fixture, "cancel --all --all-outboxes --dry-run").succeeded();
    assert!(
        dry_run.contains("b_outbox: would cancel 2 messages\n")
            && dry_run.ends_with("3 outboxes: would cancel 3 messages\n")
    );

    let cancel = ["cancel", "--all", "--all-outboxes", "--config=all.toml"];
    let declined = on_terminal(&fixture, &cancel, "n\n");
    assert!(
        declined.code == 1 && declined.stderr.contains("cancel 3 messages in 2 outboxes"),
        "{declined:?}"
    );
    assert_eq!(per_outbox(&all(&fixture, "status --json"), "dead"), json!([0, 0, 0]));
    assert!(
        on_terminal(&fixture, &cancel, "y\n").succeeded().ends_with("3 outboxes: cancelled 3 messages\n")
    );
    let groups = json_lines(&all(&fixture, "list --group-by error --json").succeeded());
    assert_eq!(
        json!([fields(&groups, "outbox"), fields(&groups, "count")]),
        json!([["b_outbox", "a_outbox"], [2, 1]])
    );

    let by_id = all(&fixture, &format!("redrive {} --all-outboxes --json", ids[1]));
    assert_eq!((by_id.code, &*by_id.stderr, per_outbox(&by_id, "changed")), (0, "", json!([0, 1, 0])));
    let unknown = all(&fixture, &format!("redrive {} {} --all-outboxes", ids[1], uuid::Uuid::nil()));
    assert_eq!((unknown.code, unknown.stderr.matches("was not found").count()), (1, 1), "{unknown:?}");

    add_broken_outbox(&fixture);
    let result = all(&fixture, "redrive --state cancelled --all-outboxes --json");
    result.failed_with(1, &["1 of 4 outboxes failed: broken"]);
    assert_eq!(per_outbox(&result, "changed"), json!([1, 1, null, 0]));
    assert!(entries(&result)[2]["error"].is_string() && json_lines(&result.stdout)[0]["complete"] == false);
}

#[test]
fn a_pause_covers_the_outboxes_that_exist() {
    let fixture = three();
    all(&fixture, "relay --drain --to null").succeeded();
    TABLES.iter().for_each(|table| _ = enqueue(&fixture, table, "--event-type e"));
    all(&fixture, "pause defalt --all-outboxes").failed_with(2, &["the closest name is `default`"]);
    assert!(
        all(&fixture, "pause default --all-outboxes --dry-run")
            .succeeded()
            .contains("c_outbox: would pause default")
    );
    let declined = on_terminal(&fixture, &["pause", "default", "--all-outboxes", "--config=all.toml"], "n\n");
    assert!(declined.code == 1 && declined.stderr.contains("pause default in 3 outboxes"), "{declined:?}");

    // No relay has served this one, so it cannot be paused.
    fixture.ok(&["migrate", "--table", "new_outbox"]);
    let paused = all(&fixture, "pause default --all-outboxes --json");
    paused.failed_with(
        1,
        &["does not cover an outbox that appears later", "1 of 4 outboxes failed: new_outbox"],
    );
    assert_eq!(per_outbox(&paused, "changed"), json!([true, true, true, null]));
    all(&fixture, "pause defalt --all-outboxes").failed_with(2, &["the closest name is `default`"]);
    assert_eq!(all(&fixture, "relay --drain --to stdout").succeeded(), "");
    assert!(all(&fixture, "resume default --all-outboxes").succeeded().contains("a_outbox: resumed default"));
    assert_eq!(all(&fixture, "relay --drain --to stdout").succeeded().lines().count(), 3);
}

#[needs(postgres)]
#[test]
fn status_and_doctor_agree_about_an_old_backlog_in_postgres() {
    let mut tenants = Tenants::on(Engine::Postgres);
    tenants.migrate(&["_a"]);
    tenants.one("_a", "enqueue --event-type e --payload 1").succeeded();
    tenants.sql("UPDATE {}_a.outbox SET created_at = now() - interval '1 hour'");
    assert_eq!(per_outbox(&tenants.all("status --json"), "problems"), json!([["no relay", "old backlog"]]));
    for result in [tenants.one("_a", "status"), tenants.one("_a", "doctor"), tenants.all("doctor")] {
        assert!(result.stdout.contains("the oldest overdue message has waited for "), "{result:?}");
    }
}

#[needs(postgres)]
#[test]
fn a_purge_reports_no_progress_that_it_has_not_made_in_postgres() {
    let mut tenants = Tenants::on(Engine::Postgres);
    tenants.migrate(&["_a", "_b", "_c"]);
    let _lock = tenants.fixture.schema().hold("LOCK TABLE {}_b.outbox");
    let result = tenants.all("purge --older-than 1h --all-outboxes");
    assert!(result.code == 1 && result.stdout.contains("_b.outbox: failed"), "{result:?}");
    assert!(
        result.stderr.lines().all(|line| !line.ends_with(" purged") || line.starts_with("0 ")),
        "{result:?}"
    );
}

#[needs(postgres)]
#[test]
fn doctor_merges_equal_findings_and_its_postgres_grant_is_complete() {
    let mut tenants = Tenants::on(Engine::Postgres);
    tenants.migrate(&["_1", "_B"]);
    let doctor = format!("doctor --no-listen --database-url {}", tenants.fixture.schema().role());
    let few = tenants.all(&doctor).stdout;
    tenants.migrate(&["_10", "_11", "_12", "_13", "_14", "_15"]);
    let many = tenants.all(&doctor).stdout;
    // Notes depend on what other sessions of the server are doing.
    let problems =
        |text: &str| text.lines().filter(|it| it.starts_with("error") || it.starts_with("warning")).count();
    assert!(problems(&many) == problems(&few) && many.matches("GRANT USAGE").count() == 1, "{many}");

    let report = json_lines(&tenants.all(&format!("{doctor} --json")).stdout).remove(0);
    for finding in report["findings"].as_array().unwrap().iter().filter(|it| it["check"] == "privileges") {
        tenants.sql(finding["fix"].as_str().unwrap().split('`').nth(1).unwrap());
    }
    let fixed = tenants.all(&doctor).succeeded();
    assert!(!fixed.contains("GRANT SELECT"), "{fixed}");
}

#[matrix(postgres, extended(mysql), slow(mariadb))]
fn maintenance_covers_every_outbox_but_a_broken_one(mut tenants: Tenants) {
    tenants.create(&["_a"]);
    tenants.one("_a", "migrate --partition day").succeeded();
    tenants.migrate(&["_b"]);
    let partitions = tenants.all("partitions --once --lookahead 100d --all-outboxes");
    let (created, skipped) =
        (format!("{}: created ", tenants.name("_a")), format!("{}: skipped", tenants.name("_b")));
    assert!(
        partitions.code == 0 && partitions.stdout.contains(&created) && partitions.stderr.contains(&skipped),
        "{partitions:?}"
    );

    tenants.create(&["_0"]);
    tenants.sql("CREATE TABLE {}_0.outbox (x int)");
    for command in ["cleanup --once --retention 1ms", "purge --older-than 1ms", "purge --event-type e"] {
        for tenant in ["_a", "_b"] {
            tenants.one(tenant, "enqueue --event-type e --payload 1").succeeded();
            tenants.one(tenant, "relay --drain --to null").succeeded();
        }
        // MySQL stores whole seconds.
        crate::support::until("both are emptied", || {
            tenants.all(&format!("{command} --all-outboxes")).failed_with(1, &["1 of 3 outboxes failed"]);
            tenants.all("list --json").stdout.is_empty()
        });
    }
}
