/**
 * The transactions that one node suspects to be abandoned, and their recoveries, for all tablets that the node leads.
 * Owns    which recoveries run; finding old intents that no request waits for (`IntentSweeper`).
 * Leaves  each recovery to `recovery.ts`. Requests that wait for an intent, and the scan of `stuck-transactions.ts`,
 *         report transactions here.
 * Source  Gray & Lamport 2006, section 4 (any process may begin a recovery, and several may run concurrently).
 *
 * recovery/bounded-queue. One recovery per transaction at a time, and at most `recoveriesMax` in all. The others wait,
 *     first come first served. While any waits, a recovery that has stayed in one phase for `TURN_MS` starts over at
 *     the end of the queue. Otherwise those that need an unavailable tablet would block all others.
 */

import { keyName } from "../key-name.ts";
import { RequestIds, type RetryBackoff, type SendEffect } from "../retried-request.ts";
import type { Routing } from "../tablet-link.ts";
import type { Decision, TabletResponse, TransactionId } from "../tablet-protocol.ts";
import type { PreparedTransaction } from "../transaction-service.ts";
import { Recovery, type RecoveryEffect, type Suspicion } from "./recovery.ts";

export interface RecoveryQueueOptions extends RetryBackoff {
  /** A transaction is recovered when its gateway has been unresponsive this long: a few of its heartbeats. */
  readonly heartbeatTimeoutMs: number;
  readonly recoveriesMax: number;
  /** Maximum queued transactions. Further ones are dropped: a request that waits for one reports it again. */
  readonly suspectsMax: number;
}

export const defaultRecoveryQueueOptions: RecoveryQueueOptions = {
  heartbeatTimeoutMs: 1_000,
  recoveriesMax: 64,
  suspectsMax: 10_000,
  retryMs: 50,
  retryMsMax: 1_000,
};

export type RecoveryQueueEvent =
  | { readonly type: "suspect"; readonly suspicion: Suspicion; readonly nowMs: number }
  | { readonly type: "response"; readonly id: number; readonly response: TabletResponse; readonly nowMs: number }
  | { readonly type: "tick"; readonly nowMs: number };

export type RecoveryQueueEffect =
  | SendEffect
  /** For metrics and diagnostics. `decision` is undefined if the record was garbage-collected. */
  | { readonly type: "recovered"; readonly transaction: TransactionId; readonly decision: Decision | undefined }
  /** The transaction waits for its client. `isCommitting`: a run is sealed, so the driver has to finish the commit. */
  | { readonly type: "prepared"; readonly prepared: PreparedTransaction; readonly isCommitting: boolean };

interface Suspect {
  readonly anchor: Uint8Array;
  readonly isRun: boolean;
  prepared: Suspicion["prepared"];
  readonly keys: Map<string, Uint8Array>;
}

interface Running {
  readonly suspicion: Suspicion;
  readonly recovery: Recovery;
  /** When the recovery entered its phase. */
  sinceMs: number;
  decision: Decision | undefined;
}

/** Longer than the timeouts of four attempts (retried-request/growing-timeout). */
const TURN_MS = 20_000;
const NOTHING: readonly RecoveryQueueEffect[] = [];

export class RecoveryQueue {
  readonly #routing: Routing;
  readonly #options: RecoveryQueueOptions;
  readonly #ids = new RequestIds();
  /** Transactions that wait for their recovery, in arrival order, and new reports of those being recovered. */
  readonly #suspects = new Map<TransactionId, Suspect>();
  readonly #running = new Map<TransactionId, Running>();
  readonly #byRequest = new Map<number, TransactionId>();

  constructor(routing: Routing, options: RecoveryQueueOptions = defaultRecoveryQueueOptions) {
    this.#routing = routing;
    this.#options = options;
  }

