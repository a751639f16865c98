/**
 * Limits the open transactions of a pool. Further ones wait in the order of their calls.
 *
 * transaction-slots/nested-proceed. A transaction that another one's function has started does not need a free slot: it
 *     may share the slot of that transaction, one at a time. Otherwise all slots could wait for nested transactions.
 *
 * With two slots, A and B are open, and their functions start A1, A2 and B1.
 *     [A A1] [B B1]   A2 waits
 *     [A A2] [B B1]   A1 has ended
 *     [A2]   [B B1]   A has ended without awaiting A2, which keeps the slot
 */

/** Its sessions, each started by the function of an earlier one. */
type Slot = number[];

interface Waiter {
  readonly session: number;
  readonly enclosing: readonly number[];
  readonly resolve: () => void;
}

export class TransactionSlots {
  readonly #max: number;
  readonly #bySession = new Map<number, Slot>();
  readonly #waiting: Waiter[] = [];
  #used = 0;

  constructor(max: number) {
    this.#max = max;
  }

  /** The number of transactions that share the slot of another one. */
  get sharing(): number {
    return this.#bySession.size - this.#used;
  }

  /** Returns a promise if the transaction has to wait. */
  enter(session: number, enclosing: readonly number[]): Promise<void> | undefined {
    const shared = enclosing.map((outer) => this.#bySession.get(outer)).find((slot) => mayShare(slot, enclosing));
    const slot = shared ?? (this.#used < this.#max ? [] : undefined);
    if (slot === undefined) return new Promise((resolve) => this.#waiting.push({ session, enclosing, resolve }));
    this.#take(slot, session);
    return undefined;
  }

  /** Does nothing for a session without a slot. */
  leave(session: number): void {
    const slot = this.#bySession.get(session);
    if (slot === undefined) return;
    this.#bySession.delete(session);
    slot.splice(slot.indexOf(session), 1);
    if (slot.length === 0) this.#used--;
    const at = slot.length === 0 ? 0 : this.#waiting.findIndex(({ enclosing }) => mayShare(slot, enclosing));
    const [next] = at < 0 ? [] : this.#waiting.splice(at, 1);
    if (next === undefined) return;
    this.#take(slot, next.session);
    next.resolve();
  }

  /** Ends all waits, without a slot. */
  wakeAll(): void {
    for (const { resolve } of this.#waiting.splice(0)) resolve();
  }

  #take(slot: Slot, session: number): void {
    if (slot.push(session) === 1) this.#used++;
    this.#bySession.set(session, slot);
  }
}

/** transaction-slots/nested-proceed */
function mayShare(slot: Slot | undefined, enclosing: readonly number[]): boolean {
  return slot?.every((session) => enclosing.includes(session)) === true;
}
