//! The relay is killed repeatedly: no message is lost, and each key stays in order.

use posthaste_test_macros::matrix;

use crate::support::{Fixture, check_numbered, json_lines, numbered_lines};

#[matrix(sqlite, slow(postgres, mysql, mariadb))]
fn kill_9_and_restart_loses_nothing(fixture: &Fixture) {
    const MESSAGES: usize = 3_000;
    const KILLS: usize = 6;
    fixture.enqueue(&numbered_lines(MESSAGES, 30));
    let mut published = Vec::new();
    let options = ["relay", "--to=stdout", "--lease", "1s", "--max-in-flight", "16", "--window-rows", "64"];
    for kill in 0..KILLS {
        let mut relay = fixture.start(&options);
        let mut text = String::new();
        for _ in 0..=(kill * 37 % 150) {
            text.push_str(&relay.line());
        }
        relay.signal("KILL");
        let (code, rest, stderr) = relay.end();
        assert_eq!(code, None, "{stderr}");
        text.push_str(&rest);
        published.extend(json_lines(&text));
    }
    published.extend(fixture.drain());
    check_numbered(&published, MESSAGES);
    let status = fixture.status();
    assert_eq!((&status["ready"], &status["dead"]), (&0.into(), &0.into()), "{status}");
}
