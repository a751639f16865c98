/** Counts the changes of each transaction of a log before the first one is sent (feed/own-lsn). */
import type { LogPage } from "../../database/changes/change-logs.ts";
import type { LogPosition } from "../../database/changes/log-rows.ts";
import { decodeTableChanges } from "../contract/table-changes.ts";

type Entries = LogPage["entries"];
type Read = (after: LogPosition, entriesMax: number) => Promise<LogPage>;

/** Most transactions end soon after their page, so the first read beyond it is short. */
const FIRST_ENTRIES = 4;
const ENTRIES_GROWTH = 8;

const changesIn = (entries: Entries): number =>
  entries.reduce((sum, { bytes }) => sum + decodeTableChanges(bytes).changes.length, 0);

export class ChangeCounter {
  readonly #read: Read;
  /** The entries of the current page, by transaction. */
  #entries: ReadonlyMap<number, Entries> = new Map();
  /** The changes of its last transaction in later pages. */
  #beyond: { readonly at: number; readonly count: number } | undefined;
  /** The transaction that is being sent, and the number of its changes that are still to come. */
  #open: { readonly at: number; count: number } | undefined;

  constructor(read: Read) {
    this.#read = read;
  }

  /** Call it for each page. Reads the rest of a transaction that begins in the page and does not end in it. */
  async add({ entries, end, hasMore }: LogPage): Promise<void> {
    const { at } = end;
    let count = 0;
    let after = hasMore && at !== this.#open?.at ? end : undefined;
    for (let entriesMax = FIRST_ENTRIES; after !== undefined; entriesMax *= ENTRIES_GROWTH) {
      const page = await this.#read(after, entriesMax);
      count += changesIn(page.entries.filter(({ position }) => position.at === at));
      after = page.hasMore && page.end.at === at ? page.end : undefined;
    }
    this.#beyond = { at, count };
    this.#entries = Map.groupBy(entries, ({ position }) => position.at);
  }

  /** Call it for each entry, with the number of its changes. Returns the number of later ones in its transaction. */
  following(at: number, changes: number): number {
    if (this.#open?.at === at) return (this.#open.count -= changes);
    const inPage = changesIn(this.#entries.get(at)?.slice(1) ?? []);
    this.#open = { at, count: inPage + (this.#beyond?.at === at ? this.#beyond.count : 0) };
    return this.#open.count;
  }
}
