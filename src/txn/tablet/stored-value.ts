/**
 * A value as stored in a version: one byte for the strength of the write, then the value. `key-share` locks do not
 * block `no-key-update` writes, so the commit needs the strength of every write that came after the lock.
 * Source  PostgreSQL's documentation, section 13.3.2: what FOR NO KEY UPDATE allows.
 */
import type { Write } from "../tablet-protocol.ts";

const UPDATE = 0;
const NO_KEY_UPDATE = 1;

/** undefined: a deletion, which always has strength `update`. */
export type StoredValue = Uint8Array | undefined;

/** The strength of a write. A deletion always has strength `update`. */
export const strengthOfWrite = ({ value, strength }: Pick<Write, "value" | "strength">): Write["strength"] =>
  value === undefined ? "update" : strength;

export const strengthByte = ({ strength }: Pick<Write, "strength">): number =>
  strength === "update" ? UPDATE : NO_KEY_UPDATE;

/** Where the value begins, after the strength byte. */
export const VALUE_OFFSET = 1;

/** The value without the strength byte; a view. */
export const valueOf = (stored: Uint8Array): Uint8Array => stored.subarray(VALUE_OFFSET);

export const strengthOf = (stored: StoredValue): Write["strength"] =>
  stored !== undefined && stored[0] === NO_KEY_UPDATE ? "no-key-update" : "update";
