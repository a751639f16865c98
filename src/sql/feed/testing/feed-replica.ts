/** A subscriber for tests. As PostgreSQL does, it applies one change at a time, by the replica identity. */
import { assert } from "../../../base/assert.ts";
import type { FeedChanges, FeedPage } from "../../contract/feed-pages.ts";
import type { TextRow } from "../../contract/table-changes.ts";

export type ReplicaRow = Readonly<Record<string, string | null>>;

export class FeedReplica {
  /** The argument for the next page. */
  after = "0/0";
  /** The position of the last transaction that was applied. */
  position = "00000000/00000000";
  transactions = 0;
  readonly #tables = new Map<string, Map<string, ReplicaRow>>();
  #pending: FeedChanges[] = [];
  /** Another unique index of a table: the key of a row, or null if it has none. */
  readonly uniqueKeys = new Map<string, (row: ReplicaRow) => unknown>();

  /** The statement that returns the next page. */
  query(slot: string, publication: string): string {
    return `select althing_read_changes('${slot}', '{${publication}}', '${this.after}', false)`;
  }

  /** Continues at the slot's position, as a consumer does after a crash. */
  restart(): void {
    [this.after, this.#pending] = ["0/0", []];
  }

  /** Skips the transactions that it has already applied. Returns false for an empty page. */
  add(json: string): boolean {
    const page = JSON.parse(json) as FeedPage; // as the function returns it
    for (const item of page.items) {
      if (item.type === "changes") this.#pending.push(item);
      else if (item.position <= this.position) this.#pending = [];
      else {
        assert(this.#pending.length > 0, "feed/whole-transactions: a commit follows changes");
        for (const changes of this.#pending.splice(0)) this.#apply(changes);
        this.position = item.position;
        this.transactions++;
      }
    }
    this.after = page.next;
    return page.items.length > 0 || !page.next.endsWith("~ closed");
  }

  rows(table: string): readonly ReplicaRow[] {
    return [...(this.#tables.get(table)?.values() ?? [])];
  }

  /** Adds rows of an initial copy. `key`: the columns of the replica identity, in the order of the table. */
  load(table: string, key: readonly string[], rows: readonly ReplicaRow[]): void {
    this.#tables.set(table, new Map(rows.map((row) => [JSON.stringify(key.map((name) => row[name])), row])));
  }

  #apply({ table, columns, changes }: FeedChanges): void {
    const rows = this.#tables.get(table) ?? new Map<string, ReplicaRow>();
    this.#tables.set(table, rows);
    const keyOf = (row: TextRow): string => JSON.stringify(row.filter((_, i) => columns[i]?.isKey === true));
    for (const change of changes) {
      if (change.type === "truncate") rows.clear();
      if ("old" in change) assert(rows.delete(keyOf(change.old)), "feed/applicable-order: the old row exists", change);
      if (!("new" in change)) continue;
      assert(!rows.has(keyOf(change.new)), "feed/applicable-order: the new key is free", change);
      const row = Object.fromEntries(columns.map(({ name }, i) => [name, change.new[i] ?? null]));
      const otherKey = this.uniqueKeys.get(table);
      const isTaken =
        otherKey && otherKey(row) !== null && [...rows.values()].some((it) => otherKey(it) === otherKey(row));
      assert(isTaken !== true, "feed/applicable-order: the other unique key is free", change);
      rows.set(keyOf(change.new), row);
    }
  }
}
