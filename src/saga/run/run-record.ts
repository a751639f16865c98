/**
 * The state derived from a run's journal. Live and replayed entries go through the same `apply`.
 * Source  Fowler 2005 (Event Sourcing).
 */
import type { Entry } from "../entry.ts";
import type { Failure } from "../failure.ts";
import { nameOfPath } from "../timeline.ts";
import { type CallOutcome, cancelled } from "./outcome.ts";
import type { Call, Carried, RequestType } from "./run-events.ts";

/** This process's current activity for an operation. It is not in the journal. */
export type RunWork =
  | { readonly type: "none" }
  /** An attempt begins when entries up to `after` are durable. */
  | { readonly type: "ready"; readonly after: number }
  | { readonly type: "running" }
  /** Waiting for the timer with this number. */
  | { readonly type: "waiting"; readonly timer: number };

export interface RunOperation {
  readonly path: string;
  readonly type: Call["type"];
  readonly pivot: boolean;
  /** What the step has requested outside this run, and must withdraw if it is cancelled. */
  readonly request: RequestType | undefined;
  /** A compensation is owed if the run, or its branch, is undone. */
  owes: boolean;
  failures: number;
  /** When a sleep, a wait for a signal, or a retry delay ends. */
  dueMs: number | undefined;
  outcome: CallOutcome | undefined;
  undoFailures: number;
  /** The call made in this process. Undefined until the replay reaches it. */
  call: Call | undefined;
  work: RunWork;
  /** An attempt may have begun, here or in another process. */
  mayHaveBegun: boolean;
  /** The program knows the outcome. */
  isSettled: boolean;
  /** An operator has decided to skip its compensation. */
  skipped: boolean;
}

export class RunRecord {
  readonly operations: Map<string, RunOperation> = new Map();
  /** Operations without an outcome, in start order. */
  readonly open: Set<RunOperation> = new Set();
  /** Steps with a compensation, in the order in which they began. Those at the end may be undone already. */
  readonly owed: RunOperation[] = [];
  /** The winning branch, by path of the choice. */
  readonly #chosen = new Map<string, string>();
  /** Choices whose other branches are compensated. */
  readonly #undoing = new Set<string>();
  /** The results of `#stepsBelow` until the next entry. A waiting checkpoint needs them for every signal and timer. */
  #stepCounts: Map<string, number> | undefined;
  readonly received: Set<string>;
  /** The authenticated sender of each received signal that has one, by path. */
  readonly senders: Map<string, string> = new Map();
  /** The names of approvals, the most recent last, with the path of the first request or "" if it is forgotten. */
  readonly asked: Map<string, string>;
  hasPivoted = false;
  /** saga-checkpoint/keeps-pivot */
  keepsPivot: boolean;
  unwinding: Failure | undefined;
  hasEnded = false;

  constructor({ received = [], asked = [], pivoted = false }: Carried = {}) {
    this.received = new Set(received);
    this.asked = new Map(asked.map((name) => [name, ""]));
    this.keepsPivot = pivoted;
  }

  apply(entry: Entry): void {
    this.#stepCounts = undefined;
    switch (entry.type) {
      case "step":
        if (entry.owes ?? entry.pivot) this.keepsPivot = false;
        this.#begin(entry.path, entry.type, entry);
        return;
      case "sleep":
      case "signal":
        if ("question" in entry) this.#ask(entry.path);
        this.#begin(entry.path, entry.type, { dueMs: entry.untilMs });
        return;
      case "value":
        this.#end(this.#begin(entry.path, entry.type), { type: "done", data: entry.data });
        return;
      case "choice":
        this.#chosen.set(entry.path, entry.branch);
        if (entry.undoes) this.#undoing.add(entry.path);
        this.#end(this.#begin(entry.path, entry.type), { type: "done", data: undefined });
        return;
      case "unwinding":
        this.unwinding = entry.failure;
        return;
      case "parked":
      case "published":
        return;
      case "checkpoint": // what comes after it is the record of another machine
      case "ended":
        this.hasEnded = true;
        return;
      default:
        if (entry.type === "done" && entry.user !== undefined) this.senders.set(entry.path, entry.user);
        this.#change(entry);
    }
  }

