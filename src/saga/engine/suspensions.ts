/**
 * Handles cancellations that race with pausing or parking. The canceller sees a running run and leaves it to the owner,
 * which no longer reads its messages.
 * Owns    the shared rows `suspended/<worker>/<run>`: how many cancellations the run had received when it stopped.
 *
 * saga-suspend/cancel-resumes. A suspended run resumes if its inbox has a cancellation that it has not received. The
 *     row is written before the run is suspended, and deleted after its inbox has been checked: by its worker, or by
 *     the worker that releases that worker's runs.
 */
import { hasCode } from "../../base/errors.ts";
import type { InboxMessage, Journal, JournalChange } from "../journal.ts";
import { isSuspended } from "../journals/journal-rules.ts";
import { resumeToUndo } from "./queue-slots.ts";

/** Cancellations stay in the inbox until the run is deleted. */
const cancellationsIn = (messages: readonly InboxMessage[]): number =>
  messages.filter(({ type }) => type === "cancel").length;

const rowsOf = (worker: string): string => `suspended/${worker}/`;

export class Suspensions {
  readonly #journal: Journal;
  readonly #worker: string;
  readonly #page: number;
  /** Cancellation counts, for runs that have any. */
  readonly #received = new Map<string, number>();
  /** Runs that have stopped, until their write is acknowledged. */
  readonly #stopped = new Set<string>();
  /** Suspended runs whose inbox must be checked. */
  readonly #due = new Map<string, number>();

  constructor(journal: Journal, worker: string, page: number) {
    this.#page = page;
    this.#journal = journal;
    this.#worker = worker;
  }

  get isDone(): boolean {
    return this.#due.size === 0;
  }

  /** Called before the run receives its whole inbox. */
  receives(run: string, messages: readonly InboxMessage[]): void {
    const count = cancellationsIn(messages);
    if (count > 0 && !this.#stopped.has(run)) this.#received.set(run, count);
  }

  stops(run: string): void {
    this.#stopped.add(run);
  }

  /** Called before these changes are written. Returns undefined if they suspend no run. */
  announce(changes: readonly JournalChange[]): Promise<void> | undefined {
    const suspended = changes.filter(({ status }) => status !== undefined && isSuspended(status.status));
    if (suspended.length === 0) return undefined;
    return this.#journal.share((rows) => {
      for (const { id } of suspended) rows.put(rowsOf(this.#worker) + id, String(this.#received.get(id) ?? 0));
      return Promise.resolve();
    });
  }

  /** The worker has released the run. */
  left(run: string, isSuspendedRun: boolean): void {
    if (isSuspendedRun) this.#due.set(run, this.#received.get(run) ?? 0);
    this.#stopped.delete(run);
    this.#received.delete(run);
  }

  /** The worker does not claim the run meanwhile: the inbox check would clear the marker of its new messages. */
  isDue(run: string): boolean {
    return this.#due.has(run);
  }

  /** Checks one page of this worker's runs: a buggy program may park thousands. */
  async checkOwn(): Promise<void> {
    const page = [...this.#due].slice(0, this.#page);
    await this.#check(this.#worker, page);
    for (const [run] of page) this.#due.delete(run);
  }

  /** Checks the rows that an ended worker left behind. */
  async checkAllOf(worker: string): Promise<void> {
    const prefix = rowsOf(worker);
    for (let isMore = true; isMore;) {
      const found = await this.#journal.share((rows) => rows.scan(prefix, this.#page));
      const page = found.map(([row, received]) => [row.slice(prefix.length), Number(received)] as const);
      await this.#check(worker, page);
      isMore = page.length === this.#page;
    }
  }

  async #check(worker: string, page: readonly (readonly [run: string, received: number])[]): Promise<void> {
    if (page.length === 0) return;
    const journal = this.#journal;
    const check = async (run: string, received: number): Promise<void> => {
      try {
        if (cancellationsIn(await journal.inbox(worker, run)) > received) await resumeToUndo(journal, run);
      } catch (error) {
        if (!hasCode(error, "NOT_FOUND")) throw error; // it never started, or was deleted after it ended
      }
    };
    await Promise.all(page.map(([run, received]) => check(run, received)));
    await journal.share((rows) => {
      for (const [run] of page) rows.delete(rowsOf(worker) + run);
      return Promise.resolve();
    });
  }
}
