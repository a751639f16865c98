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

/** Whether an approval may receive this signal (saga-approval/named-request). */
type Answers = (message: Message, approval: RunOperation) => boolean;
type Filter = (operation: RunOperation) => boolean;

const everyOperation: Filter = () => true;
const isApproval: Filter = ({ call }) => call?.type === "signal" && call.question !== undefined;

export class SignalQueue {
  readonly #messages: Message[] = [];
  /** By signal name, in start order. Operations that have an outcome are removed when they reach the front. */
  readonly #listeners = new Map<string, RunOperation[]>();
  #hasRequestedTick = false;
  #mayReceive = everyOperation;
  readonly #answers: Answers;
  /** The names with a new signal or listener since `takeMisdirected`. */
  readonly #changed = new Set<string>();

  constructor(answers: Answers) {
    this.#answers = answers;
  }

  get isClosed(): boolean {
    return this.#mayReceive !== everyOperation;
  }

  /** A message can be delivered several times, until its entry is durable. */
  add(message: Message): void {
    if (!this.#messages.some(({ id }) => id === message.id)) this.#messages.push(message);
    this.#changed.add(message.name);
  }

  /** Whether a signal for this operation is pending. */
  has(operation: RunOperation, name: string): boolean {
    return this.#messages.some((message) => message.name === name && this.#accepts(operation, message));
  }

  /** Removes the signals for which only approvals wait that they do not answer. Returns each with the oldest one. */
  takeMisdirected(): readonly (readonly [Message, RunOperation])[] {
    const taken: (readonly [Message, RunOperation])[] = [];
    for (const name of this.#changed) {
      const [oldest] = this.#listenersOf(name);
      if (oldest === undefined || !isApproval(oldest)) continue;
      for (const message of this.#messages.splice(0)) {
        if (message.name === name && this.#listenerOf(message, everyOperation) === undefined)
          taken.push([message, oldest]);
        else this.#messages.push(message);
      }
    }
    this.#changed.clear();
    return taken;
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
    this.#changed.add(name);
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
    const operation = message && this.#listenerOf(message, this.#mayReceive);
    return message && operation && [operation, message];
  }

  #next(counts: Filter): number {
    if (this.#listeners.size === 0) return -1;
    // Thousands of signals may be held back, so the listeners of each name are searched only once.
    const searched = new Set<string>();
    return this.#messages.findIndex((message) => {
      const { name } = message;
      if (searched.has(name)) return false;
      if (this.#listenerOf(message, counts) !== undefined) return true;
      if (!this.#listenersOf(name).some((one) => isApproval(one) && counts(one))) searched.add(name);
      return false;
    });
  }

  #listenerOf(message: Message, counts: Filter): RunOperation | undefined {
    return this.#listenersOf(message.name).find(
      (operation) => operation.outcome === undefined && counts(operation) && this.#accepts(operation, message),
    );
  }

  #accepts(operation: RunOperation, message: Message): boolean {
    return !isApproval(operation) || this.#answers(message, operation);
  }

  #listenersOf(name: string): RunOperation[] {
    const listeners = this.#listeners.get(name) ?? [];
    while (listeners[0]?.outcome !== undefined) listeners.shift();
    if (listeners.length === 0) this.#listeners.delete(name);
    return listeners;
  }
}
