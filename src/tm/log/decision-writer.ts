/**
 * Writes the decisions of one epoch with group commit: one write is in flight, and the next takes all that have
 * arrived meanwhile. The ends of transactions are not forced. They join the next write, or wait for `END_DELAY_MS`.
 * A write costs far more CPU time than a decision in it. So with many concurrent transactions a decision waits for
 * those of half of them, but for at most `LINGER_MS_MAX`, and half of the time that its transaction has taken so far.
 * Source  DeWitt et al. 1984, section 5.2 (group commit).
 *
 * tm/uncertain-write. (I3, I6) After a write with an unknown outcome, no failure aborts its transactions: the write may
 *     have committed, or may still commit. It is repeated until it succeeds or the epoch is fenced. Then no attempt can
 *     commit any longer, and the log says what happened.
 */
import { AssertionError } from "../../base/assert.ts";
import { AlthingError } from "../../base/errors.ts";
import type { GuardedWrites } from "../../database/guarded-writes.ts";
import { isFenceError } from "../../database/session-rows.ts";
import type { Timer } from "../../ports/clock.ts";
import type { ManagerContext } from "../manager-settings.ts";
import { judge } from "../verdict.ts";
import { claimKeys, type KeyClaim } from "./idempotency-keys.ts";
import type { LogTransaction } from "./log-rows.ts";
import type { Decision, DecisionRecord } from "./records.ts";

export const SESSION_ROW = "{}";
const END_DELAY_MS = 200;
const LINGER_MS_MAX = 10;
export const DECISIONS_PER_WRITE = 128;
const ENDS_PER_WRITE = 512;

export interface Proposal {
  readonly txId: string;
  readonly record: DecisionRecord;
  readonly claim: KeyClaim | undefined;
  /** When the transaction began, and how many calls of `run` were in progress then. */
  readonly startMs: number;
  readonly concurrency: number;
}

/** All but `commit` and `unknown` mean that the decision is not in the log, and never will be. */
export type WriteResult =
  | { readonly type: "commit" | "unknown" | "fenced" | "key-taken" }
  | { readonly type: "log-unavailable"; readonly cause: unknown };

interface Pending extends Proposal {
  readonly dueMs: number;
  readonly resolve: (result: WriteResult) => void;
}

interface End {
  readonly txId: string;
  readonly decision: Decision;
  readonly isLogged: boolean;
  readonly resolve: () => void;
}

export class DecisionWriter {
  readonly #context: ManagerContext;
  readonly #epoch: string;
  readonly #onFenced: () => void;
  readonly #guarded: GuardedWrites<string>;
  readonly #decisions: Pending[] = [];
  readonly #ends: End[] = [];
  #isWriting = false;
  #isEager = false;
  #wake: { readonly dueMs: number; readonly timer: Timer } | undefined;

  constructor(context: ManagerContext, epoch: string, onFenced: () => void) {
    this.#context = context;
    this.#epoch = epoch;
    this.#onFenced = onFenced;
    const check = (row: string | undefined): void => {
      const details = { livenessSession: epoch };
      if (row !== SESSION_ROW) throw new AlthingError("SESSION_EXPIRED", "The epoch has ended", { details });
    };
    this.#guarded = context.rows.db.guarded({ key: context.rows.key("session", epoch), check });
  }

  /** Logs a commit decision. Never rejects. */
  decide(proposal: Proposal): Promise<WriteResult> {
    return new Promise((resolve) => {
      const nowMs = this.#context.clock.monotonicMs();
      const dueMs = nowMs + Math.min(LINGER_MS_MAX, (nowMs - proposal.startMs) / 2);
      this.#decisions.push({ ...proposal, dueMs, resolve });
      this.#schedule();
    });
  }

  /** Records an outcome, and deletes the decision if it `isLogged`. A fenced epoch leaves that to recovery. */
  end(txId: string, decision: Decision, isLogged: boolean): Promise<void> {
    return new Promise((resolve) => {
      this.#ends.push({ txId, decision, isLogged, resolve });
      this.#schedule();
    });
  }

  /** From now on nothing is delayed. */
  hurry(): void {
    this.#isEager = true;
    this.#schedule();
  }

