//! Names the targets of a template. The name omits the record's key, so that a URL path or a routing key that fails for
//! all keys counts as one failing target.

use posthaste::{PublishError, Record};

use crate::Template;

#[doc(hidden)]
#[derive(Debug, Clone)]
pub struct TargetNames {
    template: Template,
    without_key: Option<Template>,
    escape: fn(&mut String, &str),
}

impl TargetNames {
    /// `escape` writes each field's value.
    pub fn new(template: Template, escape: fn(&mut String, &str)) -> Self {
        Self { without_key: template.without_key(), template, escape }
    }

    /// Whether the template uses the key or the id, so that one target covers many addresses.
    pub fn has_key(&self) -> bool {
        self.without_key.is_some()
    }

    /// For [`Publisher::target`](posthaste::Publisher::target).
    pub fn target(&self, record: &Record) -> Option<String> {
        let template = self.without_key.as_ref().unwrap_or(&self.template);
        self.template.as_literal().is_none().then(|| template.render_with(record, self.escape).ok())?
    }

    /// Limits an error to the record's own address within its target.
    pub fn confine(&self, error: PublishError) -> PublishError {
        if self.has_key() { error.confined_to_key() } else { error }
    }
}
