//! Triggers, publications and policies that keep the relay from seeing or settling messages.

use posthaste_test_macros::{matrix, needs};
use posthaste_test_support::Cluster;

use crate::support::{
    Engine, Fixture, HttpRelay, json_lines, postgres_sql, suggested_fix, until, until_some,
};

fn postgres_trigger(body: &str) -> String {
    format!(
        "CREATE FUNCTION refuse() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN {body}; END $$;
         CREATE TRIGGER refuse BEFORE UPDATE ON outbox FOR EACH ROW EXECUTE FUNCTION refuse()"
    )
}

fn sqlite_trigger(raise: &str) -> String {
    format!("CREATE TRIGGER refuse BEFORE UPDATE ON outbox BEGIN SELECT RAISE({raise}); END")
}

fn check_trigger(db: &Fixture, trigger: &str, reason: &str) {
    db.enqueue_one(&["--event-type", "e"]);
    db.sql(trigger);
    let start_failing = || {
        let relay = HttpRelay::start(db, &["--drain-timeout", "1s"]);
        until_some("the reason in /readyz", || {
            let (status, body) = relay.get("/readyz");
            (status == 503 && body.contains(reason)).then_some(())
        });
        relay
    };
    let stopped = start_failing();
    stopped.process.signal("TERM");
    let (code, _, log) = stopped.process.end();
    assert!(code == Some(1) && log.contains(reason), "{code:?}: {log}");
    let drained = db.run(&["relay", "--to", "null", "--drain", "--drain-timeout", "1s"]);
    assert!(drained.code == 1 && drained.stderr.contains(reason), "{drained:?}");

    let recovering = start_failing();
    assert_eq!(db.status()["ready"], 1);
    db.sql(if db.engine == Engine::Postgres {
        "DROP TRIGGER refuse ON outbox"
    } else {
        "DROP TRIGGER refuse"
    });
    db.until_settled();
    until("readiness", || recovering.get("/readyz").0 == 200);
}

#[matrix(sqlite, postgres, mysql, mariadb, fixture = many_lanes)]
fn a_refused_settle_fails_readiness_and_the_exit_code(db: &Fixture) {
    let trigger = match db.engine {
        Engine::Sqlite => sqlite_trigger("ABORT, 'append only'"),
        Engine::Postgres => postgres_trigger("RAISE 'append only' USING ERRCODE = 'check_violation'"),
        Engine::MySql | Engine::MariaDb => "CREATE TRIGGER refuse BEFORE UPDATE ON outbox FOR EACH ROW \
            SIGNAL SQLSTATE '45000' SET MESSAGE_TEXT = 'append only'"
            .to_owned(),
    };
    check_trigger(db, &trigger, "a trigger refused the change");
}

#[test]
fn sqlite_reports_a_trigger_that_skips_updates() {
    check_trigger(&Fixture::new(), &sqlite_trigger("IGNORE"), "stay pending");
}

#[needs(postgres)]
#[test]
fn postgres_reports_a_trigger_that_skips_updates() {
    let db = Fixture::many_lanes(Engine::Postgres);
    check_trigger(&db, &postgres_trigger("RETURN NULL"), "stay pending");
}

/// `NOTHING` fails the same check on every version as `FULL` does on PostgreSQL 18.
#[needs(own_postgres)]
#[test]
fn postgres_names_the_fix_for_a_replica_identity_that_forbids_updates() {
    let (cluster, fixture) = (Cluster::start(&[]), Fixture::bare());
    let url = cluster.url("postgres");
    fixture.ok(&["migrate", "--database-url", &url]);
    postgres_sql(
        &url,
        "ALTER TABLE outbox REPLICA IDENTITY NOTHING; CREATE PUBLICATION p FOR TABLE outbox;
         INSERT INTO outbox (event_type) VALUES ('e')",
    );
    let mut relay = fixture.start(&["relay", "--to", "null", "--database-url", &url]);
    postgres_sql(&url, &suggested_fix(&relay.wait_for_log("cannot update table")).replace('\\', ""));
    until_some("a processed message", || {
        json_lines(&fixture.ok(&["list", "--json", "--state", "processed", "--database-url", &url])).pop()
    });
}

#[needs(postgres)]
#[test]
fn postgres_row_level_security_is_an_error_unless_it_passes_every_row() {
    let db = Fixture::many_lanes(Engine::Postgres);
    let url = db.schema().role();
    let run = |arguments: &[&str]| db.run(&[arguments, &["--database-url", &url]].concat());
    let refusal = || {
        let relay = run(&["relay", "--drain", "--to", "null"]);
        assert_eq!(relay.code, 1, "{relay:?}");
        relay.stderr.split_once("row-level security").unwrap().1.replace('\\', "")
    };
    db.sql("GRANT USAGE ON SCHEMA {} TO {}; GRANT ALL ON ALL TABLES IN SCHEMA {} TO {}");
    db.sql("ALTER TABLE outbox ENABLE ROW LEVEL SECURITY; INSERT INTO outbox (event_type) VALUES ('e')");
    run(&["status"]).failed_with(1, &["row-level security", "BYPASSRLS"]);
    for policy in [
        "FOR INSERT WITH CHECK (true)",
        "USING (aggregate_type = current_setting('app.tenant', true))",
        "USING (current_user = 'another')",
        "FOR SELECT USING (true)",
        "TO CURRENT_USER USING (true)",
    ] {
        db.sql(&format!("CREATE POLICY p ON outbox {policy}"));
        refusal();
        db.sql("DROP POLICY p ON outbox");
    }
    db.sql(suggested_fix(&refusal()));
    for table in ["outbox_lane", "outbox_migrations"] {
        db.sql(&format!("ALTER TABLE {table} ENABLE ROW LEVEL SECURITY"));
        db.sql(suggested_fix(&refusal()));
    }
    db.sql("CREATE POLICY p ON outbox AS RESTRICTIVE USING (event_type <> 'e')");
    refusal();
    db.sql("ALTER POLICY p ON outbox USING (current_user = '{}')");
    assert_eq!(json_lines(&run(&["relay", "--to=stdout", "--drain"]).succeeded()).len(), 1);

    let mut relay = db.start(&["relay", "--to", "null", "--database-url", &url]);
    relay.wait_for_log("relay started");
    db.sql("DROP POLICY posthaste ON outbox");
    relay.wait_for_log("row-level security");
}
