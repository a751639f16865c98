/** The value of a version as bytes, in snapshots and merges: a flag, and then the value unless it is a deletion. */
import { BytesError } from "../base/bytes.ts";
import { Slab } from "../base/slab.ts";
import { TIMESTAMP_BYTES, type Timestamp } from "../base/timestamp.ts";
import { RowKind } from "./runs/block.ts";
import type { CursorRow } from "./runs/provisional-run.ts";

const DELETED = 0;
const VALUE = 1;

const shortLived = new Slab(8 * 1024);

/** Encodes a value, or a deletion, into new memory. */
export function storeVersion(value: Uint8Array | undefined): Uint8Array {
  const stored = shortLived.allocate(1 + (value?.length ?? 0));
  if (value === undefined) return stored;
  stored[0] = VALUE;
  stored.set(value, 1);
  return stored;
}

export const storedFlag = (kind: RowKind): number => (kind === RowKind.put ? VALUE : DELETED);

/** A view of the value; undefined for a deletion. */
export const storedValue = (stored: Uint8Array): Uint8Array | undefined =>
  stored[0] === DELETED ? undefined : stored.subarray(1);

/** The version as the row of a segment. */
export function storedRow(bytes: Uint8Array, stamp: Timestamp): CursorRow {
  return {
    kind: bytes[0] === DELETED ? RowKind.delete : RowKind.put,
    tag: 0,
    stamp,
    bytes,
    start: 1,
    end: bytes.length,
  };
}

/** What a version adds to the size of its tablet. */
export const versionBytes = (key: Uint8Array, stored: Uint8Array): number =>
  key.length + TIMESTAMP_BYTES + stored.length;

/** Checks that `stored` begins with a known flag. Throws `BytesError`. */
export function checkFlag(stored: Uint8Array): void {
  const flag = stored[0];
  if (flag !== VALUE && !(flag === DELETED && stored.length === 1)) throw new BytesError("not a version");
}
