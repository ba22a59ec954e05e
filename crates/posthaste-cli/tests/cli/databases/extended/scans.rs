//! How many messages a command reads.

use posthaste_test_macros::matrix;

use super::rows_read::rows_read;
use crate::support::Fixture;

const ROWS: usize = 20_000;
const UUID: &str = "01890a5d-ac96-474b-bcce-b302099a8057";

fn fill(db: &Fixture) {
    db.generate(ROWS, &[("status", "1"), ("processed_at", "now()")]);
    db.execute("ANALYZE outbox");
}

#[matrix(postgres)]
fn show_reads_no_message_for_an_unknown_uuid_if_keys_have_an_index(db: &Fixture) {
    fill(db);
    assert_eq!(rows_read(db, || assert_eq!(db.run(&["show", UUID]).code, 1)), 0);
}

#[matrix(sqlite, postgres, mysql, fixture = lean)]
fn show_finds_a_uuid_that_is_an_idempotency_key(db: &Fixture) {
    let id = db.enqueue_one(&["--event-type", "a", "--payload", "1", "--idempotency-key", UUID]);
    assert_eq!(db.show(UUID)["id"], id);

    // An expired key is not in this table, and neither is the id of an adopted row.
    db.execute("DELETE FROM outbox_key");
    assert_eq!(db.show(UUID)["id"], id);

    db.ok(&["migrate", "--add", "idempotency-key-index"]);
    assert_eq!(db.show(UUID)["id"], id);
}

#[matrix(postgres)]
fn checking_a_current_outbox_reads_no_message(db: &Fixture) {
    fill(db);
    for mode in ["--check", "--dry-run"] {
        assert_eq!(rows_read(db, || assert_eq!(db.ok(&["migrate", mode]), "up to date\n")), 0);
    }
}

#[matrix(postgres)]
fn a_paced_purge_does_not_scan_for_each_batch(db: &Fixture) {
    fill(db);
    for shape in ["migrate", "migrate --add-branch a"] {
        db.run_line(shape).succeeded();
        db.execute(
            "UPDATE outbox SET status = -1, processed_at = '2020-01-01', created_at = '2020-01-01' \
             WHERE id IN (SELECT id FROM outbox LIMIT 200)",
        );

        let purge = "purge --older-than 7d --include-dead --rate 100";
        let read = rows_read(db, || drop(db.run_line(purge).succeeded()));
        assert_eq!(db.status()["dead"], 0);
        assert!(read < 6 * ROWS, "{shape}: 20 batches read {read} rows");
    }
}
