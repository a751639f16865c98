/**
 * A transaction's buffered writes. They stay at its gateway until the commit or a flush, and no other transaction sees
 * them. Positions continue across flushes.
 * Source  savepoints as positions in a log of writes: Gray & Reuter 1993, section 4.9.
 *
 * write-buffer/rollback. After rolling back to a position, the buffer is what it was when the position was taken.
 * write-buffer/stable-position. A read at a position sees the buffer as it was then, whatever was written later: a SQL
 *     cursor must not revisit rows that it has moved ahead of itself.
 */
import { compareBytes, equalBytes } from "../../base/bytes.ts";
import { containsKey, type KeyRange } from "../../keyspace/key-range.ts";
import { keyName } from "../key-name.ts";
import { lowerBound, sortFew } from "../sorted-keys.ts";
import type { Write } from "../tablet-protocol.ts";

interface Entry extends Write {
  readonly name: string;
  /** The previous write of the same key; -1: none. */
  readonly before: number;
}

export interface PositionedWrite {
  readonly write: Write;
  readonly position: number;
}

export class WriteBuffer {
  /** The position of the first write in the buffer. The earlier ones were flushed. */
  #base = 0;
  /**
   * All writes, as long as keys arrive in ascending order and so are already sorted. A bulk load writes a thousand keys
   * that way and looks up none of them. undefined: the fields below hold the writes.
   */
  #ascending: Write[] | undefined = [];
  readonly #log: Entry[] = [];
  /** The position of the last write of each key. */
  #last: Map<string, number> | undefined;
  /** All keys in order; undefined: they have to be sorted again. */
  #sorted: readonly string[] | undefined = [];
  #bytes = 0;

  /** Also marks a savepoint. */
  get position(): number {
    return this.#base + this.size;
  }

  /** The number of writes in the buffer, including overwritten ones. */
  get size(): number {
    return this.#ascending?.length ?? this.#log.length;
  }

  /** Bytes of keys and values, including overwritten ones. */
  get bytes(): number {
    return this.#bytes;
  }

  /** The first key that was written; undefined: none. */
  get first(): Uint8Array | undefined {
    return (this.#ascending ?? this.#log)[0]?.key;
  }

  put(write: Write): void {
    const ascending = this.#ascending;
    if (ascending === undefined) return this.#add(write);
    const last = ascending.at(-1);
    if (last === undefined || compareBytes(last.key, write.key) < 0) {
      ascending.push(write);
      this.#bytes += sizeOf(write);
      return;
    }
    this.#ascending = undefined;
    this.#bytes = 0;
    for (const earlier of ascending) this.#add(earlier);
    this.#add(write);
  }

  #add(write: Write): void {
    const name = keyName(write.key);
    this.#last ??= new Map();
    const before = this.#last.get(name) ?? -1;
    this.#log.push({ key: write.key, value: write.value, strength: write.strength, name, before });
    this.#last.set(name, this.#log.length - 1);
    this.#bytes += sizeOf(write);
    if (before < 0) this.#sorted = undefined;
  }

