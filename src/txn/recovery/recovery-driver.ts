/**
 * Drives the `RecoveryQueue` of a node, which all tablets of the node share.
 * Owns    its requests to tablets and their responses; its timer, which runs only while a recovery does; callers that
 *         wait for a transaction's end.
 * Leaves  which transactions to suspect to `stuck-transactions.ts`, and their outcome to `recovery.ts`.
 * Source  Gray & Lamport 2006, section 4 (any process may begin a recovery, and several may run concurrently).
 */
import { Deferred } from "../../base/deferred.ts";
import { AlthingError } from "../../base/errors.ts";
import type { Timestamp } from "../../base/timestamp.ts";
import type { Clock, Timer } from "../../ports/clock.ts";
import type { Observer } from "../../ports/observer.ts";
import { PreparedFinisher } from "../runs/finish-prepared.ts";
import type { Routing, TabletLink } from "../tablet-link.ts";
import type { Decision, TransactionId } from "../tablet-protocol.ts";
import type { PreparedTransaction } from "../transaction-service.ts";
import type { Suspicion } from "./recovery.ts";
import {
  defaultRecoveryQueueOptions,
  RecoveryQueue,
  type RecoveryQueueEffect,
  type RecoveryQueueOptions,
} from "./recovery-queue.ts";

export interface RecoveryDriverOptions {
  readonly link: TabletLink;
  readonly clock: Clock;
  readonly observer: Observer;
  readonly timestamps: { next(): Promise<Timestamp> };
  readonly recovering?: RecoveryQueueOptions;
}

const TICK_MS = 50;
/** Timeout of a request's first attempt. The request is retried until it gets a response. */
const TIMEOUT_MS = 1_000;

export class RecoveryDriver {
  readonly #link: TabletLink;
  readonly #clock: Clock;
  readonly #observer: Observer;
  readonly #queue: RecoveryQueue;
  readonly #waiters = new Map<TransactionId, Deferred<Decision | undefined>>();
  readonly #finisher: PreparedFinisher;
  /** Prepared transactions whose commit this node is finishing. */
  readonly #committing = new Set<TransactionId>();
  #timer: Timer | undefined;
  #isClosed = false;

  constructor({ link, clock, observer, timestamps, recovering = defaultRecoveryQueueOptions }: RecoveryDriverOptions) {
    this.#link = link;
    this.#finisher = new PreparedFinisher({ link, clock, nextTimestamp: () => timestamps.next() });
    this.#clock = clock;
    this.#observer = observer;
    // Reads the map each time, because the link may replace it.
    const routing: Routing = { at: (key) => link.routing.at(key), below: (end) => link.routing.below(end) };
    this.#queue = new RecoveryQueue(routing, recovering);
  }

  running(): ReturnType<RecoveryQueue["running"]> {
    return this.#queue.running();
  }

  /** Ends the transaction once its gateway has been unresponsive long enough. */
  suspect(suspicion: Suspicion): void {
    if (this.#isClosed) return;
    this.#runEffects(this.#queue.step({ type: "suspect", suspicion, nowMs: this.#clock.monotonicMs() }));
  }

  /**
   * Like `suspect`, but waits for the decision (undefined: forgotten) while the gateway lives. Fails with CLOSED,
   * and with CONFLICT for a prepared transaction.
   */
  settle(suspicion: Suspicion): Promise<Decision | undefined> {
    if (this.#isClosed) return Promise.reject(closed());
    const decided = this.#waiters.get(suspicion.transaction) ?? new Deferred();
    this.#waiters.set(suspicion.transaction, decided);
    this.suspect(suspicion);
    return decided.promise;
  }

  close(): void {
    this.#isClosed = true;
    this.#timer?.cancel();
    this.#finisher.close();
    for (const decided of this.#waiters.values()) decided.reject(closed());
    this.#waiters.clear();
  }

  #runEffects(effects: readonly RecoveryQueueEffect[]): void {
    for (const effect of effects) {
      if (effect.type === "recovered") this.#recovered(effect.transaction, effect.decision);
      else if (effect.type === "prepared") void this.#foundPrepared(effect.prepared, effect.isCommitting);
      else {
        const { id, key, request, timeoutFactor = 1 } = effect;
        this.#link.send(key, request, TIMEOUT_MS * timeoutFactor, (response) => {
          if (this.#isClosed) return;
          this.#runEffects(this.#queue.step({ type: "response", id, response, nowMs: this.#clock.monotonicMs() }));
        });
      }
    }
    this.#arm();
  }

  #recovered(transaction: TransactionId, decision: Decision | undefined): void {
    this.#observer.observe({ type: "transaction-recovered", transaction, decision: decision?.type ?? "forgotten" });
    this.#waiters.get(transaction)?.resolve(decision);
    this.#waiters.delete(transaction);
  }

  /** prepared/commit-completes. After a failure, the sealed run is reported again. */
  async #foundPrepared(prepared: PreparedTransaction, isCommitting: boolean): Promise<void> {
    const { transaction } = prepared;
    const message = `Cannot settle transaction ${transaction}: it waits for COMMIT PREPARED or ROLLBACK PREPARED`;
    this.#waiters.get(transaction)?.reject(new AlthingError("CONFLICT", message));
    this.#waiters.delete(transaction);
    if (!isCommitting || this.#committing.has(transaction)) return;
    this.#committing.add(transaction);
    const decision = await this.#finisher.finish(prepared, "commit");
    this.#committing.delete(transaction);
    if (decision !== undefined) this.#recovered(transaction, decision);
  }

  #arm(): void {
    if (this.#timer !== undefined || this.#isClosed || this.#queue.running().length === 0) return;
    this.#timer = this.#clock.timer(TICK_MS, () => {
      this.#timer = undefined;
      this.#runEffects(this.#queue.step({ type: "tick", nowMs: this.#clock.monotonicMs() }));
    });
  }
}

function closed(): AlthingError {
  return new AlthingError("CLOSED", "Cannot settle the transaction: this node is shutting down; use another node");
}
