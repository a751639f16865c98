/** The outcome of an operation, as its program receives it. */
import type { JsonValue } from "../entry.ts";
import type { Failure } from "../failure.ts";
import { quote } from "./divergence.ts";

export type CallOutcome =
  { readonly type: "done"; readonly data: JsonValue } | { readonly type: "failed"; readonly failure: Failure };

export const cancelled = (path: string): CallOutcome => ({
  type: "failed",
  failure: { type: "cancelled", message: `Cannot continue ${path}: it was cancelled` },
});

export function lastFailure(path: string, attempts: number, { type: _, ...cause }: Failure): Failure {
  const message = `the step ${quote(path)} failed ${attempts} times: ${cause.message}`;
  return { type: "step-failed", message, ...(cause.code === undefined ? {} : { code: cause.code }), cause };
}