  #schedule(): void {
    const { clock } = this.#context;
    const [first] = this.#decisions;
    if (this.#isWriting || (first === undefined && this.#ends.length === 0)) return;
    const nowMs = clock.monotonicMs();
    const dueMs = first?.dueMs ?? nowMs + END_DELAY_MS;
    const wanted = first === undefined ? 1 : Math.min(DECISIONS_PER_WRITE, Math.floor(first.concurrency / 2));
    const isFull = this.#decisions.length >= wanted || this.#ends.length >= ENDS_PER_WRITE;
    if (isFull || this.#isEager || dueMs <= nowMs) return this.#start();
    if (this.#wake !== undefined && this.#wake.dueMs <= dueMs) return;
    this.#wake?.timer.cancel();
    this.#wake = { dueMs, timer: clock.timer(dueMs - nowMs, () => this.#start()) };
  }

  #start(): void {
    this.#isWriting = true;
    this.#wake?.timer.cancel();
    this.#wake = undefined;
    this.#context.clock.afterIteration(() => void this.#writeBatch());
  }

  async #writeBatch(): Promise<void> {
    const decisions = this.#decisions.splice(0, DECISIONS_PER_WRITE);
    const ends = this.#ends.splice(0, ENDS_PER_WRITE);
    let isUncertain = false;
    const attempt = async (): Promise<void> => {
      try {
        const rejected = await this.#write(decisions, ends);
        for (const one of decisions) one.resolve({ type: rejected.has(one) ? "key-taken" : "commit" });
      } catch (error) {
        if (error instanceof AssertionError) throw error;
        if (isFenceError(error)) return await this.#fenced(decisions, isUncertain);
        isUncertain ||= !(error instanceof AlthingError) || error.retry === "unsafe";
        // Decisions that have not been sent are rejected too, so that their locks are released during an outage
        const unsent = [...(isUncertain ? [] : decisions.splice(0)), ...this.#decisions.splice(0)];
        for (const one of unsent) one.resolve({ type: "log-unavailable", cause: error });
        throw error;
      }
    };
    await this.#context.lifetime.persist(attempt, (error) => {
      this.#context.emit({ type: "log-failed", operation: "write", error });
    });
    for (const one of decisions) one.resolve({ type: "unknown" }); // has an effect only if the manager has stopped
    for (const one of ends) one.resolve();
    this.#isWriting = false;
    this.#schedule();
  }

  /** Returns the decisions whose key belongs to another transaction. */
  async #write(decisions: readonly Pending[], ends: readonly End[]): Promise<ReadonlySet<Pending>> {
    const { rows } = this.#context;
    const put = (tx: LogTransaction, rejected: ReadonlySet<Pending>): ReadonlySet<Pending> => {
      for (const { txId, record } of decisions.filter((one) => !rejected.has(one))) {
        if (record.branches.length > 0) rows.put(tx, ["decision", txId], record);
        else rows.put(tx, ["ended", txId], "commit"); // read-only, with a key
      }
      for (const { txId, decision, isLogged } of ends) {
        if (isLogged) tx.delete(rows.key("decision", txId));
        rows.put(tx, ["ended", txId], decision);
      }
      return rejected;
    };
    const claims = decisions.flatMap(({ claim }) => claim ?? []);
    if (claims.length === 0) {
      await this.#guarded.write((tx) => void put(tx, new Set()));
      return new Set();
    }
    return await rows.db.transaction(async (tx) => {
      await rows.sessions.fence(tx, this.#epoch);
      const owned = await claimKeys(this.#context, tx, claims);
      return put(tx, new Set(decisions.filter(({ claim }) => claim !== undefined && !owned.has(claim))));
    });
  }

  /** tm/uncertain-write */
  async #fenced(decisions: readonly Pending[], isUncertain: boolean): Promise<void> {
    const { rows } = this.#context;
    this.#onFenced();
    for (const { txId, resolve } of decisions) {
      const verdict = isUncertain ? judge(await rows.facts(rows.db, txId)).verdict : "abort";
      resolve({ type: verdict === "commit" ? "commit" : verdict === "abort" ? "fenced" : "unknown" });
    }
  }
}
