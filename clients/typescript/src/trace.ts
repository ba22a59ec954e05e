// Reads the current OpenTelemetry span, without depending on OpenTelemetry.

// All copies of version 1 of @opentelemetry/api share their state through these symbols.
const API = Symbol.for("opentelemetry.js.api.1");
const SPAN = Symbol.for("OpenTelemetry Context Key SPAN");

interface Span {
  spanContext(): { traceId: string; spanId: string; traceFlags: number; traceState?: { serialize(): string } };
}

interface Globals {
  [API]?: { context?: { active(): { getValue(key: symbol): Span | undefined } } };
}

/** The W3C Trace Context headers of the current span. Empty if the service has not set up OpenTelemetry. */
export function traceHeaders(): Record<string, string> {
  const context = (globalThis as Globals)[API]?.context?.active().getValue(SPAN)?.spanContext();
  if (context === undefined || /^0*$/.test(context.traceId) || /^0*$/.test(context.spanId)) return {};

  const flags = (context.traceFlags & 0xff).toString(16).padStart(2, "0");
  const traceparent = `00-${context.traceId}-${context.spanId}-${flags}`;

  // A state that is not a valid header is omitted, because tracing must not make a message fail.
  const tracestate = context.traceState?.serialize().trim() ?? "";
  return /^[ -~]+$/.test(tracestate) ? { traceparent, tracestate } : { traceparent };
}
