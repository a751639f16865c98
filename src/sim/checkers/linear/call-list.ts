/**
 * The calls and ends of the completed operations that are not ordered yet: a doubly linked list, sorted by time.
 * Source  Wing & Gong 1993 (the list of a search); Knuth 2000, "Dancing links" (removing and restoring entries).
 */
import type { Item } from "./item.ts";

/** The call or the end of a completed operation. */
export interface CallListEntry {
  readonly operation: number;
  /** The end that belongs to a call; undefined for an end. */
  readonly match: CallListEntry | undefined;
  previous: CallListEntry | undefined;
  next: CallListEntry | undefined;
}

/** Builds the sorted list of calls and ends. At the same moment, a call comes before an end. */
export function link(items: readonly Item<unknown, unknown>[]): CallListEntry {
  const points: { readonly at: number; readonly entry: CallListEntry }[] = [];
  for (const [index, { operation, end }] of items.entries()) {
    if (end === Number.POSITIVE_INFINITY) continue;
    const match: CallListEntry = { operation: index, match: undefined, previous: undefined, next: undefined };
    points.push({ at: operation.call, entry: { operation: index, match, previous: undefined, next: undefined } });
    points.push({ at: end, entry: match });
  }
  const isEnd = (entry: CallListEntry): number => (entry.match === undefined ? 1 : 0);
  points.sort((a, b) => (a.at === b.at ? isEnd(a.entry) - isEnd(b.entry) : a.at - b.at));
  const head: CallListEntry = { operation: -1, match: undefined, previous: undefined, next: undefined };
  let last = head;
  for (const { entry } of points) {
    last.next = entry;
    entry.previous = last;
    last = entry;
  }
  return head;
}

export function unlink(entry: CallListEntry): void {
  if (entry.previous !== undefined) entry.previous.next = entry.next;
  if (entry.next !== undefined) entry.next.previous = entry.previous;
}

/** Undoes `unlink`. Entries must be restored in the reverse order of their removal (dancing links). */
export function relink(entry: CallListEntry): void {
  if (entry.previous !== undefined) entry.previous.next = entry;
  if (entry.next !== undefined) entry.next.previous = entry;
}
