"""Reads the current OpenTelemetry span, without depending on OpenTelemetry."""

import sys


def trace_headers() -> dict[str, str]:
    """The W3C Trace Context headers of the current span. Empty if the service has not loaded OpenTelemetry."""
    get_current_span = getattr(sys.modules.get("opentelemetry.trace"), "get_current_span", None)
    if get_current_span is None:
        return {}

    context = get_current_span().get_span_context()
    if not context.is_valid:
        return {}

    headers = {"traceparent": f"00-{context.trace_id:032x}-{context.span_id:016x}-{context.trace_flags:02x}"}
    if context.trace_state:
        headers["tracestate"] = context.trace_state.to_header()
    return headers
