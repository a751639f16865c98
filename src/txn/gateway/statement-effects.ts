/**
 * The effects of a running statement, which its transaction executes.
 * Source  Berenson et al. 1995, section 4.2 (a statement reads at a snapshot, whose timestamp it requests).
 */
import type { SendEffect } from "../retried-request.ts";
import type { StatementResult, TransactionOutcome } from "../transaction-service.ts";
import type { StatementEnd } from "./locked-read-machine.ts";

export type StatementEffect =
  | SendEffect
  /** Requests a timestamp that the oracle issues after this effect. */
  | { readonly type: "timestamp" }
  /** The transaction no longer waits for the lock of this key. */
  | { readonly type: "unblocked"; readonly key: Uint8Array }
  /** statement/flush-when-full; no effect comes after it. */
  | { readonly type: "flush" }
  /** The end of the statement; no effect comes after it. */
  | StatementEnd;

export const done = (result: StatementResult): readonly StatementEffect[] => [{ type: "done", result }];
export const fail = (outcome: TransactionOutcome): readonly StatementEffect[] => [{ type: "failed", outcome }];
