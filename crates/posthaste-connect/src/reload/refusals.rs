//! Treats refused credentials as an outage while their file may be about to change.

use std::error::Error;
use std::fmt;
use std::time::Duration;

use posthaste::{FailureClass, FailureHint, FailureScope, PublishError};

/// How long a file may lag behind the server. Kubernetes takes a minute or two to update a mounted secret.
const MAX_LAG: Duration = Duration::from_mins(5);

/// The [source](PublishError::with_source) of a failed attempt whose credentials were refused, as with HTTP 401.
///
/// If they have worked before, a [`ReloadingPublisher`](crate::ReloadingPublisher) reports such failures as a
/// [rotation](FailureHint::Rotating) of five minutes, so that they count no attempts while a file is yet to be updated.
#[derive(Debug, Clone, Copy, Default)]
#[non_exhaustive]
pub struct Unauthorized;

impl fmt::Display for Unauthorized {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("the credentials were refused")
    }
}

impl Error for Unauthorized {}

/// Turns a refusal of the credentials into an outage. The relay ends that when it is overdue or disproved.
pub(super) fn expect_rotation(error: &mut PublishError) {
    let is_unauthorized = error.source().is_some_and(<dyn Error>::is::<Unauthorized>);
    if is_unauthorized && error.class() == FailureClass::Failed {
        let outage = PublishError::unavailable(error.reason().to_owned())
            .with_scope(FailureScope::Target)
            .with_hint(FailureHint::Rotating(MAX_LAG))
            .with_source(Unauthorized);
        let outage = error.key_target().into_iter().fold(outage, PublishError::with_key_target);
        *error = error.retry_after().into_iter().fold(outage, PublishError::with_retry_after);
    }
}
