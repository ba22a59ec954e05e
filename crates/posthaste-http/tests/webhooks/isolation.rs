//! A message that the receiver keeps refusing does not pause the others.

use std::sync::Arc;

use posthaste::{FailureClass, Publisher, RetryPolicy};
use posthaste_http::{HttpOptions, HttpPublisher};
use posthaste_testkit::record;

use crate::receiver::Receiver;

#[tokio::test]
async fn a_refused_message_is_isolated_only_if_others_are_accepted() {
    let receiver = Receiver::new();
    let publisher = HttpPublisher::new(HttpOptions::new(receiver.url("/"))).unwrap();
    let mut refused = record("refused");
    refused.headers = [("reply-status".to_owned(), "503".to_owned())].into_iter().collect();
    let refused = Arc::new(refused);
    for round in 0..28 {
        assert_eq!(
            publisher.publish(refused.clone()).await.unwrap_err().class(),
            FailureClass::Throttled { retry_after: None }
        );
        if round >= 20 {
            publisher.publish(Arc::new(record("healthy"))).await.unwrap();
        }
    }
    for seconds in [1, 2, 4, 8, 16, 32, 60, 60] {
        let error = publisher.publish(refused.clone()).await.unwrap_err();
        assert_eq!(error.class(), FailureClass::Failed);
        assert_eq!(
            error.uncounted_retry(&RetryPolicy::default().max_attempts(1)).unwrap().as_secs(),
            seconds
        );
    }
}
