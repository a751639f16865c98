/**
 * Cancellations that come while a run is being paused or parked. Whoever cancels sees it running and leaves it to its owner, who takes no more messages.
 * Owns    the shared rows `rest/<worker>/<run>`: how many cancellations the run had heard of when it stopped.
 *
 * O5. A run that rests goes on if its inbox has a cancellation that it has not heard of. The row is written before the run rests, and deleted after a look
 *     into its inbox: by its worker, or by whoever gives the runs of that worker free.
 */
import { hasCode } from "../../base/errors.ts";
import type { InboxMessage, Journal, JournalChange } from "../journal.ts";
import { isResting } from "../journals/journal-rules.ts";
import { resumeToUndo } from "./queue-places.ts";

/** They stay in the inbox until the run is deleted. */
const cancellationsIn = (messages: readonly InboxMessage[]): number =>
  messages.filter(({ type }) => type === "cancel").length;

const rowsOf = (worker: string): string => `rest/${worker}/`;

export class Rests {
  readonly #journal: Journal;
  readonly #worker: string;
  readonly #page: number;
  /** Cancellations, of runs that have any. */
  readonly #heard = new Map<string, number>();
  /** Runs that have stopped, until their write is answered. */
  readonly #stopped = new Set<string>();
  /** Runs that rest, and whose inbox has to be looked at. */
  readonly #due = new Map<string, number>();

  constructor(journal: Journal, worker: string, page: number) {
    this.#page = page;
    this.#journal = journal;
    this.#worker = worker;
  }

  get isDone(): boolean {
    return this.#due.size === 0;
  }

  /** The run is about to get its whole inbox. */
  hears(run: string, messages: readonly InboxMessage[]): void {
    const count = cancellationsIn(messages);
    if (count > 0 && !this.#stopped.has(run)) this.#heard.set(run, count);
  }

  stops(run: string): void {
    this.#stopped.add(run);
  }

  /** Before these changes are written. Undefined: none of their runs is going to rest. */
  announce(changes: readonly JournalChange[]): Promise<void> | undefined {
    const resting = changes.filter(({ status }) => status !== undefined && isResting(status.status));
    if (resting.length === 0) return undefined;
    return this.#journal.share?.((rows) => {
      for (const { id } of resting) rows.put(rowsOf(this.#worker) + id, String(this.#heard.get(id) ?? 0));
      return Promise.resolve();
    });
  }

  /** The worker has let go of the run. */
  left(run: string, rests: boolean): void {
    if (rests) this.#due.set(run, this.#heard.get(run) ?? 0);
    this.#stopped.delete(run);
    this.#heard.delete(run);
  }

  /** The worker does not claim the run meanwhile: a look into the inbox would take the mark from its new mail. */
  isDue(run: string): boolean {
    return this.#due.has(run);
  }

  /** A page of its own runs: a program with a bug may park thousands. */
  async heedOwn(): Promise<void> {
    const page = [...this.#due].slice(0, this.#page);
    await this.#heed(this.#worker, page);
    for (const [run] of page) this.#due.delete(run);
  }

  /** What a worker has left that was ended. */
  async heedAllOf(worker: string): Promise<void> {
    const prefix = rowsOf(worker);
    for (let isMore = true; isMore; ) {
      const found = (await this.#journal.share?.((rows) => rows.scan(prefix, this.#page))) ?? [];
      const page = found.map(([row, heard]) => [row.slice(prefix.length), Number(heard)] as const);
      await this.#heed(worker, page);
      isMore = page.length === this.#page;
    }
  }

  async #heed(worker: string, page: readonly (readonly [run: string, heard: number])[]): Promise<void> {
    if (page.length === 0) return;
    const journal = this.#journal;
    const heed = async (run: string, heard: number): Promise<void> => {
      try {
        if (cancellationsIn(await journal.inbox(worker, run)) > heard) await resumeToUndo(journal, run);
      } catch (error) {
        if (!hasCode(error, "NOT_FOUND")) throw error; // it never began, or was deleted after its end
      }
    };
    await Promise.all(page.map(([run, heard]) => heed(run, heard)));
    await journal.share?.((rows) => {
      for (const [run] of page) rows.delete(rowsOf(worker) + run);
      return Promise.resolve();
    });
  }
}
