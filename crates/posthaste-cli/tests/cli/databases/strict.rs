//! `relay --drain --strict` on PostgreSQL.

use posthaste_test_macros::needs;

use crate::no_server::strict::{enqueue, refusing};
use crate::support::{Engine, Fixture, json_lines};

#[needs(postgres)]
#[test]
fn branches_and_outboxes_are_named_in_json_logs_on_postgres() {
    let db = Fixture::on(Engine::Postgres);
    let (_receiver, url) = refusing();
    db.run_line("migrate --add-branch a,b").succeeded();
    enqueue(&db, &["bad", "lost", "lost"]);
    let result = db.run_line(&format!(
        "relay --drain --strict --max-attempts 1 --grace-period 0s --log-format json --outboxes out* --route=bad=a,b \
         --set=destinations.a.to=null --set=destinations.b.to={url}"
    ));

    let logs = json_lines(&result.stderr);
    assert_eq!(result.code, 1);
    for line in ["outbox: 1 message dead-lettered: bad (1)", "outbox: 2 messages with no route: lost (2)"] {
        assert!(logs.iter().any(|log| log["message"].as_str().unwrap().ends_with(line)), "{result:?}");
    }
}
