//! `migrate`, `migrate --check` and `migrate --dry-run` name the same steps.

use posthaste_test_macros::{matrix, needs};

use crate::support::{Engine, Fixture};

/// The lines without the words that differ between the three forms.
fn steps(output: &str) -> Vec<String> {
    let verbs = [
        "pending",
        "pending:",
        "would",
        "(optional)",
        "apply",
        "applied",
        "add",
        "added",
        "create",
        "created",
        "update",
        "updated",
        "repair",
        "repaired",
    ];
    let step = |line: &str| {
        let words = line.split(' ').take_while(|word| *word != "in").filter(|word| !verbs.contains(word));
        words.collect::<Vec<_>>().join(" ")
    };
    output.lines().map(step).collect()
}

/// Migrates, and returns the exit code that `--check` had, and the steps.
fn migrate(db: &Fixture, options: &str) -> (i32, Vec<String>) {
    let run = |mode: &str| db.run_line(format!("migrate{mode} {options}").trim());
    let checked = run(" --check");
    let planned = steps(&run(" --dry-run").succeeded());
    assert_eq!(steps(&checked.stdout), planned, "{}", checked.stderr);
    assert_eq!(steps(&run("").succeeded()), planned);
    assert_eq!(run(" --check").succeeded(), "up to date\n");
    (checked.code, planned)
}

#[matrix(sqlite, postgres, extended(mysql, mariadb), fixture = bare_on)]
fn the_three_forms_agree(db: &Fixture) {
    assert_eq!(migrate(db, "--lean --add time-index --add-branch a").0, 1);

    let (code, steps) = migrate(db, "--add history --add-branch b");
    let expected = [
        "history",
        "history to the branch of a",
        "the branch of b",
        "history to the branch of b",
        "time-index to the branch of b",
    ];
    assert_eq!((code, steps), (1, expected.map(str::to_owned).to_vec()));

    db.execute("ALTER TABLE outbox_relay DROP COLUMN report");
    assert_eq!(migrate(db, ""), (1, vec!["relay-health".to_owned()]));

    assert_eq!(migrate(db, "--table events --add-branch a").0, 1);
}

#[needs(postgres)]
#[test]
fn the_repair_of_the_postgres_wake_row_is_planned() {
    let db = Fixture::on(Engine::Postgres);
    db.execute("DELETE FROM outbox_wake");
    let (code, steps) = migrate(&db, "");
    assert!(code == 0 && steps[0].starts_with("3: "), "{steps:?}");
}

#[matrix(postgres)]
fn the_rows_and_routines_of_a_branch_are_repaired(db: &Fixture) {
    db.ok(&["migrate", "--add-branch", "a"]);
    let overloads = "FROM pg_proc WHERE proname = 'outbox_to_a__branch_enqueue'";
    let functions = db.value(&format!("SELECT string_agg(oid::regprocedure::text, ', ') {overloads}"));

    for (damage, repaired) in [
        ("DELETE FROM outbox_to_a__branch_wake", "FROM outbox_to_a__branch_wake"),
        (&format!("DROP FUNCTION {functions}"), overloads),
    ] {
        db.execute(damage);
        assert_eq!(migrate(db, ""), (0, vec!["the branch of a".to_owned()]));
        assert_ne!(db.value(&format!("SELECT count(*) {repaired}")), "0");
    }
}

#[matrix(postgres, extended(mysql), fixture = bare_on)]
fn the_migration_history_of_an_inbox_is_restored(db: &Fixture) {
    db.ok(&["migrate", "--inbox-only"]);
    db.execute("DELETE FROM outbox_migrations");
    migrate(db, "--inbox-only");
    assert_eq!(db.value("SELECT count(*) FROM outbox_migrations"), "1");
}

#[matrix(sqlite, postgres, extended(mysql, mariadb))]
fn the_check_names_a_dropped_side_table(db: &Fixture) {
    db.execute("DROP TABLE outbox_key");
    let checked = db.run(&["migrate", "--check"]);
    assert!(checked.stderr.contains("missing tables: outbox_key"), "{checked:?}");
}
