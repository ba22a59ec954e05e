//! Exports an OpenTelemetry span for each publish attempt, as the standard `OTEL_*` variables specify.
//!
//! Spans do not go through `tracing`, so the log level has no effect on them. No problem with them stops or delays the
//! relay: it causes a warning.

#[cfg(not(feature = "otel"))]
mod disabled;
#[cfg(feature = "otel")]
mod enabled;
#[cfg(feature = "otel")]
mod publisher;
#[cfg(feature = "otel")]
mod queue;
#[cfg(feature = "otel")]
mod settings;
#[cfg(feature = "otel")]
mod transport;
mod variables;

#[cfg(not(feature = "otel"))]
pub(crate) use self::disabled::{Traces, check};
#[cfg(feature = "otel")]
pub(crate) use self::enabled::{Traces, check};

/// The section on traces in `relay --help`.
pub(crate) const HELP: &str = "\
Traces (see docs/traces.md):
  With OTEL_EXPORTER_OTLP_ENDPOINT set, a build with the `otel` feature exports one OpenTelemetry span per publish attempt.";
