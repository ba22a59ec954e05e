//! Tells the formatter which of many outboxes a log line is about.

use std::cell::RefCell;
use std::fmt;

use tracing::field::{Field, Visit};
use tracing::span::{Attributes, Id};
use tracing::{Event, Subscriber};
use tracing_subscriber::layer::{Context, Layer};
use tracing_subscriber::registry::LookupSpan;

thread_local! {
    static CURRENT: RefCell<Option<String>> = const { RefCell::new(None) };
}

/// The outbox of the event that this thread is writing.
pub(super) fn current() -> Option<String> {
    CURRENT.try_with(|name| name.borrow().clone()).ok().flatten()
}

/// Takes the outbox from an event's spans. It must precede the layer that writes the event.
pub(super) struct OutboxLayer;

struct Name(Option<String>);

impl<S: Subscriber + for<'a> LookupSpan<'a>> Layer<S> for OutboxLayer {
    fn on_new_span(&self, attributes: &Attributes<'_>, id: &Id, context: Context<'_, S>) {
        let mut name = Name(None);
        attributes.record(&mut name);
        if name.0.is_some()
            && let Some(span) = context.span(id)
        {
            span.extensions_mut().insert(name);
        }
    }

    fn on_event(&self, event: &Event<'_>, context: Context<'_, S>) {
        let mut spans = context.event_scope(event).into_iter().flatten();
        let name = spans.find_map(|span| span.extensions().get::<Name>()?.0.clone());
        _ = CURRENT.try_with(|current| current.replace(name));
    }
}

impl Visit for Name {
    fn record_str(&mut self, field: &Field, value: &str) {
        if field.name() == "outbox" {
            self.0 = Some(value.to_owned());
        }
    }

    fn record_debug(&mut self, _field: &Field, _value: &dyn fmt::Debug) {}
}
