/**
 * Pending signals, and the operations that wait for one.
 *
 * saga-signal/one-per-turn. One signal is received per tick: the oldest one that the program waits for. Between two
 *     ticks the program starts all branches of a race, or cancels its losers.
 *
 *     pending          remove, add
 *     program          race of "add" and "remove", in a loop
 *     without ticks    both branches get their signal together, "add" wins, and "remove" is lost with the loser
 */
import type { Message } from "./run-events.ts";
import type { RunOperation } from "./run-record.ts";

type Filter = (operation: RunOperation) => boolean;

const everyOperation: Filter = () => true;

export class SignalQueue {
  readonly #messages: Message[] = [];
  /** By signal name, in start order. Operations that have an outcome are removed when they reach the front. */
  readonly #listeners = new Map<string, RunOperation[]>();
  #hasRequestedTick = false;
  #mayReceive = everyOperation;

  get isClosed(): boolean {
    return this.#mayReceive !== everyOperation;
  }

  /** A message can be delivered several times, until its entry is durable. */
  add(message: Message): void {
    if (!this.#messages.some(({ id }) => id === message.id)) this.#messages.push(message);
  }

  has(name: string): boolean {
    return this.#messages.some((message) => message.name === name);
  }

  /**
   * Whether an operation waits for a pending signal that was sent before `timer` was due. A timer that is exempt from
   * `close` ignores the signals that are held back.
   */
  hasEarlier(timer: RunOperation): boolean {
    const { dueMs = 0 } = timer;
    const at = this.#next(this.#mayReceive(timer) ? this.#mayReceive : everyOperation);
    return (this.#messages[at]?.sentMs ?? dueMs) < dueMs;
  }

  listen(operation: RunOperation, name: string): void {
    const listeners = this.#listenersOf(name);
    listeners.push(operation);
    this.#listeners.set(name, listeners);
  }

  /** Only exempt operations receive further signals. The other signals remain for `takeAll`. */
  close(isExempt: Filter): void {
    this.#mayReceive = isExempt;
  }

  takeAll(): readonly Message[] {
    return this.#messages.splice(0);
  }

  /** True once for each `take`, if a signal can be received. */
  requestTick(): boolean {
    if (this.#hasRequestedTick) return false;
    this.#hasRequestedTick = this.#next(this.#mayReceive) >= 0;
    return this.#hasRequestedTick;
  }

  take(): readonly [RunOperation, Message] | undefined {
    this.#hasRequestedTick = false;
    const at = this.#next(this.#mayReceive);
    const [message] = at < 0 ? [] : this.#messages.splice(at, 1);
    const operation = message && this.#listenerOf(message.name, this.#mayReceive);
    return message && operation && [operation, message];
  }

  #next(counts: Filter): number {
    if (this.#listeners.size === 0) return -1;
    // Thousands of signals may be held back, so the listeners of each name are searched only once.
    const searched = new Set<string>();
    return this.#messages.findIndex(({ name }) => {
      if (searched.has(name)) return false;
      searched.add(name);
      return this.#listenerOf(name, counts) !== undefined;
    });
  }

  #listenerOf(name: string, counts: Filter): RunOperation | undefined {
    return this.#listenersOf(name).find((operation) => operation.outcome === undefined && counts(operation));
  }

  #listenersOf(name: string): RunOperation[] {
    const listeners = this.#listeners.get(name) ?? [];
    while (listeners[0]?.outcome !== undefined) listeners.shift();
    if (listeners.length === 0) this.#listeners.delete(name);
    return listeners;
  }
}
