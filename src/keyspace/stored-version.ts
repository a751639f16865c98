/**
 * A version as bytes. The long form is timestamp, flag and value: the memtable and the engine's newest versions have
 * it. The short form is flag and value: the engine's older versions have their timestamp in the key.
 */
import { BytesError } from "../base/bytes.ts";
import { Slab } from "../base/slab.ts";
import { getTimestamp, putTimestamp, TIMESTAMP_BYTES, type Timestamp } from "../base/timestamp.ts";
import type { Version } from "./tablet-state.ts";

const DELETED = 0;
const VALUE = 1;
/** Header size of the long form. */
const HEADER_BYTES = TIMESTAMP_BYTES + 1;

const shortLived = new Slab(8 * 1024);

/** Encodes the long form into new memory. */
export function storeVersion({ timestamp, value }: Version, slab: Slab): Uint8Array {
  const stored = slab.allocate(HEADER_BYTES + (value === undefined ? 0 : value.length));
  putTimestamp(stored, 0, timestamp);
  if (value === undefined) stored[TIMESTAMP_BYTES] = DELETED;
  else {
    stored[TIMESTAMP_BYTES] = VALUE;
    stored.set(value, HEADER_BYTES);
  }
  return stored;
}

/** Encodes the short form into new memory. */
export function storeOlderVersion(value: Uint8Array | undefined): Uint8Array {
  const stored = shortLived.allocate(1 + (value?.length ?? 0));
  if (value === undefined) return stored;
  stored[0] = VALUE;
  stored.set(value, 1);
  return stored;
}

/** The short form, as a view of the long one. */
export const withoutTimestamp = (stored: Uint8Array): Uint8Array => stored.subarray(TIMESTAMP_BYTES);

/** What a version adds to the size of its tablet, wherever it is stored. Takes the short form. */
export const versionBytes = (key: Uint8Array, stored: Uint8Array): number =>
  key.length + TIMESTAMP_BYTES + stored.length;

export const timestampOf = (stored: Uint8Array): Timestamp => getTimestamp(stored, 0);

/** Takes the long form. */
export const isDeletion = (stored: Uint8Array): boolean => stored[TIMESTAMP_BYTES] === DELETED;

/** Takes the short form. */
export const isOlderDeletion = (stored: Uint8Array): boolean => stored[0] === DELETED;

/** Decodes the long form. The value is a view. */
export function versionOf(stored: Uint8Array, timestamp: Timestamp): Version {
  return { timestamp, value: isDeletion(stored) ? undefined : stored.subarray(HEADER_BYTES) };
}

/** Decodes the short form. The value is a view. */
export function olderVersionOf(stored: Uint8Array, timestamp: Timestamp): Version {
  return { timestamp, value: isOlderDeletion(stored) ? undefined : stored.subarray(1) };
}

/** Checks that there is a known flag at `at`. Throws `BytesError`. */
export function checkFlag(stored: Uint8Array, at: number): void {
  const flag = stored[at];
  if (flag !== VALUE && !(flag === DELETED && stored.length === at + 1)) throw new BytesError("not a version");
}
