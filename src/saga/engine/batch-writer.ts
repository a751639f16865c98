/**
 * Batches the journal entries of all runs in this process into shared transactions. The next batch accumulates while a
 * write is in flight, so a slower database gets larger batches.
 * Owns    the order of writes, and retrying them until the journal responds.
 * Source  group commit: Gawlick & Kinkade 1985 (IMS/VS Fast Path).
 *
 * saga-batch/in-order. The entries of a run are written in order, and none is durable without the earlier ones.
 * saga-batch/event-atomic. All changes caused by one event are written in one transaction.
 * saga-batch/same-row. Entries that are lent to a SQL step (saga-sql/entries-with-step) are recalled before any later
 *     change of their run is written. They then form a row of their own, because the step may still commit that row.
 */
import { hasCode } from "../../base/errors.ts";
import { sleep, type Timer } from "../../ports/clock.ts";
import { joinEntries } from "../entry.ts";
import type { JournalChange, RunHeader } from "../journal.ts";
import { hasEnded, isSuspended } from "../journals/journal-rules.ts";
import type { LentEntries } from "../run/cluster-sql-step.ts";
import type { LiveRun, RunChange } from "../run/live-run.ts";
import type { StoredUpdate } from "../updates.ts";
import { type EnginePorts, FAILURE_PAUSE_MS, type SagaEvent, sizesOf } from "./engine-options.ts";

/** Size limits of one row and of one write, in characters. A single change may be larger. */
const ROW_CHARS = 100_000;
const WRITE_CHARS = 1_000_000;
/** Entries are recalled from a step that takes longer, so that the journal shows it. */
const LOAN_MS = 1_000;

export interface RunBeginning {
  readonly header: RunHeader;
  readonly isNewId: boolean;
}

interface Pending {
  readonly change: RunChange;
  readonly run: LiveRun;
  readonly beginning: RunBeginning | undefined;
  /** The number of its first entry. */
  readonly from: number;
  /** saga-batch/same-row */
  readonly wasLent?: true;
}

interface Loan {
  readonly row: Pending;
  readonly timer: Timer;
}

export interface BatchWriterHost {
  /** Resolves when other workers would detect this worker's crash. Undefined if they already would. */
  awake(): Promise<void> | undefined;
  /** Called before each attempt to write these changes. Returns undefined if there is nothing to wait for. */
  announce(changes: readonly JournalChange[]): Promise<void> | undefined;
  /** The expiry of a run that ends now, if this process knows the retention. */
  expiresMs(): number | undefined;
  /** The entries of the run up to this number are durable. */
  written(run: LiveRun, entries: number): void;
  /** Another run has this id. */
  rejected(run: LiveRun): void;
  /** The worker was fenced: none of its writes are accepted any more. */
  fenced(): void;
  emit(event: SagaEvent): void;
}

export class BatchWriter {
  readonly #ports: EnginePorts;
  readonly #worker: string;
  readonly #host: BatchWriterHost;
  #pending: Pending[] = [];
  #inFlight: readonly Pending[] = [];
  /** By run id: the number of its changes in `#pending` and `#inFlight`. */
  readonly #unwritten = new Map<string, number>();
  /** By run id. */
  readonly #loans = new Map<string, Loan>();
  #isWriting = false;
  #isClosed = false;

  constructor(ports: EnginePorts, worker: string, host: BatchWriterHost) {
    this.#ports = ports;
    this.#worker = worker;
    this.#host = host;
  }

