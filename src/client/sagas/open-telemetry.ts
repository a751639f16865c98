/** The spans of sagas (`saga/tracing.ts`) in OpenTelemetry. Its API is an optional peer dependency. */
import type * as OpenTelemetry from "@opentelemetry/api";
import { isTraceparent, type OpenSpan, type SpanStart, type Tracing } from "../../saga/tracing.ts";

/** Undefined: `@opentelemetry/api` is not installed. Spans are recorded from the time that an SDK is registered. */
export async function loadTracing(): Promise<Tracing | undefined> {
  try {
    return tracingOf(await import("@opentelemetry/api"));
  } catch (error) {
    // Jest and CommonJS bundles report the code of `require`.
    const { code } = error as { readonly code?: unknown };
    if (code === "ERR_MODULE_NOT_FOUND" || code === "MODULE_NOT_FOUND") return undefined;
    throw error;
  }
}

function tracingOf({
  context,
  diag,
  trace,
  INVALID_SPAN_CONTEXT,
  ROOT_CONTEXT,
  SpanStatusCode,
}: typeof OpenTelemetry): Tracing {
  const tracer = trace.getTracer("althing");
  const contextOf = (parent: SpanStart["parent"]): OpenTelemetry.Context => {
    if (parent === "active") return context.active();
    if (parent === undefined) return ROOT_CONTEXT;
    const [, traceId = "", spanId = "", flags = ""] = parent.split("-");
    const traceFlags = Number.parseInt(flags, 16);
    return trace.setSpanContext(ROOT_CONTEXT, { traceId, spanId, traceFlags, isRemote: true });
  };
  /** The SDK passes on what a span processor throws. That must not change the outcome of a step. */
  const guarded = <T>(work: () => T): T | undefined => {
    try {
      return work();
    } catch (error) {
      diag.error("althing: a span was not recorded", error);
      return undefined;
    }
  };
  return {
    active: () => traceparentOf(trace.getSpanContext(context.active())),
    start: ({ name, parent, attributes, startMs }): OpenSpan => {
      const outer = contextOf(parent);
      const options = startMs === undefined ? { attributes } : { attributes, startTime: new Date(startMs) };
      const span =
        guarded(() => tracer.startSpan(name, options, outer)) ??
        trace.wrapSpanContext(trace.getSpanContext(outer) ?? INVALID_SPAN_CONTEXT);
      let isEnded = false;
      return {
        traceparent: traceparentOf(span.spanContext()),
        within: (work) => context.with(trace.setSpan(outer, span), work),
        end: (failure) => {
          if (isEnded) return;
          isEnded = true;
          if (failure !== undefined) {
            span.setAttribute("error.type", failure.name ?? "Error");
            span.setStatus({ code: SpanStatusCode.ERROR, message: failure.message });
          }
          guarded(() => span.end());
        },
      };
    },
  };
}

const NO_TRACE = "0".repeat(32);

function traceparentOf(span: OpenTelemetry.SpanContext | undefined): string | undefined {
  if (span === undefined || span.traceId === NO_TRACE) return undefined;
  const text = `00-${span.traceId}-${span.spanId}-${span.traceFlags.toString(16).padStart(2, "0")}`;
  return isTraceparent(text) ? text : undefined;
}
