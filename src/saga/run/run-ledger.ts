/**
 * The run machine's output: its entries and effects, in a single order.
 * Owns    entry numbers, which entries are durable, and whether the run is stuck.
 * Leaves  every decision to `run-machine.ts`.
 */
import type { Entry } from "../entry.ts";
import { quote } from "./divergence.ts";
import { type CallOutcome, cancelled } from "./outcome.ts";
import type { Carried, RunEffect, RunStatus } from "./run-events.ts";
import { type RunOperation, RunRecord } from "./run-record.ts";

/** After this many failed attempts of one step or compensation, the run needs an operator's attention. */
const STUCK_AFTER = 10;

export class RunLedger {
  readonly record: RunRecord;
  /** The outcomes that earlier executions delivered to the program, by path and in order. */
  readonly outcomes: Map<string, CallOutcome>;
  status: RunStatus = "running";
  /** Entries of the run so far, those before its last checkpoint included. */
  recorded: number;
  durable: number;
  nowMs = 0;
  #timers = 0;
  #effects: RunEffect[] = [];
  /** Paths that have failed `STUCK_AFTER` times. */
  readonly #stuck = new Set<string>();

  /** `status`: the stored status of a run that was taken over from another process. */
  constructor(entries: readonly Entry[], before: number, carried: Carried, status: RunStatus | undefined) {
    this.record = new RunRecord(carried);
    const outcomes = new RecordedOutcomes();
    for (const entry of entries) {
      this.#apply(entry);
      outcomes.note(entry, this.record);
    }
    this.outcomes = outcomes.byPath;
    this.recorded = before + entries.length;
    this.durable = this.recorded;
    this.status = status ?? this.#phase;
    if (this.status === "running" && this.#phase !== "running") this.#restorePhase(); // it was resumed
  }

  takeEffects(): readonly RunEffect[] {
    const effects = this.#effects;
    this.#effects = [];
    return effects;
  }

  emit(effect: RunEffect): void {
    this.#effects.push(effect);
  }

  /** `message` is removed from the inbox together with this entry. */
  write(entry: Entry, message?: string): void {
    this.recorded++;
    this.#apply(entry);
    this.emit({ type: "write", entry, ...(message === undefined ? {} : { message }) });
    if (this.status === "stuck") {
      if (this.#stuck.size === 0) this.#restorePhase();
    } else if ("attempt" in entry && this.#stuck.has(entry.path)) {
      const what = entry.type === "retry" ? "the step" : "the compensation of";
      const next = entry.type === "retry" ? "cancel the run" : "undo the step manually and skip it";
      const reason = `${what} ${quote(entry.path)} failed ${entry.attempt} times: ${entry.reason}`;
      const other = entry.type === "retry" && this.record.mayHavePivoted ? "" : `, or ${next}`; // saga/pivot
      this.setStatus("stuck", undefined, `${reason}; it is still being retried; fix the cause${other}`);
    }
  }

  settle(operation: RunOperation, outcome: CallOutcome): void {
    if (operation.isSettled) return;
    operation.isSettled = true;
    this.emit({ type: "settle", path: operation.path, outcome });
    if (operation.outcome !== undefined) this.record.forget(operation);
  }

  wait(operation: RunOperation, delayMs: number): void {
    const timer = ++this.#timers;
    operation.work = { type: "waiting", timer };
    this.emit({ type: "timer", path: operation.path, timer, delayMs });
  }

  setStatus(status: RunStatus, data?: string, note?: string): void {
    this.status = status;
    this.emit({ type: "status", status, data, note });
  }

  #apply(entry: Entry): void {
    this.record.apply(entry);
    if (!("attempt" in entry)) {
      if (this.#stuck.size > 0 && "path" in entry) this.#stuck.delete(entry.path); // it has ended
    } else if (entry.attempt >= STUCK_AFTER) this.#stuck.add(entry.path);
  }

  get #phase(): RunStatus {
    return this.record.unwinding === undefined ? "running" : "compensating";
  }

  #restorePhase(): void {
    this.setStatus(this.#phase, undefined, this.record.unwinding?.message);
  }
}

/**
 * The outcomes that earlier executions of a run delivered to its function, in their order (saga-outcome/journal-order).
 *
 * Most outcomes have an entry of their own. A cancellation is delivered at the entry that causes it, a choice or the
 * decision to compensate, because the operation's own entry is written only when its attempt has ended.
 */
class RecordedOutcomes {
  readonly byPath: Map<string, CallOutcome> = new Map();
  /** Choices whose losers are still being compensated. */
  readonly #choices = new Set<string>();

  /** `record` includes the entry. */
  note(entry: Entry, record: RunRecord): void {
    if (entry.type === "done" || entry.type === "failed" || entry.type === "cancelled") {
      this.#choices.delete(entry.path);
      this.#add(entry.path, record.operations.get(entry.path)?.outcome);
    } else if (entry.type === "choice") {
      this.#choices.add(entry.path);
      for (const { path } of record.open) if (record.isClosed(path)) this.#add(path, cancelled(path));
    } else if (entry.type === "unwinding") {
      for (const { path } of record.open) this.#add(path, cancelled(path));
      for (const path of this.#choices) this.#add(path, cancelled(path));
    }
  }

  #add(path: string, outcome: CallOutcome | undefined): void {
    if (outcome !== undefined && !this.byPath.has(path)) this.byPath.set(path, outcome);
  }
}
