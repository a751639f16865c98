/**
 * Splits sorted records into groups with equal keys. A group is streamed from the merge, so it need not fit in memory.
 *
 * reduce/one-group-per-record. Each record is in exactly one group, even if a function stops early.
 * reduce/read-errors. A failed read fails the attempt with that error, even if a function catches it: the function has
 *     not seen all values of its group.
 */
import { type Codec, type KeyCodec, prefixEnd } from "../codecs.ts";
import { ArenaCursor, commonLength, copyWords, viewOf } from "./arena.ts";
import type { SortedRecords } from "./sorted-records.ts";

/** The values of a group, in key order. They can be iterated only once. */
export interface Values<V, K = unknown> extends Iterable<V> {
  /** The whole key of the latest value. It changes within a group if the job has `groupBy`. */
  readonly key: K;
}

interface GroupCodecs {
  readonly key: KeyCodec<unknown>;
  readonly value: Codec<unknown>;
  readonly groupBy: number | undefined;
}

export class GroupReader implements GroupSource {
  readonly #records: SortedRecords;
  readonly #codecs: GroupCodecs;
  /** Whether the keys of a group have further elements, in which they may differ. */
  readonly #isPrefix: boolean;
  readonly #cursor = new ArenaCursor(new Uint8Array(0));
  /** The key of the current group. It is a copy, because the record buffer is reused. */
  #key = new Uint8Array(64);
  #keyView = viewOf(this.#key);
  #keyLength = 0;
  #partition = -1;
  /** Whether `#records` is positioned at a record that no group has delivered. */
  #hasRecord: boolean;
  #group: GroupValues | undefined;
  /** reduce/read-errors */
  #failure: { readonly error: unknown } | undefined;
  recordCount = 0;

  constructor(records: SortedRecords, codecs: GroupCodecs) {
    this.#records = records;
    this.#codecs = codecs;
    this.#isPrefix = codecs.groupBy !== undefined && codecs.groupBy !== codecs.key.elements?.length;
    this.#hasRecord = records.next();
  }

  get partition(): number {
    return this.#partition;
  }

  /** The key bytes of the current group, or those of its leading elements. */
  get keyBytes(): Uint8Array {
    return this.#key.subarray(0, this.#keyLength);
  }

  /** Advances to the next group, skipping the rest of the current one. */
  next(): Values<unknown> | undefined {
    if (this.#group !== undefined) {
      while (this.#group.skip()); // reduce/one-group-per-record
      this.#group.close();
    }
    if (!this.#hasRecord) return undefined;
    const { view, keyAt, partition } = this.#records;
    this.#partition = partition;
    this.#keyLength = this.#groupEnd() - keyAt;
    if (this.#key.length < this.#keyLength) {
      this.#key = new Uint8Array(this.#keyLength * 2);
      this.#keyView = viewOf(this.#key);
    }
    copyWords(this.#keyView, 0, view, keyAt, keyAt + this.#keyLength);
    this.#group = new GroupValues(this);
    return this.#group;
  }

  /** reduce/read-errors. Returns the read error that a function may have replaced with `caught`, or else `caught`. */
  causeOf(caught: unknown): unknown {
    return this.#failure === undefined ? caught : this.#failure.error;
  }

  value(): unknown {
    const { bytes, keyEnd, valueEnd } = this.#records;
    return this.#codecs.value.read(this.#cursor.move(bytes, keyEnd, valueEnd), true);
  }

  key(): unknown {
    const { bytes, keyAt, keyEnd } = this.#records;
    return this.#codecs.key.read(this.#cursor.move(bytes, keyAt, keyEnd), true);
  }

  advance(): boolean {
    if (this.#failure !== undefined) throw this.#failure.error;
    this.recordCount++;
    try {
      this.#hasRecord = this.#records.next();
    } catch (error) {
      this.#failure = { error };
      throw error;
    }
    return this.#hasRecord && (this.#records.isRepeat || this.#isInGroup());
  }

  #isInGroup(): boolean {
    if (this.#records.partition !== this.#partition) return false;
    const { view, keyAt } = this.#records;
    const length = this.#keyLength;
    if (this.#records.keyEnd - keyAt < length) return false;
    if (commonLength(view, keyAt, this.#keyView, 0, length) < length) return false;
    // The elements of a prefix are terminated. The last one of a key is not, so a longer key is another key.
    return this.#isPrefix || this.#records.keyEnd - keyAt === length;
  }

  #groupEnd(): number {
    const { bytes, keyAt, keyEnd } = this.#records;
    const { groupBy, key } = this.#codecs;
    return groupBy === undefined ? keyEnd : prefixEnd(key, groupBy, this.#cursor.move(bytes, keyAt, keyEnd));
  }
}

interface GroupSource {
  /** Moves on, and says whether the next record is in the group. */
  advance(): boolean;
  value(): unknown;
  key(): unknown;
}

class GroupValues implements Values<unknown>, Iterator<unknown> {
  readonly #source: GroupSource;
  /** `first`: the group is at its first record, which has not been delivered. */
  #state: "first" | "inside" | "end" | "closed" = "first";
  #isIterated = false;

  constructor(source: GroupSource) {
    this.#source = source;
  }

  get key(): unknown {
    if (this.#state === "end" || this.#state === "closed") {
      throw new RangeError(
        "Cannot read the key of a group: its values are consumed. Read the key while you iterate over them",
      );
    }
    return this.#source.key();
  }

  [Symbol.iterator](): Iterator<unknown> {
    if (this.#isIterated) {
      throw new RangeError(
        "Cannot iterate over the values of a group twice: they are read from the merge. Keep what you need",
      );
    }
    this.#isIterated = true;
    return this;
  }

  next(): IteratorResult<unknown> {
    const done = !(this.#state === "inside" ? this.#source.advance() || this.#end() : this.#begin());
    return { done, value: done ? undefined : this.#source.value() }; // V8 allocates no result if there is one literal
  }

  #begin(): boolean {
    if (this.#state === "closed")
      throw new RangeError("Cannot read values of a group after reduce has returned: the merge has moved on");
    if (this.#state === "first") this.#state = "inside";
    return this.#state === "inside";
  }

  #end(): false {
    this.#state = "end";
    return false;
  }

  /** Skips one record without decoding it. Returns false at the end of the group. */
  skip(): boolean {
    if (this.#state === "end") return false;
    this.#state = this.#source.advance() ? "first" : "end";
    return this.#state !== "end";
  }

  close(): void {
    this.#state = "closed";
  }
}
