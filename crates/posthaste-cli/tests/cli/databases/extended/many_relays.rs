//! One `posthaste relay` for many outboxes.

use std::collections::BTreeSet;
use std::fmt::Write as _;

use posthaste_test_macros::needs;
use posthaste_test_support::Receiver;

use crate::support::{
    Engine, Fixture, HttpRelay, families, json_lines, numbered_lines, run_at, until, until_matches,
};

/// A configuration with an SQLite outbox for each name, followed by `rest`. Only `migrated` ones get their file.
fn configure(fixture: &Fixture, migrated: &[&str], missing: &[&str], rest: &str) -> String {
    let mut text = String::new();
    for name in migrated.iter().chain(missing) {
        writeln!(text, "[outboxes.{name}]\nurl = \"sqlite:{name}.db\"").unwrap();
    }
    for name in migrated {
        fixture.ok(&["migrate", "--database-url", &format!("sqlite:{name}.db")]);
    }
    fixture.file("posthaste.toml", text + rest)
}

fn enqueue(fixture: &Fixture, outbox: &str, lines: &str) {
    let url = format!("sqlite:{outbox}.db");
    fixture.run_with_input(&["enqueue", "--database-url", &url, "--ndjson", "-"], lines).succeeded();
}

fn paths(receiver: &Receiver) -> Vec<String> {
    let mut paths: Vec<_> = receiver.requests().into_iter().map(|request| request.uri).collect();
    paths.sort();
    paths
}

#[test]
fn a_drain_publishes_every_outbox_and_names_the_one_that_failed() {
    let fixture = Fixture::bare();
    let config = configure(&fixture, &["north", "south"], &["west"], "");
    enqueue(&fixture, "north", &numbered_lines(30, 3));
    enqueue(&fixture, "south", &numbered_lines(20, 3));
    let result = fixture.run(&["relay", "--config", &config, "--to", "stdout", "--drain"]);
    assert!(
        result.code == 1 && result.stderr.contains("error: outbox west: there is no database file"),
        "{result:?}"
    );
    assert!(result.stderr.contains("published 50 messages"), "{result:?}");
    let lines = json_lines(&result.stdout);
    assert_eq!(
        ["north", "south"].map(|name| lines.iter().filter(|line| line["outbox"] == name).count()),
        [30, 20]
    );

    let result = fixture.run(&["relay", "--config", &config, "--to", "null", "--fail-fast"]);
    assert!(result.code == 1 && result.stderr.contains("error: outbox west"), "{result:?}");
}

#[test]
fn templates_and_routes_use_the_name_of_the_outbox() {
    let (fixture, receiver) = (Fixture::bare(), Receiver::new());
    let (own, audit, rest) =
        (receiver.url("/own"), receiver.url("/audit/{outbox}"), receiver.url("/rest/{outbox}"));
    let routing = format!(
        "[destinations.hook-north]\nto = '{own}'\n[destinations.audit]\nto = '{audit}'\n[destinations.rest]\nto = '{rest}'\n\
         [[routes]]\noutbox = 's*'\nevent_type = 'deleted'\nto = 'audit'\n[[routes]]\nto = 'hook-{{outbox}}'\n[[routes]]\nto = 'rest'\n"
    );
    let names = ["north", "south", "west"];
    let config = configure(&fixture, &names, &[], &routing);
    for name in names {
        enqueue(&fixture, name, "{\"event_type\":\"created\"}\n{\"event_type\":\"deleted\"}");
    }
    assert!(fixture.ok(&["config", "check", "--config", &config]).contains("outbox = \"s*\""));
    fixture.ok(&["relay", "--config", &config, "--drain", "--serve", "audit"]);
    assert_eq!(paths(&receiver), ["/audit/south"]);
    fixture.ok(&["relay", "--config", &config, "--drain", "--outbox", "west"]);
    assert_eq!(paths(&receiver), ["/audit/south", "/rest/west", "/rest/west"]);
    fixture.ok(&["relay", "--config", &config, "--drain"]);
    assert_eq!(paths(&receiver), ["/audit/south", "/own", "/own", "/rest/south", "/rest/west", "/rest/west"]);
}

