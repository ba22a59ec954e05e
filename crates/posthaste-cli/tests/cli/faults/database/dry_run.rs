//! `migrate --dry-run`.

use posthaste_test_macros::{matrix, needs};

use crate::support::{Engine, Fixture};

#[matrix(sqlite, postgres, mysql, slow(mariadb), fixture = many_lanes)]
fn a_new_outbox_is_previewed(db: &Fixture) {
    let options = ["--table=events", "--add=aggregate-index"];
    let dry_run = || db.ok(&[&["migrate", "--dry-run"], &options[..]].concat());
    let preview = dry_run();
    assert_eq!(dry_run(), preview);
    let applied = db.ok(&[&["migrate"], &options[..]].concat());
    assert_eq!(applied.replace("applied", "would apply").replace("added", "would add"), preview);
    assert_eq!(preview.contains("would add enqueue-function"), db.engine != Engine::Sqlite);
    assert_eq!(dry_run(), "up to date\n");
    if db.engine != Engine::Sqlite {
        assert_eq!(db.ok(&["migrate", "--dry-run", "--inbox-only", "--table=in"]), "would apply 2: inbox\n");
    }
}

#[matrix(sqlite, postgres, mysql, slow(mariadb), fixture = many_lanes)]
fn a_missing_addition_is_previewed(db: &Fixture) {
    db.sql("ALTER TABLE outbox_relay DROP COLUMN report");
    for _ in 0..2 {
        assert_eq!(db.ok(&["migrate", "--dry-run"]), "would add relay-health\n");
    }
    db.run(&["migrate", "--dry-run", "--check"]).failed_with(2, &["--check"]);
}

#[matrix(sqlite, postgres, mysql, slow(mariadb), fixture = many_lanes)]
fn a_refusal_is_previewed(db: &Fixture) {
    db.sql("CREATE TABLE letters (x int); CREATE TABLE events_key (x int)");
    for table in ["--table=letters", "--table=events"] {
        let preview = db.run(&["migrate", "--dry-run", table]);
        preview.failed_with(1, &["choose another"]);
        assert_eq!((preview.stdout.as_str(), preview.stderr), ("", db.run(&["migrate", table]).stderr));
    }
}

#[test]
fn an_sqlite_file_is_neither_created_nor_changed() {
    let fixture = Fixture::bare();
    let preview = fixture.ok(&["migrate", "--dry-run"]);
    assert!(preview.starts_with("would create the file") && preview.contains("would apply 3: "), "{preview}");
    fixture.run(&["migrate", "--dry-run", "--database-url=sqlite:no/such.db"]).failed_with(2, &["directory"]);
    assert!(!fixture.database().exists());
    rusqlite::Connection::open(fixture.database()).unwrap().execute_batch("CREATE TABLE t (x)").unwrap();
    let before = std::fs::read(fixture.database()).unwrap();
    assert!(fixture.ok(&["migrate", "--dry-run"]).starts_with("would apply 1: "));
    assert_eq!(std::fs::read(fixture.database()).unwrap(), before);
}

#[needs(postgres)]
#[test]
fn a_postgres_schema_is_not_created() {
    let fixture = Fixture::bare_on(Engine::Postgres);
    fixture.schema().sql("DROP SCHEMA {}");
    let preview = fixture.ok(&["migrate", "--dry-run", "--partition=day"]);
    assert!(preview.starts_with("would apply 1: ") && preview.contains("partitions"), "{preview}");
    assert_eq!(fixture.schema().sql("SELECT to_regnamespace('{}') IS NULL"), "t");
}
