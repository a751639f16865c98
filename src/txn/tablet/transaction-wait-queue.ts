/**
 * Requests that wait for other transactions' writes in the tablet, indexed by these transactions.
 * Source  a wait-for graph (Holt 1972), stored from the blocker's side: which requests to evaluate when it ends.
 */
import type { TransactionId } from "../tablet-protocol.ts";

export class TransactionWaitQueue<Request> {
  readonly #requests = new Map<number, { readonly request: Request; readonly blockers: ReadonlySet<TransactionId> }>();
  readonly #byBlocker = new Map<TransactionId, Set<number>>();

  get size(): number {
    return this.#requests.size;
  }

  has(id: number): boolean {
    return this.#requests.has(id);
  }

  hasBlocker(transaction: TransactionId): boolean {
    return this.#byBlocker.has(transaction);
  }

  add(id: number, request: Request, blockers: ReadonlySet<TransactionId>): void {
    this.#requests.set(id, { request, blockers });
    for (const blocker of blockers) {
      const ids = this.#byBlocker.get(blocker);
      if (ids === undefined) this.#byBlocker.set(blocker, new Set([id]));
      else ids.add(id);
    }
  }

  take(id: number): Request | undefined {
    const waiting = this.#requests.get(id);
    if (waiting === undefined) return undefined;
    this.#requests.delete(id);
    for (const blocker of waiting.blockers) {
      const ids = this.#byBlocker.get(blocker);
      ids?.delete(id);
      if (ids?.size === 0) this.#byBlocker.delete(blocker);
    }
    return waiting.request;
  }

  /** Removes the requests that wait for `blocker`, and returns them in arrival order. */
  takeBlockedBy(blocker: TransactionId): readonly (readonly [id: number, request: Request])[] {
    const ids = this.#byBlocker.get(blocker);
    return ids === undefined ? [] : this.#takeAll([...ids]);
  }

  takeAll(): readonly (readonly [id: number, request: Request])[] {
    return this.#takeAll([...this.#requests.keys()]);
  }

  #takeAll(ids: readonly number[]): readonly (readonly [id: number, request: Request])[] {
    const taken: (readonly [number, Request])[] = [];
    for (const id of ids.toSorted((a, b) => a - b)) {
      const request = this.take(id);
      if (request !== undefined) taken.push([id, request]);
    }
    return taken;
  }
}
