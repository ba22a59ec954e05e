//! `ui`: the pages on each database.

use posthaste_test_macros::matrix;
use serde_json::Value;

use crate::support::{Fixture, Ui};

#[matrix(sqlite, slow(postgres, mysql, mariadb))]
fn the_dashboard_shows_messages_and_logs_a_change(fixture: &Fixture) {
    let id =
        fixture.enqueue_one(&["--event-type", "bad.paid", "--aggregate", "order/7", "--payload", "[4711]"]);
    fixture.dead_letter_bad_messages();
    let mut ui = Ui::start(fixture, &[]);
    ui.wait_for("/", |page| page.contains("Dead<strong>1<") && page.contains("Throughput</h2><strong>0/s"));
    for path in ["/dead", "/messages", "/timeline?aggregate=order/7", &format!("/messages/{id}")] {
        ui.wait_for(path, |page| page.contains("refused by the test"));
    }
    assert!(ui.send(&format!("POST /actions/redrive?id={id}&confirmed=1"), "").starts_with("HTTP/1.1 303"));
    let line: Value = serde_json::from_str(&ui.process.wait_for_log("dashboard change")).unwrap();
    assert_eq!(line["changed"], 1, "{line}");
    assert_eq!(line["command"], format!("posthaste redrive {id}"));
    assert_eq!(line["peer"], "127.0.0.1");
    assert_eq!(fixture.status()["ready"], 1);
}

#[matrix(sqlite, slow(postgres, mysql, mariadb))]
fn replicas_of_the_dashboard_apply_a_cancellation_once(fixture: &Fixture) {
    fixture.enqueue_one(&["--event-type", "order.paid", "--aggregate", "order/7"]);
    let [first, second, third] = [(); 3].map(|()| Ui::start(fixture, &[]));
    let page = first.send("GET /actions/cancel?state=pending", "");
    let form = page.split('"').find(|text| text.contains("preview=")).unwrap().replace("&amp;", "&");
    let confirm = format!("POST /{}", &form[form.find("actions/").unwrap()..]);

    assert_eq!(second.status(&confirm, ""), "303");
    fixture.wait_for_status("cancelled", |status| status["dead"] == 1);

    fixture.ok(&["redrive", "--state", "cancelled"]);
    for replica in [first, third] {
        assert!(replica.send(&confirm, "").contains("This request changed nothing"));
    }
    assert_eq!(fixture.status()["ready"], 1);
}
