/**
 * The spans of sagas. `client/sagas/open-telemetry.ts` sends them to OpenTelemetry.
 * Source  W3C Trace Context, section 3.2 (traceparent).
 *
 *     the caller's span
 *       start order            the call of `engine.start`. Its context is stored in the run's header
 *         step charge          one attempt, in any process
 *         compensate charge
 *         saga order           from the start to the end of the run
 *
 * saga-trace/effects-only. Spans describe attempts and the durable end of a run. A replay has neither, so it has no
 *     spans.
 */
import type { Failure } from "./failure.ts";

export interface SpanStart {
  readonly name: string;
  /** A `traceparent`, `active` for the span of the calling code, or undefined for a new trace. */
  readonly parent: string | undefined;
  readonly attributes: Readonly<Record<string, string | number>>;
  /** Wall time. Default: now. */
  readonly startMs?: number;
}

export interface OpenSpan {
  /** Undefined if the application has no tracing set up. */
  readonly traceparent: string | undefined;
  /** Calls `work` with this span as the active one. */
  within<T>(work: () => T): T;
  /** Later calls have no effect. */
  end(failure?: Pick<Failure, "message" | "name">): void;
}

export interface Tracing {
  start(span: SpanStart): OpenSpan;
  /** The `traceparent` of the active span, if any. */
  active(): string | undefined;
}

export const isTraceparent = (value: unknown): value is string =>
  typeof value === "string" && /^00-(?!0{32})[0-9a-f]{32}-(?!0{16})[0-9a-f]{16}-[0-9a-f]{2}$/.test(value);

interface TracedRun {
  readonly id: string;
  readonly saga: { readonly name: string; readonly version: number };
  readonly traceparent?: string | undefined;
  readonly createdMs: number;
}

const attributesOf = ({ id, saga }: Pick<TracedRun, "id" | "saga">): SpanStart["attributes"] => ({
  "althing.saga.name": saga.name,
  "althing.saga.version": saga.version,
  "althing.run.id": id,
});

export const startSpan = (tracing: Tracing | undefined, run: Pick<TracedRun, "id" | "saga">): OpenSpan | undefined =>
  tracing?.start({ name: `start ${run.saga.name}`, parent: "active", attributes: attributesOf(run) });

/** The spans of one run in this process. */
export class RunTrace {
  readonly #tracing: Tracing;
  readonly #run: TracedRun;
  #parent: string | undefined;

  constructor(tracing: Tracing, run: TracedRun) {
    this.#tracing = tracing;
    this.#run = run;
    this.#parent = run.traceparent;
  }

  attempt(path: string, number: number, isAction: boolean): OpenSpan {
    const step = path.slice(path.lastIndexOf("/") + 1).replace(/#\d+$/, ""); // span names need a low cardinality
    const attributes = { "althing.step.path": path, "althing.step.attempt": number };
    return this.#start({ name: `${isAction ? "step" : "compensate"} ${step}`, attributes });
  }

  ended(status: string, note: string | undefined): void {
    const { saga, createdMs } = this.#run;
    const attributes = { "althing.run.status": status };
    const span = this.#start({ name: `saga ${saga.name}`, attributes, startMs: createdMs });
    span.end(status === "aborted" ? { name: "SagaAbort", message: note ?? "it was aborted" } : undefined);
  }

  #start(span: Omit<SpanStart, "parent">): OpenSpan {
    const attributes = attributesOf(this.#run);
    if (this.#parent === undefined) {
      // The starter had no trace context. This root keeps the spans of this process in one trace.
      const root = this.#tracing.start({ name: `execute ${this.#run.saga.name}`, parent: undefined, attributes });
      root.end();
      this.#parent = root.traceparent;
    }
    return this.#tracing.start({ ...span, parent: this.#parent, attributes: { ...attributes, ...span.attributes } });
  }
}