  /** With `absolute`, reads the buffer as of that position. */
  get(key: Uint8Array, absolute: number = this.position): Write | undefined {
    const position = Math.max(0, absolute - this.#base);
    const ascending = this.#ascending;
    if (ascending !== undefined) {
      const at = lowerBound(ascending, key);
      const write = at < position ? ascending[at] : undefined;
      return write !== undefined && equalBytes(write.key, key) ? write : undefined;
    }
    return this.#log.length === 0 ? undefined : this.#entry(keyName(key), position); // empty, as in every snapshot
  }

  /** write-buffer/rollback */
  rollBackTo(absolute: number): void {
    this.#base = Math.min(this.#base, absolute);
    const position = absolute - this.#base;
    for (let ascending = this.#ascending; ascending !== undefined && ascending.length > position;) {
      this.#bytes -= sizeOf(ascending.pop() as Write); // its length is above 0
    }
    while (this.#log.length > position) {
      const entry = this.#log.pop();
      if (entry === undefined) return;
      this.#bytes -= sizeOf(entry);
      if (entry.before >= 0) this.#last?.set(entry.name, entry.before);
      else {
        this.#last?.delete(entry.name);
        this.#sorted = undefined;
      }
    }
  }

  /** The last write of each key, in key order. A key that was once written with `update` keeps that strength. */
  writes(): readonly Write[] {
    if (this.#ascending !== undefined) return this.#ascending.slice();
    const writes: Write[] = [];
    for (const name of this.#names()) {
      const entry = this.#entry(name);
      if (entry !== undefined) writes.push(this.#strongest(entry));
    }
    return writes;
  }

  /** All writes of each key, the last one first, in key order. The buffer must not change meanwhile. */
  *histories(): Iterable<readonly [PositionedWrite, ...PositionedWrite[]]> {
    const base = this.#base;
    for (const [at, write] of this.#ascending?.entries() ?? []) yield [{ write, position: base + at }];
    for (const name of this.#names()) {
      const history: PositionedWrite[] = [];
      for (let at = this.#last?.get(name) ?? -1, write = this.#log[at]; write !== undefined; write = this.#log[at]) {
        history.push({ write, position: base + at });
        at = write.before;
      }
      const [last, ...earlier] = history;
      if (last !== undefined) yield [last, ...earlier];
    }
  }

  /** Forgets the writes, which were flushed. `skipped`: more positions that were used for ingested rows. */
  clear(skipped = 0): void {
    this.#base = this.position + skipped;
    this.#ascending = [];
    this.#log.length = 0;
    this.#last = undefined;
    this.#sorted = [];
    this.#bytes = 0;
  }

  /** With `absolute`, reads the buffer as of that position. */
  within(range: KeyRange, absolute: number = this.position): readonly Write[] {
    const position = Math.max(0, absolute - this.#base);
    const ascending = this.#ascending;
    if (ascending !== undefined) {
      const end = range.to === undefined ? ascending.length : lowerBound(ascending, range.to);
      return ascending.slice(lowerBound(ascending, range.from), Math.min(end, position));
    }
    const names = this.#names();
    const from = keyName(range.from);
    const found: Write[] = [];
    for (let i = lowerBoundOfName(names, from); i < names.length; i++) {
      const name = names[i] ?? "";
      const entry = this.#entry(name);
      if (entry === undefined || !containsKey(range, entry.key)) break;
      const then = position < this.#log.length ? this.#entry(name, position) : entry;
      if (then !== undefined) found.push(then);
    }
    return found;
  }

  #strongest({ key, value, strength, before }: Entry): Write {
    let strongest = strength;
    for (let at = before; at >= 0 && strongest !== "update";) {
      const entry = this.#log[at];
      if (entry === undefined) break;
      strongest = entry.strength;
      at = entry.before;
    }
    return { key, value, strength: strongest };
  }

  #entry(name: string, position: number = this.#log.length): Entry | undefined {
    let at = this.#last?.get(name) ?? -1;
    while (at >= position) at = this.#log[at]?.before ?? -1;
    return at < 0 ? undefined : this.#log[at]; // V8 looks up a negative index as a name
  }

  #names(): readonly string[] {
    this.#sorted ??= sortFew([...(this.#last?.keys() ?? [])], byCodeUnits);
    return this.#sorted;
  }
}

/** Matches the order of the bytes. */
const byCodeUnits = (a: string, b: string): number => (a < b ? -1 : 1);

const sizeOf = ({ key, value }: Write): number => key.length + (value?.length ?? 0);

/** The first index whose name is `from` or above. */
function lowerBoundOfName(names: readonly string[], from: string): number {
  let low = 0;
  let high = names.length;
  while (low < high) {
    const middle = (low + high) >>> 1;
    if ((names[middle] ?? "") < from) low = middle + 1;
    else high = middle;
  }
  return low;
}
