//! How the errors of typed handlers are classified and logged.
#![allow(clippy::unwrap_used, reason = "tests")]

use std::error::Error as _;
use std::io;
use std::sync::{Arc, Mutex};

use posthaste::{
    BatchKeys, Batching, BoxError, Delivery, FailureClass, FailureScope, Handlers, Message, PublishError,
    Publisher, Record, Relay, State, TypedEvent, publish_batch_fn, publish_fn,
};
use serde::{Deserialize, Serialize};
use tracing::Level;

use crate::handlers::WRAPPERS;
use crate::support::*;

#[derive(Serialize, Deserialize)]
struct Paid;

impl TypedEvent for Paid {
    const TYPE: &str = "order.paid";
}

fn paid() -> Message {
    Message::of(&Paid).unwrap()
}

fn failing(error: impl Fn() -> BoxError + Send + Sync + 'static) -> Handlers<()> {
    Handlers::new(()).on(move |_: Delivery<Paid>, ()| std::future::ready(Err(error())))
}

async fn assert_ordinary_failure(publisher: impl Publisher) {
    let record = Arc::new(Record::for_preview(&paid(), "outbox", false));
    let error = publisher.publish(record).await.unwrap_err();
    assert_eq!((error.class(), error.reason()), (FailureClass::Failed, "handler failed"));
}

fn rejection() -> PublishError {
    PublishError::rejected("no such customer")
}

#[tokio::test(start_paused = true)]
async fn a_wrapped_rejection_dead_letters_the_event_at_once() {
    let errors: [fn() -> PublishError; 2] = [rejection, || rejection().with_source("s3cret")];
    for wrap in WRAPPERS {
        for error in errors {
            let store = outbox(1);
            let id = enqueue_one(&store, paid());
            let _running = start(Relay::recommended(store.clone()).publisher(failing(move || wrap(error()))));
            pass(secs(5)).await;

            assert_eq!((state(&store, id), attempts(&store, id)), (State::Dead, 1));
            assert_eq!(last_error(&store, id).as_deref(), Some("no such customer"));
        }
    }
    assert!(rejection().source().is_none());
}

#[tokio::test]
async fn other_wrapped_classes_and_a_rejection_as_text_are_ordinary_failures() {
    let errors: [fn() -> PublishError; 3] = [
        || PublishError::unavailable("down"),
        || PublishError::throttled(None, "busy"),
        || PublishError::failed("try again").with_source(rejection()),
    ];
    for &wrap in &WRAPPERS[1..] {
        for error in errors {
            assert_ordinary_failure(failing(move || wrap(error()))).await;
        }
    }
    assert_ordinary_failure(failing(|| anyhow::anyhow!("{}", rejection()).into())).await;
}

#[tokio::test]
async fn a_closure_can_wrap_a_rejection_too() {
    for wrap in WRAPPERS {
        let fail = move || std::future::ready(Err::<(), _>(wrap(rejection())));
        let closures: [Arc<dyn Publisher>; 2] = [
            Arc::new(publish_fn(move |_| fail())),
            Arc::new(publish_batch_fn(Batching::new(4, BatchKeys::Runs), move |_| fail())),
        ];
        for closure in closures {
            let record = Arc::new(Record::for_preview(&paid(), "outbox", false));
            let error = closure.publish(record).await.unwrap_err();
            assert_eq!((error.class(), error.reason()), (FailureClass::Rejected, "no such customer"));
        }
    }
}

#[tokio::test(start_paused = true)]
async fn throttling_the_target_makes_only_its_event_type_wait() {
    let throttled =
        || PublishError::throttled(Some(secs(60)), "busy").with_scope(FailureScope::Target).into();
    let store = outbox(1);
    let waiting = enqueue_one(&store, paid());
    let _running = start(Relay::recommended(store.clone()).publisher(failing(throttled).ignore(["*"])));
    pass(secs(5)).await;

    let other = enqueue_one(&store, Message::new("order.viewed"));
    pass(secs(5)).await;
    assert_eq!(state(&store, other), State::Processed);
    assert_eq!((count(&store, State::Processed), attempts(&store, waiting)), (1, 0));
}

#[tokio::test(start_paused = true)]
async fn the_log_lines_of_a_handler_have_the_message_id() {
    for level in [Level::INFO, Level::ERROR] {
        let store = outbox(1);
        let id = enqueue_one(&store, paid());
        let handlers = Handlers::new(()).on(async |_: Delivery<Paid>, ()| {
            tokio::task::yield_now().await;
            tracing::error!("the handler's line");
            Ok::<_, BoxError>(())
        });

        let log = Arc::new(Log::default());
        let subscriber = tracing_subscriber::fmt().with_max_level(level).with_writer(log.clone()).finish();
        let _collecting = tracing::subscriber::set_default(subscriber);
        drain(Relay::recommended(store).publisher(handlers)).await;

        let text = log.0.lock().unwrap();
        let line = text.lines().find(|line| line.contains("the handler's line")).unwrap();
        assert!(line.contains(&id.to_string()), "{line}");
    }
}

#[derive(Default)]
struct Log(Mutex<String>);

impl io::Write for &Log {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.lock().unwrap().push_str(&String::from_utf8_lossy(bytes));
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