#[test]
fn a_named_outbox_needs_a_route() {
    let fixture = Fixture::bare();
    let routing = "[destinations.only]\nto = 'null'\n[[routes]]\noutbox = 'north'\nto = 'only'\n";
    let config = configure(&fixture, &[], &["north", "south"], routing);
    let error = "no route leads from the outbox south";
    fixture.run(&["relay", "--config", &config]).failed_with(2, &[error]);
    fixture.run(&["config", "check", "--config", &config]).failed_with(2, &[error]);
    assert!(fixture.run(&["doctor", "--config", &config]).stdout.contains(error));
}

#[test]
fn an_outbox_waits_for_its_url_file_without_stopping_the_others() {
    let fixture = Fixture::new();
    let config = configure(&fixture, &["north"], &[], "[outboxes.late]\nurl_file = 'late-url'\n");
    fixture.run(&["config", "check", "--config", &config]).failed_with(2, &["late-url cannot be read"]);
    let relay = HttpRelay::start(&fixture, &["--config", &config]);
    relay.until_metric(r#"posthaste_ready{outbox="north"}"#, 1.0);
    until("the file is named", || relay.get("/readyz").1.contains("late-url cannot be read"));
    fixture.file("late-url", fixture.url());
    relay.until_metric(r#"posthaste_ready{outbox="late"}"#, 1.0);
}

#[test]
fn a_late_url_file_cannot_give_a_table_a_second_name() {
    let fixture = Fixture::new();
    let waiting = "[outboxes.early]\nurl_file = 'early-url'\n[outboxes.late]\nurl_file = 'late-url'\n";
    let relay = HttpRelay::start(&fixture, &["--config", &configure(&fixture, &["north"], &[], waiting)]);
    relay.until_metric(r#"posthaste_ready{outbox="north"}"#, 1.0);
    fixture.file("early-url", fixture.url());
    relay.until_metric(r#"posthaste_ready{outbox="early"}"#, 1.0);
    for (other, url) in [("north", "sqlite:north.db".to_owned()), ("early", fixture.url())] {
        fixture.file("late-url", url);
        let conflict = format!("the outboxes {other} and late are the same table");
        until("the conflict is named", || relay.get("/readyz").1.contains(&conflict));
    }
    fixture.ok(&["migrate", "--database-url", "sqlite:late.db"]);
    fixture.file("late-url", "sqlite:late.db");
    relay.until_metric(r#"posthaste_ready{outbox="late"}"#, 1.0);
}

#[test]
fn a_pattern_leaves_a_table_to_the_named_outbox_that_waits_for_its_url_file() {
    let (fixture, receiver) = (Fixture::new(), Receiver::new());
    fixture.ok(&["migrate", "--table", "vip_outbox"]);
    fixture.enqueue_one(&["--event-type", "e", "--table", "vip_outbox"]);
    fixture.enqueue_one(&["--event-type", "e"]);
    let config = configure(&fixture, &[], &[], "[outboxes.vip]\nurl_file = 'vip-url'\ntable = 'vip_outbox'");
    let options = ["--config", &config, "--outboxes", "*outbox", "--to", &receiver.url("/{outbox}")];
    let drain = fixture.run(&[&["relay", "--drain"], &options[..]].concat());
    assert!(drain.code == 1 && drain.stderr.contains("it may be the outbox vip"), "{drain:?}");
    assert_eq!(paths(&receiver), ["/outbox"]);

    let relay = HttpRelay::start(&fixture, &options);
    relay.until_metric(r#"posthaste_ready{outbox="outbox"}"#, 1.0);
    fixture.file("vip-url", fixture.url());
    until("the named outbox is published", || receiver.received() == 2);
    assert_eq!(paths(&receiver), ["/outbox", "/vip"]);
}

#[test]
fn a_discovered_outbox_is_stopped_once_a_url_file_gives_it_a_name() {
    let fixture = Fixture::new();
    let config = configure(&fixture, &[], &[], "[outboxes.late]\nurl_file = 'late-url'");
    let relay = HttpRelay::start(&fixture, &["--config", &config, "--outboxes", "*outbox"]);
    relay.until_metric(r#"posthaste_ready{outbox="outbox"}"#, 1.0);
    fixture.file("late-url", fixture.url());
    until("only the name remains", || !relay.get("/metrics").1.contains(r#"outbox="outbox""#));
    relay.until_metric(r#"posthaste_lanes_held{outbox="late"}"#, 1.0);
}

#[test]
#[cfg(target_os = "linux")]
fn outboxes_in_one_sqlite_file_share_its_connections() {
    let (fixture, receiver) = (Fixture::bare(), Receiver::new());
    let tables: Vec<_> = (0..6).map(|number| format!("t{number}")).collect();
    for table in &tables {
        fixture.ok(&["migrate", "--table", table]);
        fixture.enqueue_one(&["--event-type", "e", "--table", table]);
    }
    let options = ["--outboxes", "t*", "--max-connections", "4", "--to", &receiver.url("/{outbox}")];
    let relay = HttpRelay::start(&fixture, &options);
    until("every outbox is published", || receiver.received() >= tables.len());
    assert_eq!(paths(&receiver), tables.iter().map(|table| format!("/{table}")).collect::<Vec<_>>());
    let database = fixture.database().canonicalize().unwrap();
    let files = std::fs::read_dir(format!("/proc/{}/fd", relay.process.id())).unwrap();
    let open = files.filter(|file| file.as_ref().unwrap().path().read_link().is_ok_and(|it| it == database));
    assert!(matches!(open.count(), 1..=4));
}

#[test]
fn a_relay_that_finds_no_outbox_says_so() {
    let fixture = Fixture::new();
    let result = fixture.run(&["relay", "--outboxes", "none_*", "--to", "null", "--fail-fast"]);
    assert!(result.code == 1 && result.stderr.contains("error: no outbox matches"), "{result:?}");
    let unreachable = ["--database-url", "postgres://nobody@127.0.0.1:1/x", "--outboxes", "*.outbox"];
    let relay = HttpRelay::start(&fixture, &unreachable);
    relay.until_unready("cannot search for outboxes");
    relay.until_metric("posthaste_ready", 0.0);
}

#[test]
fn status_ignores_a_destination_that_is_no_longer_used() {
    let fixture = Fixture::bare();
    let config = configure(&fixture, &["north", "south"], &[], "");
    fixture.ok(&["relay", "--config", &config, "--to", "null", "--drain"]);
    configure(&fixture, &["north", "south"], &[], "[destinations.new]\nto = 'null'\n");
    assert!(!fixture.run(&["doctor", "--config", &config]).stdout.contains("--to DESTINATION"));
    let _relay = fixture.start(&["relay", "--config", &config]);
    until("both are served", || !fixture.ok(&["status", "--config", &config]).contains("no relay"));
}

#[test]
fn a_single_outbox_is_named_by_its_table_only_in_templates() {
    let (fixture, receiver) = (Fixture::new(), Receiver::new());
    fixture.enqueue_one(&["--event-type", "first"]);
    fixture.ok(&["relay", "--drain", "--to", &receiver.url("/{outbox}")]);
    assert_eq!(paths(&receiver), ["/outbox"]);
    fixture.enqueue_one(&["--event-type", "second"]);
    assert_eq!(fixture.drain()[0].get("outbox"), None);
    let relay = HttpRelay::start(&fixture, &[]);
    relay.until_ready();
    assert!(!relay.get("/metrics").1.contains("outbox=") && !relay.get("/readyz").1.contains("outboxes"));
}

#[test]
fn health_and_metrics_name_each_outbox() {
    let (fixture, receiver) = (Fixture::new(), Receiver::new());
    let single = HttpRelay::start(&fixture, &[]);
    let config = configure(&fixture, &["north", "south"], &["west"], "");
    let relay = HttpRelay::start(&fixture, &["--config", &config, "--to", &receiver.url("/")]);
    enqueue(&fixture, "north", r#"{"event_type":"e"}"#);
    relay.until_metric(
        r#"posthaste_published_total{outbox="north",destination="default",event_type="e"}"#,
        1.0,
    );
    relay.until_metric(r#"posthaste_ready{outbox="south"}"#, 1.0);
    relay.until_metric(r#"posthaste_ready{outbox="west"}"#, 0.0);
    assert_eq!(families(&relay.get("/metrics").1), families(&single.get("/metrics").1));
    let has_one_warning =
        |(_, body): &(u16, serde_json::Value)| body["warnings"].as_array().unwrap().len() == 1;
    let (status, body) = until_matches("one warning", || relay.readiness(), has_one_warning);
    assert_eq!((status, body["outboxes"][0]["name"].as_str()), (200, Some("west")), "{body}");

    fixture.ok(&["migrate", "--database-url", "sqlite:west.db"]);
    relay.until_metric(r#"posthaste_ready{outbox="west"}"#, 1.0);

    // The idle outboxes do not notice the outage.
    receiver.kill();
    enqueue(&fixture, "west", &numbered_lines(20, 20));
    relay.until_unready("destination default is unavailable");
    receiver.start();
    until("all are published", || receiver.received() == 21);
    relay.until_ready();
    relay.process.signal("TERM");
    let (code, _, log) = relay.process.end();
    assert!(code == Some(0) && log.contains(r#"relay{outbox="west"}"#), "{log}");
}

/// Schemas whose names begin with that of the fixture's.
struct Tenants(Fixture);

impl Tenants {
    fn pattern(&self) -> String {
        self.table("*")
    }

    fn table(&self, tenant: impl std::fmt::Display) -> String {
        format!("{}_{tenant}.outbox", self.0.schema().name)
    }

    fn create(&self, tenant: usize) {
        self.0.schema().sql(&format!("CREATE SCHEMA {{}}_{tenant}"));
        run_at(&self.0.schema().database_url(), &["migrate", "--table", &self.table(tenant)]).succeeded();
    }

    /// Lets the fixture's role use the tenant's tables.
    fn grant(&self, tenant: usize) {
        self.0.schema().sql(&format!(
            "GRANT USAGE ON SCHEMA {{}}_{tenant} TO {{}}; GRANT ALL ON ALL TABLES IN SCHEMA {{}}_{tenant} TO {{}}; \
             GRANT ALL ON ALL SEQUENCES IN SCHEMA {{}}_{tenant} TO {{}}"
        ));
    }

    fn enqueue(&self, tenant: usize) {
        run_at(
            &self.0.schema().database_url(),
            &["enqueue", "--table", &self.table(tenant), "--event-type", "e"],
        )
        .succeeded();
    }
}

#[needs(postgres)]
#[test]
fn an_exact_status_shares_its_connections_among_the_outboxes() {
    let tenants = Tenants(Fixture::bare_on(Engine::Postgres));
    let schema = tenants.0.schema();
    let pattern = tenants.pattern();
    (0..20).for_each(|tenant| _ = schema.sql(&format!("CREATE SCHEMA {{}}_{tenant}")));
    run_at(&schema.database_url(), &["migrate", "--outboxes", &pattern]).succeeded();

    let url = schema.role().split_once('?').unwrap().0.to_owned();
    // The setting includes a listener, which only a relay opens.
    schema.sql("ALTER ROLE {} CONNECTION LIMIT 1");
    (0..20).for_each(|tenant| tenants.grant(tenant));

    run_at(&url, &["status", "--exact", "--outboxes", &pattern, "--max-connections", "2"]).succeeded();
}

#[needs(postgres)]
#[test]
fn forty_postgres_schemas_need_at_most_twenty_connections() {
    let (tenants, receiver) = (Tenants(Fixture::bare_on(Engine::Postgres)), Receiver::new());
    let schema = tenants.0.schema();
    (0..40).for_each(|tenant| _ = schema.sql(&format!("CREATE SCHEMA {{}}_{tenant}")));
    run_at(&schema.database_url(), &["migrate", "--outboxes", &tenants.pattern()]).succeeded();
    // The server refuses the 21st connection of this role.
    let url = schema.role().split_once('?').unwrap().0.to_owned();
    schema.sql("ALTER ROLE {} CONNECTION LIMIT 20");
    (0..40).for_each(|tenant| tenants.grant(tenant));
    let to = receiver.url("/{outbox}");
    let options = ["--database-url", &url, "--outboxes", &tenants.pattern(), "--to", &to];
    let relay =
        HttpRelay::new(tenants.0.start(&[&["relay", "--http", "127.0.0.1:0"], &options[..]].concat()));
    (0..40).for_each(|tenant| tenants.enqueue(tenant));
    until("every outbox is published", || receiver.received() >= 40);
    let expected: BTreeSet<_> = (0..40).map(|tenant| format!("/{}", tenants.table(tenant))).collect();
    assert_eq!(paths(&receiver).into_iter().collect::<BTreeSet<_>>(), expected);
    for tenant in 0..40 {
        relay.until_metric(&format!("posthaste_listening{{outbox=\"{}\"}}", tenants.table(tenant)), 1.0);
    }
    relay.process.signal("TERM");
    let (code, _, log) = relay.process.end();
    assert!(code == Some(0) && !log.contains("too many connections"), "{log}");
}

#[needs(postgres)]
#[test]
fn a_drain_names_the_outboxes_that_cannot_be_read() {
    let tenants = Tenants(Fixture::bare_on(Engine::Postgres));
    let url = tenants.0.schema().role().split_once('?').unwrap().0.to_owned();
    for tenant in 0..3 {
        tenants.create(tenant);
        tenants.grant(tenant);
        tenants.enqueue(tenant);
    }
    tenants
        .0
        .schema()
        .sql("REVOKE SELECT ON {}_0.outbox FROM {}; ALTER TABLE {}_1.outbox RENAME payload TO other");
    for goal in ["--drain", "--once"] {
        let result = run_at(&url, &["relay", goal, "--outboxes", &tenants.pattern(), "--to", "null"]);
        let has_failed = |tenant| result.stderr.contains(&format!("outbox {}: ", tenants.table(tenant)));
        assert_eq!((result.code, [0, 1, 2].map(has_failed)), (1, [true, true, false]), "{result:?}");
    }
    assert_eq!(tenants.0.schema().sql("SELECT status FROM {}_2.outbox"), "1");
}

#[needs(postgres)]
#[test]
fn a_run_that_ends_by_itself_names_the_postgres_outbox_that_stays_locked() {
    let tenants = Tenants(Fixture::bare_on(Engine::Postgres));
    for tenant in 0..2 {
        tenants.create(tenant);
        tenants.enqueue(tenant);
    }
    let _lock = tenants.0.schema().hold("LOCK TABLE {}_0.outbox");
    let options = ["--outboxes", &tenants.pattern(), "--to=null", "--drain-timeout=2s"];
    for goal in ["--drain", "--once"] {
        let result = tenants.0.run(&[&["relay", goal], &options[..]].concat());
        let cause = format!("error: outbox {}: gave up after 2.0s: ", tenants.table(0));
        assert!(result.code == 1 && result.stderr.contains(&cause), "{result:?}");
    }
    assert_eq!(tenants.0.schema().sql("SELECT status FROM {}_1.outbox"), "1");

    // Stopped by a signal instead of the deadline, so that the read has certainly failed.
    let relay = HttpRelay::start(&tenants.0, &[&["--for=1h"], &options[..2]].concat());
    until("the read has failed", || relay.get("/readyz").1.contains("read failed"));
    relay.process.signal("TERM");
    let (code, _, log) = relay.process.end();
    let cause = format!("error: outbox {}: it was never read: ", tenants.table(0));
    assert!(code == Some(1) && log.contains(&cause), "{log}");
}

#[needs(postgres)]
#[test]
fn a_relay_follows_postgres_schemas_that_are_created_locked_and_dropped() {
    let (tenants, receiver) = (Tenants(Fixture::bare_on(Engine::Postgres)), Receiver::new());
    let schema = tenants.0.schema();
    (0..2).for_each(|tenant| tenants.create(tenant));
    let relay =
        HttpRelay::start(&tenants.0, &["--outboxes", &tenants.pattern(), "--to", &receiver.url("/{outbox}")]);
    let ready = |tenant| format!("posthaste_ready{{outbox=\"{}\"}}", tenants.table(tenant));
    (0..2).for_each(|tenant| relay.until_metric(&ready(tenant), 1.0));

    let lock = schema.hold("LOCK TABLE {}_0.outbox");
    (0..3).for_each(|_| tenants.enqueue(1));
    until("the other outbox is published", || receiver.received() == 3);
    drop(lock);

    // The new table repeats the positions of the old one, and the relay may never see it missing.
    schema.sql("DROP SCHEMA {}_1 CASCADE");
    tenants.create(1);
    tenants.enqueue(1);
    tenants.create(2);
    tenants.enqueue(2);
    schema.sql("DROP SCHEMA {}_0 CASCADE");
    let ids = || {
        receiver.requests().into_iter().map(|it| it.headers["webhook-id"].clone()).collect::<BTreeSet<_>>()
    };
    until("the new outboxes are published", || ids().len() == 5);
    until("the dropped outbox is forgotten", || !relay.get("/metrics").1.contains(&tenants.table(0)));
    assert!(!relay.get("/readyz").1.contains(&tenants.table(0)));
    relay.process.signal("TERM");
    let (code, _, log) = relay.process.end();
    assert!(code == Some(0) && log.contains("the outbox no longer exists"), "{log}");
}
