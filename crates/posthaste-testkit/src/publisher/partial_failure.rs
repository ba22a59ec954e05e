//! Tests for a destination of which one target fails.

use posthaste::{FailureClass, Record};

use super::fixture::PublisherFixture;
use super::support::record;

const BROKEN: &str = "broken";

pub async fn a_broken_target_is_named_and_its_failure_has_a_scope(f: &dyn PublisherFixture) {
    let Some(publisher) = f.with_broken_target().await else { return };
    let (healthy, broken) = (record("r"), Record { event_type: BROKEN.into(), ..record("r") });
    let error = publisher.publish(broken.clone().into()).await.expect_err("the target is broken");
    assert!(error.scope().is_some() && error.class() != FailureClass::Rejected, "{error:?}");
    publisher.publish(healthy.clone().into()).await.expect("the other target works");
    publisher.probe().await.expect("the destination is reachable");
    let targets = [healthy, broken].map(|record| publisher.target(&record).expect("a target"));
    assert_ne!(targets[0], targets[1]);
}
