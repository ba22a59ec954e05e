//! What `PUBLIC` and the roles of Supabase's Data API may do with the tables.

use posthaste_test_macros::needs;

use super::Site;
use crate::support::{EVENTS, Engine, doctor, findings, fix};

const GRANTEES: &str = "PUBLIC, anon, authenticated";
const CHECK: &str = "public_access";

/// A schema with Supabase's default privileges, and the same ones for `PUBLIC`.
fn supabase() -> Site {
    let site = Site::on(Engine::Postgres);
    // All tests on the server share these roles, so none drops them.
    for role in ["anon", "authenticated"] {
        site.db.execute(&format!(
            "DO $$ BEGIN CREATE ROLE {role}; EXCEPTION WHEN duplicate_object OR unique_violation THEN END $$"
        ));
    }
    let schema = &site.schema;
    site.db.execute(&format!("GRANT USAGE ON SCHEMA {schema} TO {GRANTEES}"));
    for objects in ["TABLES", "SEQUENCES", "FUNCTIONS"] {
        site.db.execute(&format!(
            "ALTER DEFAULT PRIVILEGES IN SCHEMA {schema} GRANT ALL ON {objects} TO {GRANTEES}"
        ));
    }
    site
}

/// The relations on which either role has a privilege, directly or through `PUBLIC`.
fn accessible(site: &Site) -> String {
    site.db.value(&format!(
        "SELECT coalesce(string_agg(DISTINCT relname::text, ' ' ORDER BY relname::text), '')
         FROM pg_class, unnest(ARRAY['anon', 'authenticated']) AS role
         WHERE relnamespace = '{}'::regnamespace AND CASE
             WHEN relkind = 'S' THEN has_sequence_privilege(role, oid, 'USAGE, SELECT, UPDATE')
             WHEN relkind IN ('r', 'p') THEN has_table_privilege(role, oid, 'DELETE, TRUNCATE, TRIGGER')
                 OR has_any_column_privilege(role, oid, 'SELECT, INSERT, UPDATE, REFERENCES') END",
        site.schema
    ))
}

/// Grants what the default privileges gave to an outbox of an earlier version.
fn expose(site: &Site) {
    for objects in ["TABLES", "SEQUENCES"] {
        site.db.execute(&format!("GRANT ALL ON ALL {objects} IN SCHEMA {} TO {GRANTEES}", site.schema));
    }
}

#[needs(postgres)]
#[test]
fn new_tables_partitions_and_branches_are_private() {
    let site = supabase();
    site.ok("migrate --partition day --add-branch a");
    let has_partitions = "SELECT count(*) > 1 FROM pg_inherits WHERE inhparent = 'outbox'::regclass";
    assert_eq!(site.db.value(has_partitions), "t");
    site.db.create_events("events");
    site.db.adopt(EVENTS);

    assert!(accessible(&site).split(' ').all(|name| name.starts_with("events")), "{}", accessible(&site));
    doctor(&site.db, "").expect(CHECK, "ok");
    let executable = "SELECT bool_and(has_function_privilege('anon', oid, 'EXECUTE')) FROM pg_proc \
                      WHERE proname = 'outbox_enqueue' AND pronamespace = current_schema()::regnamespace";
    assert_eq!(site.db.value(executable), "t");
}

#[needs(postgres)]
#[test]
fn printed_scripts_revoke_only_on_the_tables_that_they_create() {
    for options in ["", " --portable", " --table it's$revoke${relations}"] {
        let site = supabase();
        let script = site.ok(&format!("migrate --print{options}"));
        site.db.schema().raw_sql(&script);
        assert_eq!(accessible(&site), "", "{options}");

        expose(&site);
        let exposed = accessible(&site);
        site.db.schema().raw_sql(&script);
        assert_eq!(accessible(&site), exposed, "{options}");
    }
}

#[needs(postgres)]
#[test]
fn an_inbox_is_private_and_a_later_outbox_keeps_its_grants() {
    let site = supabase();
    site.ok("migrate --inbox-only");
    assert_eq!(accessible(&site), "");

    expose(&site);
    site.ok("migrate");
    assert_eq!(accessible(&site), "outbox_inbox outbox_migrations");
}

#[needs(postgres)]
#[test]
fn doctor_prints_the_statements_for_an_exposed_outbox() {
    let site = supabase();
    site.ok("migrate --partition day");
    expose(&site);
    let exposed = accessible(&site);
    site.ok("migrate --add-branch a");
    assert_eq!(accessible(&site), exposed);

    fix(&site.db, "", CHECK, "error");
    assert_eq!(accessible(&site), "");
    for grant in ["SELECT (payload) ON outbox", "SELECT ON outbox_default", "UPDATE ON outbox_seq_seq"] {
        site.db.execute(&format!("GRANT {grant} TO anon"));
        fix(&site.db, "", CHECK, "error");
    }

    site.db.execute("GRANT SELECT ON outbox_to_a__branch TO anon");
    fix(&site.db, "", CHECK, "error");
    assert_eq!(accessible(&site), "");
}

#[needs(postgres)]
#[test]
fn doctor_accepts_and_keeps_the_grants_of_a_producer() {
    let site = supabase();
    site.ok("migrate");
    site.apply(&site.ok("migrate --print --grant producer=authenticated"));
    doctor(&site.db, "").expect(CHECK, "ok");

    site.db.execute("GRANT ALL ON outbox, outbox_key, outbox_wake TO anon");
    fix(&site.db, "", CHECK, "error");
    site.db.execute(
        "BEGIN; SET LOCAL ROLE authenticated; SELECT outbox_enqueue('e', idempotency_key => 'k'); COMMIT",
    );
    assert_eq!(site.db.status()["ready"], 1);
}

#[needs(postgres)]
#[test]
fn the_readers_of_the_outbox_may_read_the_adoptions() {
    let site = supabase();
    site.ok("migrate");
    site.create_roles(&["relay"]);
    site.db.create_events("events");
    site.db.adopt(EVENTS);
    assert!(site.may("relay", "SELECT * FROM outbox_adopted"));

    site.create_roles(&["viewer"]);
    let findings = findings(&site.run_as("viewer", "doctor --json").stdout);
    assert!(findings.starts_with("info") && findings.contains("this user cannot check"), "{findings}");
}
