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

export class SignalQueue {
  readonly #messages: Message[] = [];
  /** By signal name, in start order. Operations that have an outcome are removed when they reach the front. */
  readonly #listeners = new Map<string, RunOperation[]>();
  #hasRequestedTick = false;
  #isClosed = false;

  get isClosed(): boolean {
    return this.#isClosed;
  }

  /** A message can be delivered several times, until its entry is durable. */
  add(message: Message): void {
    if (!this.#messages.some(({ id }) => id === message.id)) this.#messages.push(message);
  }

  has(name: string): boolean {
    return this.#messages.some((message) => message.name === name);
  }

  /** Whether an operation waits for a pending signal that was sent before this wall time. */
  hasEarlier(wallMs: number): boolean {
    return (this.#messages[this.#next()]?.sentMs ?? wallMs) < wallMs;
  }

  listen(operation: RunOperation, name: string): void {
    const listeners = this.#listenersOf(name);
    listeners.push(operation);
    this.#listeners.set(name, listeners);
  }

  /** No further signal is received. They remain for `takeAll`. */
  close(): void {
    this.#isClosed = true;
  }

  takeAll(): readonly Message[] {
    return this.#messages.splice(0);
  }

  /** True once for each `take`, if a signal can be received. */
  requestTick(): boolean {
    if (this.#hasRequestedTick || this.#isClosed) return false;
    this.#hasRequestedTick = this.#next() >= 0;
    return this.#hasRequestedTick;
  }

  take(): readonly [RunOperation, Message] | undefined {
    this.#hasRequestedTick = false;
    if (this.#isClosed) return undefined;
    const at = this.#next();
    const [message] = at < 0 ? [] : this.#messages.splice(at, 1);
    const operation = message && this.#listenersOf(message.name)[0];
    return message && operation && [operation, message];
  }

  #next(): number {
    return this.#listeners.size === 0 ? -1 : this.#messages.findIndex(({ name }) => this.#listenersOf(name).length > 0);
  }

  #listenersOf(name: string): RunOperation[] {
    const listeners = this.#listeners.get(name) ?? [];
    while (listeners[0]?.outcome !== undefined) listeners.shift();
    if (listeners.length === 0) this.#listeners.delete(name);
    return listeners;
  }
}
