/**
 * Applies committed entries to the state machine.
 * Owns    the order and pace of applying (duty 5 of `consensus/contract/core.ts`): at most 20 ms at a time, so that a
 *         long queue does not delay ticks and messages. Also whether the machine's state is complete, which it is not
 *         during snapshot installation.
 *
 * Example: entry 7 deletes 100,000 keys. Applied in one step, it would block the node for 250 ms, and the others might
 * elect another leader. So each event-loop iteration applies one slice of it. Entry 8 waits, and so does a checkpoint,
 * which could save only half of entry 7. The checkpoint runs before entry 8: under a steady load of large entries, some
 * entry is always partially applied.
 */
import { AssertionError } from "../base/assert.ts";
import { BytesError } from "../base/bytes.ts";
import { hasCode } from "../base/errors.ts";
import type { LogIndex } from "../base/ids.ts";
import { SliceMeter, type Steps } from "../base/slices.ts";
import { type LogRecord, RecordKind } from "../consensus/contract/record.ts";
import { type Clock, named } from "../ports/clock.ts";
import { decodeParts } from "./batch.ts";
import type { QueuedCommand } from "./handle.ts";
import { MachineError } from "./state-machine.ts";

const APPLY_BUDGET_MS = 20;

export interface ApplierPort {
  readonly clock: Clock;
  readonly replica: {
    readonly applied: LogIndex;
    readonly isMidEntry: boolean;
    applyInSlices(entry: LogRecord, meter: SliceMeter): Steps<void>;
  };
  applied(entry: LogRecord): void;
  /** Some entries were applied. More may be queued for the next event-loop iteration. */
  advanced(): void;
  /** The machine has failed in the middle of an entry. Applying is paused, so no checkpoint saves that state. */
  failed(error: unknown): void;
  /** True once applying has stopped. */
  isClosed(): boolean;
}

export class Applier {
  readonly #port: ApplierPort;
  /** Committed and not yet applied. */
  #waiting: LogRecord[] = [];
  /** The remaining slices of the first queued entry, if it is applied in slices. */
  #steps: Steps<void> | undefined;
  readonly #meter: SliceMeter;
  /** The next slice runs in a later event-loop iteration. */
  #isYielding = false;
  #isComplete = true;
  /** Callbacks that wait for the partially applied entry to finish. */
  readonly #awaitingEnd: (() => void)[] = [];

  constructor(port: ApplierPort) {
    this.#port = port;
    this.#meter = new SliceMeter(port.clock.sliceUnits);
  }

  get applied(): LogIndex {
    return this.#port.replica.applied;
  }

  /** False during snapshot installation, when the machine has neither the old state nor the new one. */
  get isComplete(): boolean {
    return this.#isComplete;
  }

  /** True between two slices of an entry, when no checkpoint or snapshot may start. */
  get isMidEntry(): boolean {
    return this.#port.replica.isMidEntry;
  }

  /** Resolves after the entry's last slice, before the next entry starts; earlier on `pause` or close. */
  entryEnded(): Promise<void> {
    if (!this.isMidEntry || !this.#isComplete || this.#port.isClosed()) return Promise.resolve();
    return new Promise((resolve) => this.#awaitingEnd.push(resolve));
  }

  #endWaits(): void {
    for (const resolve of this.#awaitingEnd.splice(0)) resolve();
  }

  /** True while committed entries wait to be applied. */
  get isBehind(): boolean {
    return this.#waiting.length > 0;
  }

  get lastQueued(): LogIndex | undefined {
    return this.#waiting.at(-1)?.index;
  }

  /** See `GroupHandle.queuedCommands`. */
  *queuedCommands(after: number): Generator<QueuedCommand> {
    const from = this.#waiting.findLastIndex(({ index }) => index <= after) + 1;
    for (const { kind, index, body } of this.#waiting.slice(from)) {
      if (kind !== RecordKind.command) continue;
      for (const part of decodeParts(body)) {
        if (part.type === "commands") for (const bytes of part.commands) yield { index, bytes };
      }
    }
  }

  add(entries: readonly LogRecord[]): void {
    for (const entry of entries) this.#waiting.push(entry);
    this.applySome();
  }

  applySome(): void {
    if (!this.#isComplete || this.#waiting.length === 0 || this.#isYielding) return;
    named(this.#port.clock, "apply", () => this.#applyWaiting());
    if (this.isMidEntry) this.#yield();
    else if (this.#awaitingEnd.length > 0) {
      this.#yield();
      this.#endWaits();
    }
    if (this.#isComplete) this.#port.advanced(); // no read may see an entry that has failed halfway
  }

  #applyWaiting(): void {
    const { clock } = this.#port;
    const untilMs = clock.monotonicMs() + APPLY_BUDGET_MS;
    let done = 0;
    this.#meter.refill();
    for (const entry of this.#waiting) {
      if (done > 0 && clock.monotonicMs() >= untilMs) break;
      if (!this.#apply(entry)) break;
      this.#port.applied(entry);
      done++;
      if (this.#awaitingEnd.length > 0) break;
    }
    this.#waiting = done === this.#waiting.length ? [] : this.#waiting.slice(done);
  }

  #yield(): void {
    this.#isYielding = true;
    this.#port.clock.laterIteration(() => {
      this.#isYielding = false;
      if (this.#port.isClosed()) this.#endWaits();
      else this.applySome();
    });
  }

  /** Applies nothing until `resume`, because the state is being replaced. */
  pause(): void {
    this.#isComplete = false;
    this.#endWaits();
  }

  /** Resumes applying. The machine's state is complete again, and may be newer than before. */
  resume(): void {
    this.#isComplete = true;
  }

  /** Discards entries up to `index`, which a snapshot has covered. */
  forget(index: LogIndex): void {
    const first = this.#waiting[0];
    if (first !== undefined && first.index <= index) {
      this.#steps?.return(); // it may be partially applied; the new state includes all of it
      this.#steps = undefined;
    }
    this.#waiting = this.#waiting.filter((entry) => entry.index > index);
  }

  /**
   * Returns true if the entry is applied, false if it continues in the next event-loop iteration.
   *
   * `replica.applyInSlices` throws `BytesError` for an entry that it cannot decode. If propagated, it would look like a
   * bad frame from a peer and only close the connection. But an undecodable committed entry is a bug, so the node must
   * stop.
   */
  #apply(entry: LogRecord): boolean {
    try {
      const steps = this.#steps ?? this.#port.replica.applyInSlices(entry, this.#meter);
      const hasEnded = steps.next().done === true;
      this.#steps = hasEnded ? undefined : steps;
      return hasEnded;
    } catch (error) {
      if (hasCode(error, "DATA_CORRUPT") || error instanceof MachineError) {
        this.#steps = undefined;
        this.pause();
        this.#port.failed(error);
        return false;
      }
      if (!(error instanceof BytesError)) throw error;
      throw new AssertionError("a committed entry can be read", { index: entry.index, why: error.message });
    }
  }
}
