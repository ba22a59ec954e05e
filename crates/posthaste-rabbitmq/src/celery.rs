//! Recognizes a Celery task. A worker discards a task whose headers are all strings.

use posthaste::Record;

use crate::header_properties::HeaderProperty;

/// The properties that `enqueue_task` of the Python client stores as headers.
pub(crate) const PROPERTIES: &[HeaderProperty] =
    &[HeaderProperty::CorrelationId, HeaderProperty::Priority, HeaderProperty::ReplyTo];

/// Whether a record has the headers of Celery's task protocol 2.
pub(crate) fn is_task(record: &Record) -> bool {
    let has = |name: &str| record.headers.contains_key(name);
    // An application can replace `lang` with its own header. `argsrepr` then identifies the task.
    let is_from_celery = |lang: &String| lang == "py" || has("argsrepr");
    has("task") && has("id") && record.headers.get("lang").is_some_and(is_from_celery)
}
