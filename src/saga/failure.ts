/**
 * Saga failures, as errors for programs and as records for the journal. A replay must see the same error as the
 * original execution, so programs always get an error that is built from its record.
 * Source  Garcia-Molina & Salem 1987 (Sagas), section 2: the failure decides whether a saga is compensated.
 */
import { recognizeAcrossCopies } from "../base/across-copies.ts";
import { AlthingError, type RetrySafety } from "../base/errors.ts";
import { type JsonCompatible, jsonText } from "../database/value-codec.ts";
import { cut, type ErrorClass, type ErrorRecord, recordOf, restored } from "./error-record.ts";

export { cut };

/**
 * A business failure, such as a declined card. It is never retried. Unless the saga catches it, the run is compensated.
 *
 * ```ts
 * if (!response.ok) throw new SagaAbort("the card was declined", { code: response.code });
 * ```
 */
export class SagaAbort extends Error {
  static {
    recognizeAcrossCopies(SagaAbort, "SagaAbort");
  }

  readonly details: JsonCompatible | undefined;
  declare readonly code?: string | number;

  constructor(
    reason: string,
    details?: JsonCompatible,
    { code, cause }: { readonly code?: string | number | undefined; readonly cause?: unknown } = {},
  ) {
    super(reason, cause === undefined ? undefined : { cause });
    this.name = "SagaAbort";
    this.details = details;
    if (code !== undefined) this.code = code;
  }
}

/**
 * Retries the step after `afterMs` milliseconds. Such attempts do not count against `retry.maxAttempts`. Unless
 * `afterMs` is a finite, non-negative number, the step is retried as after any other error.
 */
export class RetryLater extends Error {
  static {
    recognizeAcrossCopies(RetryLater, "RetryLater");
  }

  readonly afterMs: number;

  constructor(reason: string, afterMs: number) {
    super(reason);
    this.name = "RetryLater";
    this.afterMs = afterMs;
  }
}

/** A programming error in a step. No retry can fix it, so the run is parked. */
export class UsageError extends Error {}

/**
 * A step has exhausted its `retry.maxAttempts`. `cause` is the error of the last attempt, and `code` is its code.
 * Unless the saga catches this error, the run is compensated.
 */
export class StepFailed extends Error {
  static {
    recognizeAcrossCopies(StepFailed, "StepFailed");
  }

  declare readonly code?: string | number;

  constructor(message: string) {
    super(message);
    this.name = "StepFailed";
  }
}

/** The branch or run was cancelled. Your `finally` blocks run; do not catch this error and continue. */
export class Cancelled extends Error {
  static {
    recognizeAcrossCopies(Cancelled, "Cancelled");
  }

  constructor(message: string) {
    super(message);
    this.name = "Cancelled";
  }
}

/**
 * - `abort`: a business failure; compensated, not retried.
 * - `step-failed`: a step has exhausted its retries; compensated.
 * - `transient`: retried.
 * - `bug`: neither a retry nor a compensation can fix it; it needs an operator.
 * - `cancelled`: the branch or run was cancelled.
 */
export type FailureType = "abort" | "step-failed" | "transient" | "bug" | "cancelled";

export interface Failure extends ErrorRecord {
  readonly type: FailureType;
  readonly details?: JsonCompatible;
  /** For `transient`: the delay before the retry. Default: the normal backoff. */
  readonly afterMs?: number;
}

const CAUSES_MAX = 16;
/** In characters of JSON. Details are written repeatedly, and an oversized write would block all local runs. */
const DETAILS_MAX = 100_000;

/** Classifies an error thrown by an action or compensation. Anything but `SagaAbort` may succeed on retry. */
export function failureOfAttempt(error: unknown): Failure {
  const abort = abortIn(error);
  if (abort !== undefined) return abort;
  if (error instanceof UsageError) return { type: "bug", message: error.message };
  const isLater = error instanceof RetryLater && error.afterMs >= 0 && Number.isFinite(error.afterMs);
  return { type: "transient", ...describeError(error), ...(isLater ? { afterMs: error.afterMs } : {}) };
}

/** Classifies an error thrown by the saga function outside its steps. Only deliberate errors lead to compensation. */
export function failureOfProgram(error: unknown, level = 0): Failure {
  for (let at: unknown = error, depth = level; at instanceof Error && depth < CAUSES_MAX; at = at.cause, depth++) {
    const combined = at instanceof AggregateError ? failureOfAll(at, depth + 1) : undefined;
    if (combined !== undefined) return combined;
    if (at instanceof StepFailed) return { type: "step-failed", ...describeError(error) };
    if (at instanceof Cancelled) return { type: "cancelled", ...describeError(error) };
    const abort = abortIn(at);
    if (abort !== undefined) return at === error ? abort : { ...abort, message: describeError(error).message };
  }
  return { type: "bug", ...describeError(error) };
}

/** `Promise.any` rejects with the errors of all its promises. Undefined: there is none, or one of them is a bug. */
function failureOfAll({ errors, name }: AggregateError, level: number): Failure | undefined {
  const failures = Array.isArray(errors) ? errors.map((inner) => failureOfProgram(inner, level)) : [];
  const type = (["bug", "cancelled", "abort", "step-failed"] as const).find((one) =>
    failures.some((failure) => failure.type === one),
  );
  if (type === undefined || type === "bug") return undefined;
  return {
    type,
    name,
    message: cut(`no promise was fulfilled (${failures.map(({ message }) => message).join("; ")})`),
  };
}

/** The error that the saga's function sees. `declared`: the classes that it may have besides the built-in ones. */
export function errorOf(failure: Failure, declared: readonly ErrorClass[] = []): Error {
  const restore = (error: Error): Error => restored(error, failure, [...declared, SagaAbort, StepFailed, Cancelled]);
  switch (failure.type) {
    case "abort":
      return restore(new SagaAbort(failure.message, failure.details));
    case "cancelled":
      return new Cancelled(failure.message);
    case "step-failed":
    case "transient":
      return restore(new StepFailed(failure.message));
    case "bug":
      return new AlthingError("REQUEST_INVALID", failure.message);
  }
}

function abortIn(error: unknown): Failure | undefined {
  if (!(error instanceof SagaAbort)) return undefined;
  const { details } = error;
  const record = recordOf(error, "details");
  return { type: "abort", ...record, ...(details === undefined ? {} : { details: plain(details) }) };
}

/** Drops details that the journal cannot store: recording a failure must not itself fail. */
function plain(details: JsonCompatible): JsonCompatible {
  try {
    const text = jsonText(details);
    if (text.length > DETAILS_MAX) return `details of ${text.length} characters, which are too many`;
    return JSON.parse(text) as JsonCompatible; // serialized just above
  } catch {
    return "details that JSON cannot hold";
  }
}

function describeError(error: unknown): ErrorRecord {
  const record = recordOf(error);
  const { message, cause } = record;
  // Fetch reports the reason only in `cause`
  if (cause?.name === undefined || message.includes(cause.message)) return record;
  return { ...record, message: cut(`${message} (${cause.message})`) };
}

export const invalid = (doing: string, reason: string): AlthingError =>
  new AlthingError("REQUEST_INVALID", `Cannot ${doing}: ${reason}`);

/** A CONFLICT that no retry resolves: the run has ended, or its id belongs to another. */
export class PermanentConflict extends AlthingError {
  constructor(message: string, options?: ConstructorParameters<typeof AlthingError>[2]) {
    super("CONFLICT", message, options);
  }

  override get retry(): RetrySafety {
    return "never";
  }
}
