/**
 * Outputs that a rename cannot publish: an SQL table, or a folder in another S3. The last stage writes files to a
 * staging folder, and the master then delivers them to a sink.
 *
 * output-sink/known-outcome. After a failed delivery the master withdraws it. The sink then either has the whole
 *     output, and the job is done, or has none of it, and rejects deliveries that are still in flight.
 *
 * Example: a load commits, but its response is lost, and so are those of all retries. The withdrawal finds the load's
 * receipt, so the job is done. Without it, the user would run the "failed" job again, and append its rows twice.
 */
import { AlthingError, messageOf } from "../base/errors.ts";
import type { Clock } from "../ports/clock.ts";
import { retry } from "../ports/retry.ts";
import type { JobStorage } from "./job-storage.ts";

export const tableModes = ["append", "replace"] as const;
export type TableMode = (typeof tableModes)[number];

/** `path` is `table:NAME` or `s3://BUCKET/FOLDER`. */
export type SinkLocation =
  | { readonly type: "keyspace"; readonly path: string; readonly mode: TableMode }
  | { readonly type: "s3"; readonly path: string };

export interface StagedOutput {
  readonly storage: JobStorage;
  readonly folder: string;
}

export interface OutputSink {
  /** Before the job begins. Fails if the output cannot be written. Returns the columns, if it is a table. */
  check(): Promise<readonly string[] | undefined>;
  /** Safe to retry, also concurrently and by another master. */
  deliver(job: string, output: StagedOutput, signal: AbortSignal | undefined): Promise<void>;
  /** output-sink/known-outcome. Safe to retry. */
  withdraw(job: string): Promise<"delivered" | "withdrawn">;
}

export interface Delivery {
  readonly job: string;
  readonly output: StagedOutput;
  readonly clock: Clock;
  /** Cancels the job, unless its output is complete. */
  readonly signal: AbortSignal | undefined;
  /**
   * Runs the withdrawal. It may retry it, or fail if this process is no longer the master. `failure` is the outcome
   * unless the sink has the whole output.
   */
  readonly asMaster: <T>(withdraw: () => Promise<T>, failure: DeliveryFailure) => Promise<T>;
}

export type DeliveryFailure = { readonly type: "cancelled" } | { readonly type: "failed"; readonly reason: string };
export type DeliveryOutcome = { readonly type: "done" } | DeliveryFailure;

/** Together longer than an election and the recovery of a dead node's transactions. */
const RETRIES = { maxAttempts: 10, initialDelayMs: 200, maxDelayMs: 10_000 } as const;

/** Fails only if the withdrawal does, and the outcome is then unknown. */
export async function deliverOutput(sink: OutputSink, delivery: Delivery): Promise<DeliveryOutcome> {
  const { job, output, clock, signal } = delivery;
  try {
    await withRetries(clock, () => sink.deliver(job, output, signal), signal);
    return { type: "done" };
  } catch (error) {
    const failure: DeliveryFailure =
      signal?.aborted === true ? { type: "cancelled" } : { type: "failed", reason: messageOf(error) };
    return await withdrawOutput(sink, delivery, failure);
  }
}

/** output-sink/known-outcome. Fails as `deliverOutput` does. */
export async function withdrawOutput(
  sink: OutputSink,
  { job, asMaster }: Delivery,
  failure: DeliveryFailure,
): Promise<DeliveryOutcome> {
  if ((await asMaster(() => sink.withdraw(job), failure)) === "delivered") return { type: "done" };
  return failure;
}

export function withRetries<T>(clock: Clock, call: () => Promise<T>, signal?: AbortSignal): Promise<T> {
  const retryIf = (error: unknown): boolean => error instanceof AlthingError && error.retry !== "never";
  return retry({ clock }, { ...RETRIES, signal, retryIf }, call);
}

const UNKNOWN = "Cannot tell whether ";

/** The reason of a job that has failed, but may have its output. */
export const unknownOutcome = (path: string, error: unknown): string =>
  `${UNKNOWN}${path} was written: ${messageOf(error)}. Inspect it before you run the job again`;

/** The state of a failed job has only a reason, so its error code is derived from that. */
export const failureCodeOf = (reason: string): "OUTCOME_UNKNOWN" | "JOB_FAILED" =>
  reason.startsWith(UNKNOWN) ? "OUTCOME_UNKNOWN" : "JOB_FAILED";
