//! The `OTEL_*` variables. Warnings never quote a value, which may be a secret.

use crate::warnings;

/// A variable that is set and not blank.
pub(super) struct Variable {
    pub(super) name: String,
    pub(super) value: String,
}

impl Variable {
    pub(super) fn get(name: &str) -> Option<Self> {
        let value = std::env::var_os(name)?.to_string_lossy().trim().to_owned();
        (!value.is_empty()).then(|| Self { name: name.to_owned(), value })
    }

    /// A setting of the exporter. The variable for traces overrides the one for all signals.
    pub(super) fn otlp(setting: &str) -> Option<Self> {
        Self::get(&format!("OTEL_EXPORTER_OTLP_TRACES_{setting}"))
            .or_else(|| Self::get(&format!("OTEL_EXPORTER_OTLP_{setting}")))
    }

    /// Parses the value, in lowercase, or warns that it must be as `expected`.
    pub(super) fn parse<T>(self, expected: &str, parse: impl FnOnce(&str) -> Option<T>) -> Option<T> {
        let parsed = parse(&self.value.to_ascii_lowercase());
        if parsed.is_none() {
            warnings::add(format!("{} is ignored: it must be {expected}", self.name));
        }
        parsed
    }

    pub(super) fn into_bool(self) -> bool {
        self.parse("true or false", |value| value.parse().ok()).unwrap_or(false)
    }
}

/// Whether the variables ask for the export of traces.
pub(super) fn is_requested() -> bool {
    if Variable::get("OTEL_SDK_DISABLED").is_some_and(Variable::into_bool) {
        return false;
    }
    let Some(Variable { name, value }) = Variable::get("OTEL_TRACES_EXPORTER") else {
        return Variable::otlp("ENDPOINT").is_some();
    };
    let lists = |exporter| value.split(',').any(|listed| listed.trim().eq_ignore_ascii_case(exporter));
    if !lists("otlp") && !lists("none") {
        warnings::add(format!("traces are not exported: {name} must be otlp or none"));
    }
    lists("otlp")
}