  #ask(path: string): void {
    const name = nameOfPath(path);
    const first = this.asked.get(name) ?? path;
    this.asked.delete(name);
    this.asked.set(name, first);
  }

  /** The pivot has succeeded, or has begun and has no outcome yet. */
  get mayHavePivoted(): boolean {
    return this.hasPivoted || [...this.open].some(({ pivot }) => pivot);
  }

  /** The recorded winner of a race, or the branch of `all` that failed first. A replay must choose it again. */
  chosen(path: string): string | undefined {
    return this.#chosen.get(path);
  }

  /** Another branch has won, so nothing new begins in this one. */
  isClosed(path: string): boolean {
    return this.#isLoser(path, () => true);
  }

  /** Whether the work at `path` is compensated, with the whole run or with its branch. */
  isUndone(path: string): boolean {
    return this.unwinding !== undefined || this.#isLoser(path, (choice) => this.#undoing.has(choice));
  }

  /** Like `isUndone`, but only because of the enclosing choice `outer` or a choice between it and `path`. */
  isUndoneWithin(path: string, outer: string): boolean {
    return this.#isLoser(path, (choice) => choice.length >= outer.length && this.#undoing.has(choice));
  }

  /** Whether a signal or timer is in a branch of a race that would cancel an open step by winning. */
  racesWithStep({ call }: RunOperation): boolean {
    if (call?.type !== "signal" && call?.type !== "sleep") return false;
    const { within = [] } = call;
    return within.some(({ race, branch }) => this.#stepsBelow(race) > this.#stepsBelow(`${race}/${branch}`));
  }

  /** The number of open steps below `path` that are not cancelled. */
  #stepsBelow(path: string): number {
    if (this.#stepCounts === undefined) {
      this.#stepCounts = new Map();
      for (const { type, path: step } of this.open) {
        if (type !== "step" || this.isClosed(step)) continue;
        for (let end = step.indexOf("/"); end >= 0; end = step.indexOf("/", end + 1)) {
          const outer = step.slice(0, end);
          this.#stepCounts.set(outer, (this.#stepCounts.get(outer) ?? 0) + 1);
        }
      }
    }
    return this.#stepCounts.get(path) ?? 0;
  }

  #isLoser(path: string, counts: (choice: string) => boolean): boolean {
    if (this.#chosen.size === 0) return false;
    for (let end = path.indexOf("/"); end >= 0; end = path.indexOf("/", end + 1)) {
      const choice = path.slice(0, end);
      const branch = this.#chosen.get(choice);
      if (branch !== undefined && !path.startsWith(`${branch}/`, end + 1) && counts(choice)) return true;
    }
    return false;
  }

  /** Frees an operation that will not be requested again, so that a long run does not slow down. */
  forget(operation: RunOperation): void {
    if (!operation.owes) this.operations.delete(operation.path);
  }

  #change(
    entry: Extract<Entry, { readonly type: "retry" | "done" | "failed" | "cancelled" | "undo-retry" | "undone" }>,
  ): void {
    const operation = this.operations.get(entry.path);
    if (operation === undefined) return; // it was forgotten
    switch (entry.type) {
      case "retry":
        operation.failures = entry.attempt;
        operation.dueMs = entry.dueMs;
        return;
      case "done":
        if (entry.message !== undefined) this.received.add(entry.message);
        if (operation.pivot) this.hasPivoted = true;
        this.#end(operation, { type: "done", data: entry.data });
        return;
      case "failed":
        this.#end(operation, { type: "failed", failure: entry.failure });
        return;
      case "cancelled":
        if (entry.notStarted === true) operation.owes = false;
        this.#end(operation, cancelled(entry.path));
        return;
      case "undo-retry":
        operation.undoFailures = entry.attempt;
        return;
      case "undone":
        operation.owes = false;
        return;
    }
  }

  #begin(
    path: string,
    type: RunOperation["type"],
    given: Partial<Pick<RunOperation, "owes" | "pivot" | "dueMs"> & Record<"child" | "job" | "lock", boolean>> = {},
  ): RunOperation {
    const { owes = false, pivot = false, child = false, job = false, lock = false, dueMs } = given;
    const operation: RunOperation = {
      path,
      type,
      pivot,
      request: child ? (job ? "job" : "child") : lock ? "lock" : undefined,
      owes,
      failures: 0,
      dueMs,
      outcome: undefined,
      undoFailures: 0,
      call: undefined,
      work: { type: "none" },
      mayHaveBegun: false,
      isSettled: false,
      skipped: false,
    };
    this.operations.set(path, operation);
    this.open.add(operation);
    if (owes) this.owed.push(operation);
    return operation;
  }

  #end(operation: RunOperation, outcome: CallOutcome): void {
    operation.outcome = outcome;
    this.open.delete(operation);
  }
}