  /** `beginning`: the run begins with this change. */
  append(run: LiveRun, given: RunChange, beginning?: RunBeginning): void {
    if (this.#isClosed) return;
    // A status replaces the whole state
    const { attributes } = run;
    const change = given.status && attributes ? { ...given, status: { ...given.status, attributes } } : given;
    this.#recall(run.run); // saga-batch/same-row
    this.#enqueue({ change, run, beginning, from: run.recorded - change.entries.length });
  }

  #enqueue(pending: Pending): void {
    this.#pending.push(pending);
    this.#count(pending.run.run, 1);
    if (this.#isWriting) return;
    this.#isWriting = true;
    this.#ports.clock.afterIteration(() => void this.#writeAll());
  }

  #count(id: string, change: number): void {
    const count = (this.#unwritten.get(id) ?? 0) + change;
    if (count > 0) this.#unwritten.set(id, count);
    else this.#unwritten.delete(id);
  }

  /** As `RunHost.lend`. */
  lend(run: LiveRun): LentEntries | undefined {
    const id = run.run;
    const count = this.#unwritten.get(id) ?? 0;
    const places: number[] = [];
    let entries: readonly string[] = [];
    for (let at = this.#pending.length - 1; at >= 0 && places.length < count; at--) {
      const pending = this.#pending[at];
      if (pending?.run !== run) continue;
      if (pending.change.isLendable !== true) return undefined;
      places.push(at);
      entries = [...pending.change.entries, ...entries];
    }
    const text = joinEntries(entries);
    // saga-batch/in-order: the missing ones are in flight, or precede a checkpoint
    if (count === 0 || places.length < count || text.length > ROW_CHARS) return undefined;
    for (const at of places) this.#pending.splice(at, 1);
    this.#unwritten.delete(id);
    const from = run.recorded - entries.length;
    const row: Pending = { change: { entries, received: [] }, run, beginning: undefined, from, wasLent: true };
    const loan = { row, timer: this.#ports.clock.timer(LOAN_MS, () => this.#recall(id)) };
    this.#loans.set(id, loan);
    const committed = (): void => {
      if (this.#loans.get(id) !== loan) return;
      this.#endLoan(id);
      this.#host.written(run, from + entries.length);
    };
    return { from, entries: text, committed };
  }

  recallAll(): void {
    for (const id of this.#loans.keys()) this.#recall(id);
  }

  #recall(id: string): void {
    const row = this.#endLoan(id);
    if (row !== undefined) this.#enqueue(row);
  }

  #endLoan(id: string): Pending | undefined {
    const loan = this.#loans.get(id);
    this.#loans.delete(id);
    loan?.timer.cancel();
    return loan?.row;
  }

  get isIdle(): boolean {
    return !this.#isWriting;
  }

  /** Ids of the messages that the run has received, and that may still be in its inbox. */
  unremoved(id: string): readonly string[] {
    const own = [this.#inFlight, this.#pending].flatMap((all) => all.filter(({ run }) => run.run === id));
    return own.flatMap(({ change }) => change.received);
  }

  /** Stops writing. A write in flight may still take effect. */
  close(): void {
    this.#isClosed = true;
    this.#pending = [];
    for (const id of this.#loans.keys()) this.#endLoan(id);
  }

  async #writeAll(): Promise<void> {
    while (this.#pending.length > 0 && !this.#isClosed) {
      const awake = this.#host.awake();
      if (awake !== undefined) await awake; // saga-worker/idle-heartbeat
      if (this.#isClosed) return;
      const batch = this.#nextBatch();
      this.#inFlight = batch;
      const nowMs = Math.floor(this.#ports.clock.wallMs());
      const rejected = await this.#write(changesOf(batch, nowMs, this.#host.expiresMs()));
      this.#inFlight = [];
      if (this.#isClosed) return;
      const last = new Map<LiveRun, number>();
      for (const { run, from, change } of batch) {
        last.set(run, from + change.entries.length);
        this.#count(run.run, -1);
      }
      for (const [run, entries] of last) {
        if (rejected.has(run.run)) this.#host.rejected(run);
        else this.#host.written(run, entries);
      }
      for (const { change } of batch) change.written?.();
      if (rejected.size > 0) this.#pending = this.#pending.filter(({ run }) => !rejected.has(run.run));
      for (const id of rejected) this.#unwritten.delete(id);
      // Runs whose write was just acknowledged continue in this event-loop iteration, and their next entries belong in
      // the next write. Otherwise the runs would split into two groups that alternate and wait for each other.
      await new Promise<void>((resolve) => this.#ports.clock.afterIteration(resolve));
    }
    this.#isWriting = false;
  }

  #nextBatch(): readonly Pending[] {
    const { written } = sizesOf(this.#ports);
    let chars = 0;
    let count = 0;
    for (const { change, beginning } of this.#pending) {
      for (const entry of change.entries) chars += entry.length;
      chars += (beginning?.header.input?.length ?? 0) + (change.status?.data?.length ?? 0);
      chars += change.update?.data?.length ?? 0;
      if (count > 0 && (chars > WRITE_CHARS || count >= written)) break;
      count++;
    }
    return this.#pending.splice(0, count);
  }

  /** Retries the write until its outcome is known. Writes are idempotent (saga-journal/atomic-write). */
  async #write(changes: readonly JournalChange[]): Promise<ReadonlySet<string>> {
    for (let isRetry = false; ; isRetry = true) {
      try {
        const announced = this.#host.announce(changes);
        if (announced !== undefined) await announced; // saga-suspend/cancel-resumes
        if (this.#isClosed) return new Set();
        return new Set(await this.#ports.journal.write(this.#worker, changes, isRetry));
      } catch (error) {
        if (this.#isClosed) return new Set();
        if (hasCode(error, "SESSION_EXPIRED")) {
          this.#host.fenced();
          return new Set();
        }
        this.#host.emit({ type: "journal-failed", operation: "write", error });
        if (hasCode(error, "NOT_FOUND")) {
          this.#host.fenced(); // the journal's branch is gone, and the worker's session with it
          return new Set();
        }
        await sleep(this.#ports.clock, FAILURE_PAUSE_MS);
      }
    }
  }
}

/** The changes that form one row. */
interface Group {
  readonly id: string;
  readonly from: number;
  readonly entries: string[];
  readonly received: string[];
  chars: number;
  beginning: RunBeginning | undefined;
  status: RunChange["status"];
  /** The change that releases the run, if it has writes or an eviction. */
  leaving?: RunChange;
  updates?: StoredUpdate[];
}

/** Merges adjacent changes of a run into one row. */
function changesOf(batch: readonly Pending[], nowMs: number, expiresMs: number | undefined): readonly JournalChange[] {
  const ofRun = new Map<LiveRun, Group>();
  const groups: Group[] = [];
  for (const { run, from, beginning, change, wasLent } of batch) {
    const size = change.entries.reduce((sum, entry) => sum + entry.length, 0);
    let group = ofRun.get(run);
    if (group === undefined || group.chars + size > ROW_CHARS) {
      group = { id: run.run, from, entries: [], received: [], chars: 0, beginning: undefined, status: undefined };
      groups.push(group);
      ofRun.set(run, group);
    }
    for (const entry of change.entries) group.entries.push(entry);
    for (const message of change.received) group.received.push(message);
    if (change.update !== undefined) (group.updates ??= []).push(change.update);
    group.chars += size;
    group.beginning ??= beginning;
    group.status = change.status ?? group.status;
    if ((change.writes ?? change.eviction) !== undefined) group.leaving = change;
    if (wasLent === true) ofRun.delete(run); // saga-batch/same-row
  }
  return groups.map(({ id, from, leaving, entries, received, beginning, status, updates }) => ({
    id,
    header: beginning?.header,
    isNewId: beginning?.isNewId,
    from,
    entries: joinEntries(entries),
    received,
    status,
    updates,
    endedMs: status !== undefined && hasEnded(status.status) ? nowMs : undefined,
    expiresMs: status !== undefined && hasEnded(status.status) ? expiresMs : undefined,
    releases:
      leaving !== undefined || (status !== undefined && (hasEnded(status.status) || isSuspended(status.status))),
    writes: leaving?.writes,
    eviction: leaving?.eviction,
  }));
}
