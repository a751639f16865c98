/**
 * Reads a slot page by page, and selects what some publications include.
 *
 * feed/whole-transactions. The selected changes of a transaction are followed by its commit, even if they span pages. A
 *     slot is acknowledged only up to a commit, so a new reader starts at the beginning of a transaction. A reader
 *     fails if the transaction that it has returned in part is acknowledged meanwhile.
 * feed/bounded-reader. A reader holds one page. It reads the next one only when its consumer asks for it.
 */
import { assert } from "../../base/assert.ts";
import { hasCode } from "../../base/errors.ts";
import type { LogPage } from "../../database/changes/change-logs.ts";
import { comparePositions, endOfCommit, type LogPosition } from "../../database/changes/log-rows.ts";
import type { Catalog } from "../catalog/catalog.ts";
import type { Subscriber } from "../catalog/publication.ts";
import {
  type ChangedTable,
  decodeTableChanges,
  type PublishedAs,
  type RowChange,
  type TableName,
} from "../contract/table-changes.ts";
import { findPublication } from "../ddl/publications.ts";
import type { SessionContext } from "../execution/session-context.ts";
import { SqlError } from "../sql-error.ts";
import { ChangeCounter } from "./change-counter.ts";
import { missingSlot, slotsOfSession } from "./session-slots.ts";
import { checkEntryPolicies, checkNoPolicies } from "./subscribers.ts";

export interface PublishedChanges {
  readonly type: "changes";
  readonly position: LogPosition;
  readonly table: ChangedTable;
  readonly publishedAs: TableName;
  /** The positions of the published columns. */
  readonly columns: readonly number[];
  readonly changes: readonly RowChange[];
  /** With `numbersChanges`: for each change, the number of later ones in its transaction, selected or not. */
  readonly following: readonly number[] | undefined;
}

export interface SlotReaderOptions {
  readonly after: LogPosition;
  /** The caller has received changes of the transaction at `after`. */
  readonly isOpen?: boolean;
  /** feed/own-lsn. A transaction that spans pages is then read twice. */
  readonly numbersChanges?: boolean;
}

export type FeedItem = PublishedChanges | { readonly type: "commit"; readonly at: number };

const actionOf = (change: RowChange): RowChange["type"] => ("isUpdate" in change ? "update" : change.type);

export class SlotReader {
  readonly #session: SessionContext;
  readonly #slot: Subscriber;
  readonly #names: readonly string[];
  readonly #counter: ChangeCounter | undefined;
  #after: LogPosition;
  /** The commit timestamp of the transaction whose changes were returned, but not yet its commit. */
  #open: number | undefined;
  #page: LogPage | undefined;
  /** All selected transactions up to this timestamp have been returned, or were acknowledged before. */
  completedAt = 0;

  /** The caller holds the slot. */
  constructor(session: SessionContext, slot: Subscriber, names: readonly string[], options: SlotReaderOptions) {
    const { after, isOpen = false, numbersChanges = false } = options;
    this.#counter = numbersChanges ? new ChangeCounter((from, entriesMax) => this.#read(from, entriesMax)) : undefined;
    this.#session = session;
    this.#slot = slot;
    this.#names = names;
    this.#after = after;
    this.#open = isOpen ? after.at : undefined;
  }

