//! Routines and triggers of an outbox that was renamed or copied.

use std::future::poll_fn;

use posthaste_test_macros::needs;
use tokio_postgres::{AsyncMessage, NoTls};

use super::mysql_client;
use crate::support::{Engine, Fixture, MYSQL_ENGINES, block_on, doctor, fix};

/// One call for each type of payload, one of them with a UUID as its key, and one with a repeated idempotency key.
const CALLS: &str = "SELECT {}.outbox_enqueue('e', 'x', idempotency_key => 'k'), {}.outbox_enqueue('e', idempotency_key => 'k'),
    {}.outbox_enqueue('e', 'x'::bytea, 't', 7), {}.outbox_enqueue('e', '1'::json),
    {}.outbox_enqueue('e', '1'::jsonb, idempotency_key => gen_random_uuid())";

fn postgres() -> Fixture {
    Fixture::many_lanes_with(Engine::Postgres, &["--wake-trigger"])
}

/// An empty schema, and the statements that rename `old` to its name.
fn renaming(old: &Fixture) -> (Fixture, String) {
    let new = Fixture::bare_in(old.schema().sibling());
    let rename =
        format!("DROP SCHEMA {0}; ALTER SCHEMA {1} RENAME TO {0}", new.schema().name, old.schema().name);
    (new, rename)
}

#[needs(postgres)]
#[test]
fn postgres_functions_follow_a_renamed_schema_also_in_open_sessions() {
    let old = postgres();
    let (new, rename) = renaming(&old);
    let (from, to) = (&old.schema().name, &new.schema().name);
    let recreate = old.ok(&["migrate", "--print", "--wake-trigger"]);
    // One session calls the functions under both names.
    old.schema().raw_sql(&format!(
        "{}; TRUNCATE {from}.outbox, {from}.outbox_key; {rename}; CREATE SCHEMA {from}; {recreate} {}",
        CALLS.replace("{}", from),
        CALLS.replace("{}", to)
    ));
    new.sql("SELECT outbox_enqueue('unqualified'); SET search_path = public; SELECT {}.outbox_enqueue('qualified')");
    assert_eq!((old.drain().len(), new.drain().len()), (0, 6));

    new.sql("UPDATE outbox_wake SET idle = true");
    for statement in ["INSERT INTO {}.outbox (event_type) VALUES ('e')", "SELECT {}.outbox_enqueue('e')"] {
        let sql = format!("LISTEN \"{{}}.outbox\"; {statement}").replace("{}", to);
        let notified = block_on(async {
            let (client, mut connection) =
                tokio_postgres::connect(&new.schema().database_url(), NoTls).await.unwrap();
            // The server sends a session its own notifications before it completes the request.
            tokio::select! {
                biased;
                message = poll_fn(|context| connection.poll_message(context)) => message,
                done = client.batch_execute(&sql) => panic!("no notification for {statement}: {done:?}"),
            }
        });
        assert!(matches!(notified, Some(Ok(AsyncMessage::Notification(_)))), "{notified:?}");
    }
    doctor(&new, "").expect("wake_trigger", "warning");
    fix(&new, "", "enqueue_function", "warning");
    doctor(&new, "").expect("wake_trigger", "ok");
}

#[needs(postgres)]
#[test]
fn copied_postgres_functions_write_to_their_own_schema() {
    let original = postgres();
    let copy = Fixture::bare_in(original.schema().sibling());
    copy.ok(&["migrate", "--lanes", "70", "--wake-trigger"]);
    let (from, to) = (&original.schema().name, &copy.schema().name);
    // Imitates a restore under another name: the same bodies in a second schema.
    copy.schema().raw_sql(&format!(
        "DO $$ DECLARE f oid; BEGIN
         FOR f IN SELECT oid FROM pg_proc WHERE proname = 'outbox_enqueue' AND pronamespace = '{from}'::regnamespace LOOP
             EXECUTE replace(pg_get_functiondef(f), 'FUNCTION {from}.', 'FUNCTION {to}.');
         END LOOP; END $$"
    ));
    copy.schema().sql(CALLS);
    copy.sql("SELECT outbox_enqueue('e')");
    original.sql("SELECT outbox_enqueue('e')");
    assert_eq!((original.drain().len(), copy.drain().len()), (1, 5));
}

/// Whether each call of the function searches `pg_proc`.
fn searches_the_catalog(db: &Fixture, function: &str) -> bool {
    // Filling the session's caches takes some hundred scans.
    let scans = db.schema().sql(&format!(
        "SET search_path = {{}};
         DO $$ BEGIN PERFORM {function}('e', 'x', idempotency_key => gen_random_uuid()) FROM generate_series(1, 2000); END $$;
         SELECT idx_scan + seq_scan FROM pg_stat_xact_sys_tables WHERE relname = 'pg_proc'"
    ));
    scans.trim().parse::<u32>().unwrap() >= 2_000
}

