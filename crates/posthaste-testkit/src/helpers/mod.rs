//! Helpers shared by the tests of Posthaste's own crates. They are not public API.
#![allow(clippy::missing_panics_doc, reason = "a panic fails the calling test")]

mod teardown;
mod transaction;
pub mod upgrade;

use posthaste::{Error, ErrorKind};

pub use self::teardown::after_test;
pub use self::transaction::{TransactionRequest, spawn_transaction};
pub use crate::requests::{
    lane_token, lease_request, maintenance_request, read_request, record_ref, settle_one, settle_request,
    transfer_request,
};
pub use crate::wait::{eventually, retry_on, until};

/// Asserts that a result is an error of this kind that contains `text`, and not the tests' password `sesame`.
#[track_caller]
pub fn assert_error<T: std::fmt::Debug>(result: Result<T, Error>, kind: ErrorKind, text: &str) {
    let error = result.expect_err("the call must fail");
    assert_eq!(error.kind(), kind, "{error:?}");
    assert!(error.to_string().contains(text), "{error} does not contain {text:?}");
    assert!(!format!("{error:?}").contains("sesame"), "the error reveals the password: {error:?}");
}
