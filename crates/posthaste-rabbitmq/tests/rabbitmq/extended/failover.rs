//! A list of hosts, of which some fail. A fault proxy stands for each node.

use std::time::Duration;

use lapin::types::FieldTable;
use posthaste_rabbitmq::RabbitPublisher;
use posthaste_testkit::{Fault, FaultProxy, record};

use crate::support::{self, Sandbox, options, until_published, with_address};

const TIMEOUT: Duration = Duration::from_secs(2);

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_publisher_finds_the_only_node_that_works() {
    let sandbox = Sandbox::new().await;
    let queue = sandbox.queue("#", FieldTable::default()).await;
    let nodes = [(); 3].map(|()| FaultProxy::start(support::address(&sandbox.url)));
    let hosts = nodes.each_ref().map(|node| node.address().to_string()).join(",");
    let options = options(&with_address(&sandbox.url, hosts)).exchange(&sandbox.exchange);

    nodes[0].set(Fault::Blackhole);
    let publisher =
        RabbitPublisher::start(options.connect_timeout(TIMEOUT).publish_timeout(TIMEOUT)).unwrap();
    for (label, faults) in [
        ("second", [Fault::Blackhole, Fault::None, Fault::Refuse]),
        ("third", [Fault::Blackhole, Fault::Blackhole, Fault::None]),
        ("first", [Fault::None, Fault::Blackhole, Fault::Reset]),
    ] {
        nodes.iter().zip(faults).for_each(|(node, fault)| node.set(fault));
        until_published(&publisher, record(label)).await;
        assert!(sandbox.payloads(&queue).await.contains(&label.to_owned()));
    }
}
