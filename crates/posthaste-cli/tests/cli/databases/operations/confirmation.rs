//! Bulk changes require confirmation on a terminal.

use super::doctor::sqlite;
use super::{enqueue, every_state, words};
use crate::support::on_terminal;

#[test]
fn bulk_changes_require_confirmation() {
    for line in [
        "cancel --all",
        "retry --state scheduled",
        "replay --all",
        "redrive --all",
        "discard --all-dead",
        "purge --older-than 1ms",
    ] {
        let db = sqlite();
        every_state(&db);
        let before = db.list(&[]);
        for answer in ["\n", "no\n", "\x04"] {
            let result = on_terminal(&db, &words(line), answer);
            assert!(
                result.code == 1 && result.stderr.contains("order/") && result.stderr.ends_with('?'),
                "{result:?}"
            );
        }
        assert_eq!(db.list(&[]), before, "{line}");
        on_terminal(&db, &words(line), "y\n").succeeded();
        assert_ne!(db.list(&[]), before, "{line}");
    }
}

#[test]
fn ids_dry_runs_empty_selections_and_yes_need_no_confirmation() {
    let db = sqlite();
    let id = enqueue(&db, "e");
    for (line, expected) in [
        ("cancel --all --dry-run", "would cancel 1 message\n"),
        (&format!("cancel {id}"), "cancelled 1 message\n"),
        ("cancel --all", "cancelled 0 messages\n"),
        ("redrive --state cancelled -y", "redriven 1 message\n"),
    ] {
        assert_eq!(on_terminal(&db, &words(line), "no\n").succeeded(), expected);
    }
}
