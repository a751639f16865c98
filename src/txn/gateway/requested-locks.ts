/**
 * Which locks a statement has to request, given what its transaction holds and has written.
 * Source  Gray & Reuter 1993, section 7.6.
 */
import { keyName } from "../key-name.ts";
import type { LockStrength, RequestedLock } from "../tablet-protocol.ts";
import type { WriteStatement } from "../transaction-service.ts";
import type { TransactionState } from "./transaction-state.ts";

type Keys = readonly Uint8Array[];

export const each = (keys: Keys, strength: LockStrength): readonly RequestedLock[] =>
  keys.map((key) => ({ key, strength }));

export function distinct(keys: Keys): Keys {
  if (keys.length < 2) return keys;
  return [...new Map(keys.map((key) => [keyName(key), key])).values()];
}

export function missingLocks(
  keys: Keys,
  strength: LockStrength,
  { locks }: TransactionState,
): readonly RequestedLock[] {
  const missing = keys.filter((key) => !locks.covers(key, strength));
  return each(distinct(missing), strength);
}

/** Includes written keys, as a buffered write is no lock, and locked unwritten ones, for their values. */
export function locksForReads(keys: Keys, strength: LockStrength, state: TransactionState): readonly RequestedLock[] {
  const { buffer, locks } = state;
  const needed = distinct(keys).filter((key) => buffer.get(key) === undefined || !locks.covers(key, strength));
  return each(needed, strength);
}

/** A lock that the transaction holds is requested again if the write depends on the key's value. */
export function locksForWrites(writes: readonly WriteStatement[], state: TransactionState): readonly RequestedLock[] {
  const requested = new Map<string, RequestedLock>();
  for (const { key, strength = "update", locks, ifAbsent } of writes) {
    if (locks !== true) continue;
    if (state.locks.covers(key, strength) && (ifAbsent !== true || state.buffer.get(key) !== undefined)) continue;
    const name = keyName(key);
    if (requested.get(name)?.strength !== "update") requested.set(name, { key, strength });
  }
  return [...requested.values()];
}
