/**
 * Finds transactions that have prepared in this tablet and do not end: a request waits for one too long, or a scan of
 * all intents finds an old one. Runs at the tablet's leader.
 * Owns    how long requests have waited; the pace of the scan, which examines a limited number of rows at a time.
 * Leaves  the age threshold for intents without waiters to `IntentSweeper`; ending the transaction to
 *         `recovery-driver.ts`.
 * Source  readers that clean up abandoned locks: Peng & Dabek 2010, section 2.2.
 *
 * stuck-txn/intents-checked. While this replica leads, every intent in the tablet is checked periodically: those that
 *     were prepared here, those that an earlier leader has left, and those that came with a merge.
 *
 * A live gateway resolves its intents within milliseconds, so no transaction is suspected before `STUCK_MS`.
 */
import { containsKey, successor } from "../../keyspace/key-range.ts";
import type { Suspicion } from "../recovery/recovery.ts";
import { type IntentSeen, IntentSweeper } from "../recovery/recovery-queue.ts";
import type { TransactionId } from "../tablet-protocol.ts";
import type { IntentReport, TabletMachine } from "./tablet-machine.ts";
import { intentOn } from "./transaction-records.ts";
import type { Blocker } from "./write-conflicts.ts";

export interface StuckOptions {
  readonly machine: Pick<TabletMachine, "query" | "state">;
  readonly suspect: (suspicion: Suspicion) => void;
}

interface Waiter {
  readonly keys: readonly Uint8Array[];
  /** When it began to wait, or last reported a transaction. */
  sinceMs: number;
}

/** One scan through all intents of the tablet. */
interface Pass {
  from: Uint8Array;
  readonly intents: IntentSeen[];
  /** Number of intents found of each transaction. */
  readonly counts: Map<TransactionId, number>;
}

/** A request that has waited this long makes a transaction suspect, and again after the same time. */
const STUCK_MS = 250;
export const SWEEP_MS = 2_000;
/** Pause between two steps of one scan. */
const STEP_MS = 5;
const STEP_ROWS = 256;
/** Keys of one transaction in one scan. The next scan finds the others. */
const KEYS_MAX = 1_000;

export class StuckTransactions {
  readonly #machine: StuckOptions["machine"];
  readonly #suspect: StuckOptions["suspect"];
  readonly #waiters = new Map<number, Waiter>();
  #sweeper = new IntentSweeper();
  #pass: Pass | undefined;
  /** When the next step of a scan is due; undefined: there is no intent in the tablet. */
  #sweepMs: number | undefined;

  constructor({ machine, suspect }: StuckOptions) {
    this.#machine = machine;
    this.#suspect = suspect;
  }

  /** When `sweep` has something to do; undefined: not until a transaction prepares. */
  get dueMs(): number | undefined {
    return this.#sweepMs;
  }

  /** This replica leads now. Earlier leaders may have left intents. */
  begin(nowMs: number): void {
    if (this.#intentsFrom(this.#machine.state.range.from, 1).length > 0) this.prepared(nowMs);
  }

  end(): void {
    this.#waiters.clear();
    this.#sweeper = new IntentSweeper();
    this.#pass = undefined;
    this.#sweepMs = undefined;
  }

  /** Call it after a prepare, or after a merge that brought the neighbour's intents. */
  prepared(nowMs: number): void {
    this.#sweepMs ??= nowMs + SWEEP_MS;
  }

  /** A lock request has a blocker for each request ahead of it, all with the same key object. It is checked once. */
  blocked(id: number, by: readonly Blocker[], nowMs: number): void {
    this.#waiters.set(id, { keys: [...new Set(by.map(({ key }) => key))], sinceMs: nowMs });
  }

  freed(id: number): void {
    if (this.#waiters.size > 0) this.#waiters.delete(id);
  }

  /** Reports transactions with an intent on a key for which a request has waited too long, even a newer intent. */
  suspectBlockers(nowMs: number): void {
    const { state } = this.#machine;
    for (const waiter of this.#waiters.values()) {
      if (nowMs - waiter.sinceMs < STUCK_MS) continue;
      waiter.sinceMs = nowMs;
      for (const key of waiter.keys) {
        const intent = containsKey(state.range, key) ? intentOn(state, key) : undefined;
        if (intent === undefined) continue;
        this.#suspect({ transaction: intent.transaction, anchor: intent.anchor.slice(), keys: [key.slice()] });
      }
    }
  }

  /** Does the next step of the scan, if it is due. */
  sweep(nowMs: number): void {
    if (this.#sweepMs === undefined || nowMs < this.#sweepMs) return;
    this.#pass ??= { from: this.#machine.state.range.from, intents: [], counts: new Map() };
    const { intents, counts, from } = this.#pass;
    const found = this.#intentsFrom(from, STEP_ROWS);
    for (const { transaction, anchor, key } of found) {
      const count = counts.get(transaction) ?? 0;
      counts.set(transaction, count + 1);
      if (count < KEYS_MAX) intents.push({ transaction, anchor, key });
    }
    const last = found.at(-1);
    if (last !== undefined && found.length === STEP_ROWS) {
      this.#pass.from = successor(last.key);
      this.#sweepMs = nowMs + STEP_MS;
      return;
    }
    this.#pass = undefined;
    // A scan without intents is a single step. The next prepare starts a new one (`prepared`).
    this.#sweepMs = intents.length === 0 ? undefined : nowMs + SWEEP_MS;
    for (const suspicion of this.#sweeper.sweep(intents, nowMs)) this.#suspect(suspicion);
  }

  #intentsFrom(from: Uint8Array, limit: number): readonly IntentReport[] {
    const report = this.#machine.query({ type: "intents", from, limit });
    return report.type === "intents" ? report.intents : [];
  }
}