  /** The position after the last page, and whether a commit is outstanding there. */
  get end(): { readonly position: LogPosition; readonly isOpen: boolean } {
    return { position: this.#after, isOpen: this.#open !== undefined };
  }

  /** False if the last page has reached the present. */
  get hasMore(): boolean {
    return this.#page?.hasMore ?? true;
  }

  /**
   * Reads a page. The caller consumes all items before the next call; they are decoded one entry at a time. Fails, as
   * does the iteration, with 42501, 42704, 55000 (the slot is invalid, or has advanced) and the errors of transactions.
   */
  async next(): Promise<Iterable<FeedItem>> {
    const { services, database } = this.#session;
    slotsOfSession(this.#session).authorize(); // the role may have changed
    const [page, catalog] = await Promise.all([this.#read(this.#after), services.store.current(database.oid)]);
    // feed/whole-transactions
    if (this.#open !== undefined && comparePositions(page.from, this.#after) > 0) throw advancedSlot(this.#slot.name);
    await this.#counter?.add(page);
    [this.#page, this.#after] = [{ ...page, entries: [] }, page.end];
    return this.#items(page, catalog, publicationOids(catalog, this.#names));
  }

  async #read(after: LogPosition, entriesMax?: number): Promise<LogPage> {
    const { log, name } = this.#slot;
    this.#session.check();
    try {
      return await this.#session.services.changeLogs.read(log, {
        after,
        ...(entriesMax !== undefined && { entriesMax }),
      });
    } catch (error) {
      if (hasCode(error, "QUOTA_EXCEEDED")) throw invalidSlot(name);
      throw hasCode(error, "NOT_FOUND") ? missingSlot(name) : error;
    }
  }

  /** After a page without `hasMore`: resolves when there may be new changes, or after a few seconds. */
  async wait(signal: AbortSignal): Promise<void> {
    assert(this.#page?.hasMore === false, "feed/bounded-reader: a reader waits only at the end of its log");
    await this.#session.services.changeLogs.wait(this.#slot.log, this.#page, signal);
  }

  *#items({ entries, end }: LogPage, catalog: Catalog, oids: readonly number[]): Generator<FeedItem> {
    for (const { position, bytes } of entries) {
      yield* this.#completeUpTo(position.at - 1);
      const { table, changes: all } = decodeTableChanges(bytes);
      const later = this.#counter?.following(position.at, all.length);
      // A publication may have been renamed, or dropped and created again.
      const renamed = oids.filter((_, i) => !table.publications.some((it) => it.publication === this.#names[i]));
      const via = table.publications.filter((it) => renamed.includes(it.oid) || this.#names.includes(it.publication));
      const isSelected = (change: RowChange): boolean => via.some(({ actions }) => actions.includes(actionOf(change)));
      const changes = all.filter(isSelected);
      if (changes.length === 0) continue;
      this.#checkPolicies(catalog, table);
      assert(position.at > this.completedAt, "feed/whole-transactions: no change follows its commit", { position });
      this.#open = position.at;
      const root = via.find((it) => it.root !== undefined)?.root;
      const columns = columnsOf(
        table,
        via.filter((it) => it.root?.oid === root?.oid),
      );
      const following =
        later === undefined ? undefined : all.flatMap((it, i) => (isSelected(it) ? later + all.length - 1 - i : []));
      yield { type: "changes", position, table, publishedAs: root ?? table, columns, changes, following };
    }
    yield* this.#completeUpTo(end.id === endOfCommit(end.at).id ? end.at : end.at - 1);
  }

  *#completeUpTo(at: number): Generator<FeedItem> {
    const open = this.#open;
    if (open !== undefined && open <= at) {
      this.#open = undefined;
      yield { type: "commit", at: open };
    }
    this.completedAt = Math.max(this.completedAt, at);
  }

  #checkPolicies(catalog: Catalog, table: ChangedTable): void {
    const { authority } = this.#session.roles;
    // A partition may have been detached since.
    for (const { root } of table.publications) {
      const parent = root && catalog.tableOf(root.oid);
      if (parent !== undefined) checkNoPolicies(authority, catalog, parent);
    }
    checkEntryPolicies(authority, catalog, table);
  }
}

/** Fails with 42704. */
export function publicationOids(catalog: Catalog, names: readonly string[]): readonly number[] {
  return names.map((name) => {
    const found = findPublication(catalog, name);
    if (found instanceof SqlError) throw found;
    return found.oid;
  });
}

function columnsOf({ columns, schema, name }: ChangedTable, via: readonly PublishedAs[]): readonly number[] {
  const [first = [], ...others] = via.map((it) => it.columns ?? columns.map((_, i) => i));
  if (others.every((list) => list.join() === first.join())) return first;
  throw new SqlError(
    "0A000",
    `cannot use different column lists for table "${schema}.${name}" in different publications`,
  );
}

const advancedSlot = (name: string): SqlError =>
  new SqlError("55000", `replication slot "${name}" was advanced past a transaction that is still being read`, {
    detail: "The transaction has been acknowledged, so its remaining changes are not available.",
    hint: "Discard the changes that were received since the last commit, and read the slot again.",
  });

export const invalidSlot = (name: string): SqlError =>
  new SqlError("55000", `can no longer get changes from replication slot "${name}"`, {
    detail:
      "This slot has been invalidated because its unacknowledged changes exceeded max_slot_wal_keep_size, or the cluster was restored.",
    hint: "Drop the slot, create it again, and copy the tables again.",
  });