#[needs(postgres)]
#[test]
fn postgres_functions_search_for_their_outbox_only_between_a_restore_and_a_migration() {
    let db = postgres();
    assert!(!searches_the_catalog(&db, "outbox_enqueue"));
    assert!(!searches_the_catalog(
        &db,
        "set_config('search_path', 'public', false); PERFORM {}.outbox_enqueue"
    ));

    // In a restored database, the table has another OID than the functions know.
    db.schema().sql(
        "DO $$ DECLARE f oid; BEGIN
         FOR f IN SELECT oid FROM pg_proc WHERE proname = 'outbox_enqueue' AND pronamespace = '{}'::regnamespace LOOP
             EXECUTE regexp_replace(pg_get_functiondef(f), 'posthaste table [0-9]+', 'posthaste table 1');
         END LOOP; END $$",
    );
    assert!(searches_the_catalog(&db, "outbox_enqueue"));
    doctor(&db, "").expect("enqueue_function", "ok");
    db.ok(&["migrate"]);
    assert!(!searches_the_catalog(&db, "outbox_enqueue"));
    assert_eq!(db.schema().sql("SELECT count(*) FROM {}.outbox").trim(), "8000");
}

#[needs(postgres)]
#[test]
fn postgres_routines_follow_renamed_tables() {
    let db = postgres();
    db.sql(
        "DO $$ DECLARE s text; BEGIN FOR s IN
             SELECT format('ALTER TABLE %I RENAME TO %I', relname, 'events' || substr(relname, 7))
             FROM pg_class WHERE relnamespace = '{}'::regnamespace
             UNION ALL SELECT format('ALTER FUNCTION %s RENAME TO events_enqueue', oid::regprocedure)
             FROM pg_proc WHERE pronamespace = '{}'::regnamespace AND proname = 'outbox_enqueue'
         LOOP EXECUTE s; END LOOP; END $$",
    );
    db.schema().sql(&CALLS.replace("outbox", "events"));
    assert_eq!(db.ok(&["relay", "--to=stdout", "--drain", "--table", "events"]).lines().count(), 4);
    db.ok(&["migrate", "--wake-trigger", "--table", "events"]);
    for check in ["enqueue_function", "wake_trigger"] {
        doctor(&db, "--table events").expect(check, "ok");
    }
}

#[needs(postgres)]
#[test]
fn postgres_functions_that_name_the_old_schema_are_errors_and_are_repaired() {
    let old = postgres();
    // Released functions have their schema's name in their bodies.
    let table = format!("\"{}\".\"outbox", old.schema().name);
    old.schema().sql(&format!(
        "CREATE OR REPLACE FUNCTION {{}}.outbox_enqueue(event_type text, payload bytea, aggregate_type text DEFAULT NULL,
             aggregate_id anycompatible DEFAULT NULL::text, headers jsonb DEFAULT NULL, content_type text DEFAULT NULL,
             idempotency_key text DEFAULT NULL, delay interval DEFAULT NULL) RETURNS uuid LANGUAGE plpgsql AS
         $$ BEGIN INSERT INTO {table}\" (event_type) VALUES (event_type); RETURN NULL; END $$;
         CREATE OR REPLACE FUNCTION {{}}.outbox_call() RETURNS trigger LANGUAGE plpgsql AS
         $$ BEGIN PERFORM pg_notify('{{}}.outbox', '') FROM {table}_wake\" WHERE idle; RETURN NULL; END $$"
    ));
    doctor(&old, "").expect("enqueue_function", "ok");
    let (new, rename) = renaming(&old);
    old.sql(&rename);
    old.ok(&["migrate"]);
    doctor(&new, "").expect("wake_trigger", "error");
    fix(&new, "", "enqueue_function", "error");
    doctor(&new, "").expect("wake_trigger", "ok");
    new.schema().sql(CALLS);
    assert_eq!((old.drain().len(), new.drain().len()), (0, 4));
}

#[needs(mysql, mariadb)]
#[test]
fn a_copied_procedure_writes_to_its_own_schema_or_is_repaired_on_mysql_and_mariadb() {
    let call = "CALL outbox_enqueue('e', '1', NULL, NULL, NULL, NULL, NULL, NULL)";
    for engine in MYSQL_ENGINES {
        let (original, copy) = (Fixture::on(engine), Fixture::on(engine));
        let qualifier = format!("`{}`.", original.mysql().name);
        let table = format!("{qualifier}outbox");
        let script = original.ok(&["migrate", "--print", "--add", "enqueue-function", "--table", &table]);
        // A dump has the procedure's name without its database, and its body as it was written.
        let dump = format!("DROP PROCEDURE outbox_enqueue;\n{}", script.replacen(&qualifier, "", 1));
        mysql_client(&copy, &format!("{dump}{call}"));
        assert_eq!((original.drain().len(), copy.drain().len()), (0, 1));

        let released = dump.replace("INSERT INTO `outbox", &format!("INSERT INTO {qualifier}`outbox"));
        mysql_client(&original, &released);
        doctor(&original, "").expect("enqueue_function", "ok");
        mysql_client(&copy, &released);
        copy.mysql().user("INSERT");
        copy.mysql().sql("GRANT EXECUTE ON PROCEDURE {}.outbox_enqueue TO {}");
        doctor(&copy, "").expect("enqueue_function", "error");
        assert!(copy.run(&["migrate"]).stderr.contains("is now installed"));
        doctor(&copy, "").expect("enqueue_function", "ok");
        let grants = mysql_client(&copy, &format!("{call}; SHOW GRANTS FOR {}", copy.mysql().name));
        assert!(grants.contains("GRANT EXECUTE"), "{grants}");
        assert_eq!((original.drain().len(), copy.drain().len()), (0, 1));
    }
}
