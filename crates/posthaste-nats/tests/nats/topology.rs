//! Leaf nodes, domains and clusters.

use async_nats::jetstream::stream::Config;
use posthaste::FailureClass::{Failed, Unavailable};
use posthaste::Publisher;
use posthaste_nats::{NatsOptions, NatsPublisher};
use posthaste_testkit::broker::{Broker, SHORT_TIMEOUT, assert_fails, eventually, with_event_type};
use posthaste_testkit::{record, reserve_port};

use crate::server::{Server, assert_waits, publisher};

const NO_JETSTREAM: &str = "jetstream: false";
const NO_DOMAIN: &str = "";
const HUB_DOMAIN: &str = "jetstream { store_dir: data, domain: hub }";
const LEAF_DOMAIN: &str = "jetstream { store_dir: data, domain: leaf }";

/// A hub with the stream `events`, and a leaf node through which publishing works.
async fn hub_and_leaf(hub: &str, leaf: &str) -> (Server, Server) {
    let link = format!("127.0.0.1:{}", reserve_port());
    let hub = Server::with(&format!("{hub}\nleafnodes {{ listen: {link} }}")).await;
    hub.create_stream("events", Config::default()).await;
    let leaf =
        Server::with(&format!("{leaf}\nleafnodes {{ remotes: [{{ url: \"nats://{link}\" }}] }}")).await;
    let publisher = publisher(&leaf.url("subject=events"));
    eventually(|| publisher.publish(record("r").into())).await;
    (hub, leaf)
}

/// Stops the hub, and waits until the leaf node has noticed. Until then it forwards requests that get no reply.
async fn disconnect(hub: &Server, leaf: &Server) {
    hub.process.kill();
    let log = leaf.process.directory().join("log");
    eventually(|| async {
        let text = std::fs::read_to_string(&log).unwrap();
        text.contains("Error trying to connect as leafnode").then_some(()).ok_or(text)
    })
    .await;
}

#[tokio::test]
async fn a_leaf_node_is_accepted_while_it_is_connected() {
    for (hub, leaf) in [
        (HUB_DOMAIN, NO_JETSTREAM),
        (NO_DOMAIN, NO_JETSTREAM),
        (HUB_DOMAIN, LEAF_DOMAIN),
        (NO_DOMAIN, NO_DOMAIN),
    ] {
        let (hub, leaf) = hub_and_leaf(hub, leaf).await;
        let (fixed, templated) =
            (publisher(&leaf.url("subject=events")), publisher(&leaf.url("subject={event_type}")));
        fixed.connected().await.unwrap();
        templated.connected().await.unwrap();
        assert_fails(&templated, with_event_type("other"), Failed, "set domain").await;

        disconnect(&hub, &leaf).await;
        let error = fixed.connected().await.unwrap_err();
        assert!(error.reason().contains("leaf node connection"), "{error}");
        assert_waits(&templated, with_event_type("events")).await;
        hub.process.start().await;
        eventually(|| templated.publish(with_event_type("events").into())).await;
    }
}

#[tokio::test]
async fn a_publisher_that_starts_on_a_disconnected_leaf_node_counts_no_attempts() {
    for leaf in [NO_JETSTREAM, LEAF_DOMAIN] {
        let remote = format!("leafnodes {{ remotes: [{{ url: \"nats://127.0.0.1:{}\" }}] }}", reserve_port());
        let leaf = Server::with(&format!("{leaf}\n{remote}")).await;
        let reason = assert_waits(&publisher(&leaf.url("subject={event_type}")), record("r")).await;
        assert!(reason.contains("leaf node connection"), "{reason}");
    }
}

#[tokio::test]
async fn a_domain_tells_a_missing_stream_from_an_outage() {
    let (hub, leaf) = hub_and_leaf(HUB_DOMAIN, LEAF_DOMAIN).await;
    let check =
        async |query: &str| publisher(&leaf.url(query)).connected().await.map_err(|it| it.to_string());
    check("subject=events&domain=hub").await.unwrap();
    assert_eq!(check("subject=other&domain=hub").await.unwrap_err(), "no stream captures subject \"other\"");
    assert!(check("subject=events&domain=hbu").await.unwrap_err().contains("\"hbu\" is not responding"));

    let templated = publisher(&leaf.url("subject={event_type}&domain=hub"));
    let missing = assert_fails(&templated, with_event_type("other"), Failed, "no stream captures").await;
    assert_eq!(missing.backpressure_delay(), None);
    disconnect(&hub, &leaf).await;
    assert_fails(&templated, with_event_type("events"), Unavailable, "\"hub\" is not responding").await;
}

#[tokio::test]
async fn a_cluster_without_a_leader_is_an_outage() {
    let (own, peer) = (reserve_port(), reserve_port());
    let cluster =
        format!("cluster {{ name: c, listen: 127.0.0.1:{own}, routes: [\"nats://127.0.0.1:{peer}\"] }}");
    let server = Server::with(&format!("server_name: one\n{cluster}")).await;
    let options = NatsOptions::from_url(&server.url("subject={event_type}")).unwrap();
    let publisher = NatsPublisher::new(options.publish_timeout(SHORT_TIMEOUT));
    publisher.connected().await.unwrap_err();
    assert_fails(&publisher, record("r"), Unavailable, "").await;
}

#[tokio::test]
async fn a_stream_that_cannot_be_looked_up_may_be_restarting() {
    let user = r#"{ user: u, password: p, permissions { publish: "events.>" } }"#;
    let server = Server::with(&format!("authorization {{ timeout: 100, users: [{user}] }}")).await;
    let publisher = publisher(&format!("nats://u:p@{}?subject=events.{{event_type}}", server.address()));
    assert!(assert_waits(&publisher, record("r")).await.contains("$JS.API.STREAM.NAMES"));
}
