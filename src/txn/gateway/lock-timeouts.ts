/**
 * How long a statement waits for its locks: in a tablet's queue, and for a tablet that does not accept the request.
 * Source  timeouts: Gray & Reuter 1993, chapter 7.
 */
import type { SendEffect } from "../retried-request.ts";
import type { Statement } from "../transaction-service.ts";
import type { StatementOptions } from "./transaction-state.ts";

/** The gateway waits this much longer for a lock than the tablet does, to let the response arrive. */
const GRACE_MS = 1_000;
/**
 * A lock request that was not rejected for this long is in the tablet's queue. Below `LOCK_RESEND_MS` of `gateway.ts`.
 */
const QUEUED_MS = 4_000;

export class LockTimeouts {
  readonly #longestMs: number;
  readonly #options: StatementOptions;
  #waitUntilMs = 0;
  /** Start and latest time of the current series of rejected lock requests. */
  #rejectedFromMs = Number.NEGATIVE_INFINITY;
  #rejectedAtMs = Number.NEGATIVE_INFINITY;

  constructor(statement: Statement, options: StatementOptions) {
    this.#longestMs = ("waitMs" in statement ? statement.waitMs : undefined) ?? options.lockMs;
    this.#options = options;
  }

  /** Returns how long the round may wait. `untilMs`: the statement's deadline. */
  startRound(untilMs: number, nowMs: number): number {
    const leftMs = this.#options.excludesLockWait === true ? Number.POSITIVE_INFINITY : Math.max(0, untilMs - nowMs);
    const waitMs = Math.min(this.#longestMs, leftMs);
    this.#waitUntilMs = nowMs + waitMs;
    return waitMs;
  }

  /** SKIP LOCKED does not wait for other transactions, but does wait for a new leader. */
  isOver(nowMs: number): boolean {
    const { excludesLockWait, statementMs } = this.#options;
    return nowMs >= this.#waitUntilMs + (excludesLockWait === true ? statementMs : GRACE_MS);
  }

  /** A tablet has not accepted a request. */
  rejected(nowMs: number): void {
    if (nowMs - this.#rejectedAtMs >= QUEUED_MS) this.#rejectedFromMs = nowMs;
    this.#rejectedAtMs = nowMs;
  }

  /** True once requests have been rejected for as long as a statement may take. */
  get isNeverQueued(): boolean {
    return this.#rejectedAtMs - this.#rejectedFromMs >= this.#options.statementMs;
  }

  /** A lock request that is repeated, perhaps at another leader, does not begin its wait again. */
  withRestOfWait(send: SendEffect, nowMs: number): SendEffect {
    const { request } = send;
    if (request.type !== "lock" || request.waitMs === 0) return send;
    return { ...send, request: { ...request, waitMs: Math.max(1, Math.ceil(this.#waitUntilMs - nowMs)) } };
  }
}