  running(): readonly { readonly transaction: TransactionId; readonly phase: string }[] {
    return [...this.#running].map(([transaction, { recovery }]) => ({ transaction, phase: recovery.phase }));
  }

  step(event: RecoveryQueueEvent): readonly RecoveryQueueEffect[] {
    switch (event.type) {
      case "suspect":
        this.#suspect(event.suspicion);
        return this.#startRecoveries(event.nowMs);
      case "response": {
        const transaction = this.#byRequest.get(event.id);
        this.#byRequest.delete(event.id);
        const running = transaction === undefined ? undefined : this.#running.get(transaction);
        if (running === undefined) return NOTHING;
        const { phase } = running.recovery;
        const effects = running.recovery.step(event);
        if (running.recovery.phase !== phase) running.sinceMs = event.nowMs;
        return [...this.#runEffects(running, effects), ...this.#startRecoveries(event.nowMs)];
      }
      case "tick":
        return [
          ...this.#rotate(event.nowMs),
          ...[...this.#running.values()].flatMap((running) => this.#runEffects(running, running.recovery.step(event))),
        ];
    }
  }

  /** recovery/bounded-queue. A recovery may stop at any point, as if its node had crashed. */
  #rotate(nowMs: number): readonly RecoveryQueueEffect[] {
    const stalled = [...this.#running.values()].find(({ sinceMs }) => nowMs - sinceMs >= TURN_MS);
    if (stalled === undefined || !this.#hasWaiting()) return NOTHING;
    const { transaction } = stalled.suspicion;
    const reported = this.#suspects.get(transaction);
    this.#running.delete(transaction);
    this.#suspects.delete(transaction);
    const effects = this.#startRecoveries(nowMs); // makes room in the queue
    if (reported !== undefined) this.#suspects.set(transaction, reported);
    this.#suspect(stalled.suspicion);
    return effects;
  }

  #hasWaiting(): boolean {
    for (const transaction of this.#suspects.keys()) if (!this.#running.has(transaction)) return true;
    return false;
  }

  #suspect({ transaction, anchor, keys, isRun = false, prepared }: Suspicion): void {
    let suspect = this.#suspects.get(transaction);
    if (suspect === undefined) {
      if (this.#suspects.size >= this.#options.suspectsMax) return;
      suspect = { anchor, isRun, prepared, keys: new Map() };
      this.#suspects.set(transaction, suspect);
    }
    if (suspect.prepared !== "sealed") suspect.prepared = prepared ?? suspect.prepared;
    for (const key of keys) suspect.keys.set(keyName(key), key);
  }

  #startRecoveries(nowMs: number): readonly RecoveryQueueEffect[] {
    const effects: RecoveryQueueEffect[] = [];
    for (const [transaction, { anchor, keys, isRun, prepared }] of this.#suspects) {
      if (this.#running.size >= this.#options.recoveriesMax) break;
      if (this.#running.has(transaction)) continue;
      this.#suspects.delete(transaction);
      const suspicion: Suspicion = { transaction, anchor, keys: [...keys.values()], isRun, prepared };
      const running: Running = {
        suspicion,
        recovery: new Recovery(suspicion, this.#routing, this.#options, this.#ids),
        sinceMs: nowMs,
        decision: undefined,
      };
      this.#running.set(transaction, running);
      effects.push(...this.#runEffects(running, running.recovery.step({ type: "start", nowMs })));
    }
    return effects;
  }

  #runEffects(running: Running, effects: readonly RecoveryEffect[]): readonly RecoveryQueueEffect[] {
    const { transaction } = running.recovery;
    return effects.flatMap((effect): readonly RecoveryQueueEffect[] => {
      switch (effect.type) {
        case "send":
          this.#byRequest.set(effect.id, transaction);
          return [effect];
        case "decided":
          running.decision = effect.decision;
          return [];
        case "ended":
          this.#running.delete(transaction);
          if (effect.how === "prepared") {
            const { anchor, prepared: run } = running.suspicion;
            const { spans, description } = effect.record;
            const prepared = { transaction, anchor, spans, description };
            return [{ type: "prepared", prepared, isCommitting: run === "sealed" }];
          }
          return [{ type: "recovered", transaction, decision: running.decision }];
      }
    });
  }
}

/** An intent in a tablet. */
export interface IntentSeen {
  readonly transaction: TransactionId;
  readonly anchor: Uint8Array;
  readonly key: Uint8Array;
}

/** Finds long-lived intents in a tablet: those that remain for longer than `oldMs`. */
export class IntentSweeper {
  readonly #oldMs: number;
  #sinceMs = new Map<TransactionId, number>();

  /** `oldMs`: on this node's monotonic clock, from the first scan that found the transaction. */
  constructor(oldMs = 10_000) {
    this.#oldMs = oldMs;
  }

  /** `intents` must be all current intents of the tablet. */
  sweep(intents: Iterable<IntentSeen>, nowMs: number): readonly Suspicion[] {
    const since = new Map<TransactionId, number>();
    const found = new Map<TransactionId, { readonly anchor: Uint8Array; readonly keys: Uint8Array[] }>();
    for (const { transaction, anchor, key } of intents) {
      const firstMs = this.#sinceMs.get(transaction) ?? nowMs;
      since.set(transaction, firstMs);
      if (nowMs - firstMs < this.#oldMs) continue;
      const suspicion = found.get(transaction);
      if (suspicion === undefined) found.set(transaction, { anchor, keys: [key] });
      else suspicion.keys.push(key);
    }
    this.#sinceMs = since;
    return [...found].map(([transaction, { anchor, keys }]) => ({ transaction, anchor, keys }));
  }
}
