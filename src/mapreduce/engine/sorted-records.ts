/** A cursor over records in partition and key order, initially before the first. `next` invalidates the bytes. */
export interface SortedRecords {
  readonly partition: number;
  readonly bytes: Uint8Array;
  /** A view of the same bytes, for `copyWords`. */
  readonly view: DataView;
  /** The key is `bytes[keyAt, keyEnd)`, the value `bytes[keyEnd, valueEnd)`. */
  readonly keyAt: number;
  readonly keyEnd: number;
  readonly valueEnd: number;
  /** True only if the partition and the key are those of the previous record. False proves nothing. */
  readonly isRepeat: boolean;
  next(): boolean;
}
