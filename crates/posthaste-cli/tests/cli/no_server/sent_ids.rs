//! `show` and the dashboard find a message by the id that its consumer has received.

use posthaste_test_support::Receiver;

use crate::support::{Fixture, Ui, json_lines};

fn enqueue(fixture: &Fixture, key: &str) -> String {
    fixture.enqueue_one(&["--event-type", "order.paid", "--payload", "1", "--idempotency-key", key])
}

#[test]
fn every_id_of_a_webhook_leads_to_its_message() {
    let long = "k".repeat(250);
    let keys = ["order.paid:7", "100% é/a, b", "01890a5d-ac96-474b-bcce-b302099a8057", &long];
    for template in ["", "{outbox}:{message_id}", "billing.{event_type}:{message_id}:v1", "x-{id}"] {
        let fixture = Fixture::new();
        let receiver = Receiver::new();
        let relay = format!("[relay]\nto = '{}'\nmax_in_flight = 1", receiver.url("/"));
        let config = fixture.file("relay.toml", format!("{relay}\n[destination]\nmessage_id = '{template}'"));
        let mut ids = keys.map(|key| enqueue(&fixture, key)).to_vec();
        ids.push(fixture.enqueue_one(&["--event-type", "a", "--payload", "1"]));
        fixture.ok(&["relay", "--drain", "--config", &config]);
        assert_eq!(receiver.requests().len(), ids.len());

        let ui = Ui::start(&fixture, &["--config", &config]);
        for (request, id) in receiver.requests().iter().zip(ids) {
            let sent = &request.headers["webhook-id"];
            assert_eq!(json_lines(&fixture.ok(&["show", sent, "--json", "--config", &config]))[0]["id"], id);
            let query = sent.replace('%', "%25").replace(' ', "%20");
            let page = ui.send(&format!("GET /messages?idempotency_key={query}"), "");
            assert!(page.contains(&format!("messages/{id}")), "{sent}: {page}");
        }
    }
}

#[test]
fn a_broker_s_id_is_found_and_a_similar_key_is_not() {
    let fixture = Fixture::new();
    let id = enqueue(&fixture, "7");
    for suffix in [":shop@audit", "#41", ":shop#41", "@audit#41", ":shop@audit#41"] {
        assert_eq!(fixture.show(&format!("{id}{suffix}"))["id"], id);
    }
    assert_eq!(fixture.show("outbox:7")["id"], id);
    fixture.run(&["show", "refund:7"]).failed_with(1, &["no matching message"]);
}

#[test]
fn a_chosen_deduplication_id_is_found() {
    let fixture = Fixture::new();
    let id = enqueue(&fixture, "7");
    let destination = "to = 'nats://127.0.0.1:1?subject=e'\ndeduplication_id = 'shop-{message_id}'";
    let config = fixture.file("relay.toml", format!("[destinations.main]\n{destination}"));
    for sent in ["shop-7", "shop-7#41", "shop-7@main#41"] {
        assert_eq!(json_lines(&fixture.ok(&["show", sent, "--json", "--config", &config]))[0]["id"], id);
    }
}

#[test]
fn an_id_that_two_messages_may_have_names_both() {
    let fixture = Fixture::new();
    let ids = ["a.b", "a%2Eb"].map(|key| enqueue(&fixture, key));
    fixture.run(&["show", "a%2Eb"]).failed_with(1, &["more than one", &ids[0], &ids[1]]);
}

#[test]
fn the_option_matches_only_that_key() {
    let fixture = Fixture::new();
    let id = enqueue(&fixture, "a.b");
    for key in [&format!("refund:{id}"), &format!("{id}@audit"), "outbox:a.b", &id, &id.replace('-', "%2D")] {
        for command in ["show", "explain"] {
            fixture.run(&[command, "--idempotency-key", key]).failed_with(1, &["no matching message"]);
        }
    }

    let page = Ui::start(&fixture, &[]).send(&format!("GET /messages?idempotency_key=refund:{id}"), "");
    assert!(page.contains("No messages match"), "{page}");
}

#[test]
fn only_show_tries_the_decoded_key_and_only_without_an_exact_match() {
    let fixture = Fixture::new();
    let with_key = |command: &str| fixture.run_line(&format!("{command} --idempotency-key order%2Epaid:7"));
    let decoded = enqueue(&fixture, "order.paid:7");

    let shown = with_key("show --json");
    assert!(shown.stderr.contains("decoded key \"order.paid:7\""), "{shown:?}");
    assert_eq!(json_lines(&shown.succeeded())[0]["id"], decoded);

    with_key("show --event-type other").failed_with(1, &["no matching message"]);
    with_key("explain").failed_with(1, &["no matching message"]);
    assert_eq!(with_key("list --json").succeeded(), "");
    with_key("cancel --yes");
    assert_eq!(fixture.status()["ready"], 1);

    let exact = enqueue(&fixture, "order%2Epaid:7");
    let shown = with_key("show --json");
    assert_eq!(shown.stderr, "");
    assert_eq!(json_lines(&shown.succeeded())[0]["id"], exact);
}
