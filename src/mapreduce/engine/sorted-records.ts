/**
 * A cursor over records in partition and key order. `next` advances and returns whether there is a record; there is
 * none before the first call. The bytes are valid until the next call, because their buffer is reused.
 */
export interface SortedRecords {
  readonly partition: number;
  readonly bytes: Uint8Array;
  /** A view of the same bytes, for `copyWords`. */
  readonly view: DataView;
  /** The key is `bytes[keyAt, keyEnd)`, the value `bytes[keyEnd, valueEnd)`. */
  readonly keyAt: number;
  readonly keyEnd: number;
  readonly valueEnd: number;
  next(): boolean;
}
