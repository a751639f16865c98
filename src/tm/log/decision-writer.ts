/**
 * Writes the decisions of one epoch with group commit: one write is in flight, and the next takes all that have
 * arrived meanwhile. The ends of transactions are not forced. They join the next write, or wait for `END_DELAY_MS`.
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
export const DECISIONS_PER_WRITE = 128;
const ENDS_PER_WRITE = 512;

export interface Proposal {
  readonly txId: string;
  readonly record: DecisionRecord;
  readonly claim: KeyClaim | undefined;
}

/** All but `commit` and `unknown` mean that the decision is not in the log, and never will be. */
export type WriteResult =
  | { readonly type: "commit" | "unknown" | "fenced" | "key-taken" }
  | { readonly type: "log-unavailable"; readonly cause: unknown };

interface Pending extends Proposal {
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
  #timer: Timer | undefined;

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
      this.#decisions.push({ ...proposal, resolve });
      this.#start();
    });
  }

  /** Records an outcome, and deletes the decision if it `isLogged`. A fenced epoch leaves that to recovery. */
  end(txId: string, decision: Decision, isLogged: boolean): Promise<void> {
    return new Promise((resolve) => {
      this.#ends.push({ txId, decision, isLogged, resolve });
      this.#schedule();
    });
  }

  /** From now on ends are written without delay. */
  hurry(): void {
    this.#isEager = true;
    this.#schedule();
  }

  #schedule(): void {
    const ends = this.#ends.length;
    if (this.#decisions.length > 0 || ends >= ENDS_PER_WRITE || (ends > 0 && this.#isEager)) this.#start();
    else if (ends > 0 && !this.#isWriting) this.#timer ??= this.#context.clock.timer(END_DELAY_MS, () => this.#start());
  }

  #start(): void {
    if (this.#isWriting) return;
    this.#isWriting = true;
    this.#timer?.cancel();
    this.#timer = undefined;
    this.#context.clock.afterIteration(() => void this.#writeBatch());
  }

  async #writeBatch(): Promise<void> {
    const decisions = this.#decisions.splice(0, DECISIONS_PER_WRITE);
    const ends = this.#ends.splice(0, ENDS_PER_WRITE);
    let isUncertain = false;
    const attempt = async (): Promise<void> => {
      try {
        const refused = await this.#write(decisions, ends);
        for (const one of decisions) one.resolve({ type: refused.has(one) ? "key-taken" : "commit" });
      } catch (error) {
        if (error instanceof AssertionError) throw error;
        if (isFenceError(error)) return await this.#fenced(decisions, isUncertain);
        isUncertain ||= !(error instanceof AlthingError) || error.retry === "unsafe";
        // Decisions that have not been sent are refused too, so that their locks are released during an outage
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
    const put = (tx: LogTransaction, refused: ReadonlySet<Pending>): ReadonlySet<Pending> => {
      for (const { txId, record } of decisions.filter((one) => !refused.has(one))) {
        if (record.branches.length > 0) rows.put(tx, ["decision", txId], record);
        else rows.put(tx, ["ended", txId], "commit"); // read-only, with a key
      }
      for (const { txId, decision, isLogged } of ends) {
        if (isLogged) tx.delete(rows.key("decision", txId));
        rows.put(tx, ["ended", txId], decision);
      }
      return refused;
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
