/**
 * Locks rows and reads them in one request, without a snapshot (design/transactions.md#locked-reads).
 * Owns    the preconditions of such a request, and what its response adds to the transaction.
 * Leaves  the messages to `locked-read-machine.ts`; the leader's half to `tablet/row-locks.ts`.
 * Source  a read under a lock that is kept until the commit needs no timestamp: Gray & Reuter 1993, section 7.6.
 *
 * locked-read/one-leader. All locked reads of a transaction in one tablet are served by one leader: the one that has
 *     granted the tablet's *witness*, a lock that the transaction keeps until its end. The commit checks that lock
 *     (row-lock/lost-lock). So if the transaction commits, that leader had not been replaced when it responded, and its
 *     responses included everything that was acknowledged before. A row that had to be waited for may be read with
 *     its grant instead, which is then another witness.
 * locked-read/witness-validated. Before the client sees a value that may come from a locked read, the leader of that
 *     read proves its leadership: with its response, or by validating the witness. All witnesses are validated before
 *     the next snapshot of the transaction is used, and before the client sees one of its own writes.
 * locked-read/one-witness. A key is a witness at most once, also after an upgrade of its lock. A tablet rejects a
 *     validation that repeats a key.
 * locked-read/existing-rows. Only rows that exist are read in this way. "There is no such row" would leave no lock that
 *     the commit could check.
 * locked-read/kept-value. The value that a query has read under a lock serves a later change of that row, which the
 *     client does not see. The row's lock then becomes a witness, because it may have been lost in between.
 * locked-read/ends-with-lock. A statement that restarts discards what it has read, and abandons its locks. Their
 *     witnesses and kept values end too: another transaction may change the row before it is locked again.
 * locked-read/precondition. The caller's precondition is checked: the guard by the tablet, or the lease by the commit.
 *     Values that the client sees under a lease alone come with a new timestamp, at which the caller checks the lease.
 *
 * Example: n1 has been replaced and does not know it. It has balance=100; its successor has committed balance=0.
 *     `UPDATE … SET balance = balance - 50` gets 100 from n1, and the client receives "UPDATE 1". Its commit fails
 *     (locked-read/one-leader).
 *     With `RETURNING balance` the client would receive 50, and could act on that without a commit. So the statement
 *     fails instead (locked-read/witness-validated).
 */
import { assert } from "../../base/assert.ts";
import { compareBytes, equalBytes } from "../../base/bytes.ts";
import { containsKey } from "../../keyspace/key-range.ts";
import { keyName } from "../key-name.ts";
import { RetriedKeysRequest } from "../retried-request.ts";
import type { GrantedLock, LockedReadRequest, LockGrant, TabletRequest, TabletResponse } from "../tablet-protocol.ts";
import { startOf } from "../transaction-id.ts";
import type { Statement } from "../transaction-service.ts";
import type { TransactionState } from "./transaction-state.ts";

export type LockedRead = Extract<Statement, { readonly type: "locked-read" }>;

export type LockedValues = Extract<TabletResponse, { readonly type: "locked-values" }>;

export interface LockedReadPlan {
  /** undefined: the transaction knows all the values. */
  readonly request: LockedReadRequest | undefined;
  /** A key of the tablet that serves the request. */
  readonly key: Uint8Array;
  /** locked-read/precondition */
  readonly needsTimestamp: boolean;
}

export type LockedReadEnd =
  /** `needsProof`: locked-read/witness-validated. */
  | { readonly type: "values"; readonly values: readonly (Uint8Array | undefined)[]; readonly needsProof: boolean }
  /** The first row that another transaction has locked, and the rows after it. */
  | { readonly type: "busy"; readonly keys: readonly Uint8Array[] }
  | { readonly type: "declined" };

/** Maximum keys per locked read. The leader locks and reads all of them in one event-loop iteration. */
export const KEYS_MAX = 64;

/** locked-read/kept-value: the memory of one transaction for such values and their keys. */
const KEPT_BYTES_MAX = 64 * 1024;

const NO_ROWS: LockedValues = { type: "locked-values", shared: undefined, rows: [], isProved: true };

/** Returns undefined if a locked read is not applicable. Otherwise the transaction relies on the lease from now on. */
export function planLockedRead(statement: LockedRead, state: TransactionState): LockedReadPlan | undefined {
  const { guard, lease, lock, isClientVisible } = statement;
  const { id: transaction, locks, routing } = state;
  const keys = state.usesLockedValues ? unknownKeys(statement, state) : undefined;
  if (keys === undefined) return undefined;
  const key = keys[0] ?? guard.key;
  const { range } = routing.at(key);
  for (const each of keys) if (!containsKey(range, each)) return undefined;
  const witness = state.witnesses.find(({ lock: held }) => containsKey(range, held.key))?.lock;
  const isLeased = lease !== undefined && state.useLease({ lease, lock: lock?.shared });
  let shared: Uint8Array | undefined;
  if (lock !== undefined && !isLeased) {
    if (containsKey(range, lock.shared) && !locks.isLeased(lock.shared)) shared = lock.shared;
    else if (!locks.covers(lock.shared, "key-share")) return undefined;
  }
  const hasWitness = keys.length > 0 || shared !== undefined || witness !== undefined;
  // Under a lease the guard only replaces the timestamp.
  const isGuarded = hasWitness && containsKey(range, guard.key) && (!isLeased || isClientVisible);
  if (!isGuarded && !isLeased) return undefined;
  const needsTimestamp = isClientVisible && !isGuarded;
  if (keys.length === 0 && !isGuarded) return { request: undefined, key, needsTimestamp };
  const request: LockedReadRequest = {
    type: "locked-read",
    transaction,
    guard: isGuarded ? guard : undefined,
    shared,
    keys,
    strength: lock?.strength ?? "update",
    witness,
    needsProof: isClientVisible,
  };
  return { request: state.withLockFields(request), key, needsTimestamp };
}

/** The keys that the tablet has to lock and read. undefined: the statement cannot be a locked read. */
function unknownKeys(statement: LockedRead, state: TransactionState): Uint8Array[] | undefined {
  const { keys, lock, isClientVisible } = statement;
  const { buffer, locks, keptValues } = state;
  if (keys.length > KEYS_MAX) return undefined;
  const unknown: Uint8Array[] = [];
  for (const key of keys) {
    if (buffer.get(key) === undefined) {
      if (lock === undefined) return undefined;
      const isKept = !isClientVisible && keptValues?.has(keyName(key)) === true && locks.covers(key, lock.strength);
      if (!isKept) unknown.push(key);
    } else if (lock !== undefined && !locks.covers(key, lock.strength)) return undefined;
  }
  return unknown;
}

/** Adds the locks of the response to the transaction. `request` and `response` are both absent or both present. */
export function takeLockedValues(
  statement: LockedRead,
  state: TransactionState,
  request?: LockedReadRequest,
  response: LockedValues = NO_ROWS,
): LockedReadEnd {
  if (request !== undefined) {
    const busy = addLocks(request, response, state);
    if (busy.length > 0) return statement.waitMs === 0 ? { type: "declined" } : { type: "busy", keys: busy };
    if (!addWitness(request, response, state)) return { type: "declined" };
  }
  let next = 0;
  const values = statement.keys.map((key) => {
    if (key !== request?.keys[next]) return (state.buffer.get(key) ?? useKeptValue(key, state)).value;
    const value = response.rows[next++]?.value;
    if (value !== undefined && statement.isClientVisible && request.strength !== "key-share")
      keepValue(key, value, state);
    return value;
  });
  // A write of the transaction may come from a locked read in any tablet.
  const isUnproved = !response.isProved || (next < values.length && state.isUnproved);
  return { type: "values", values, needsProof: statement.isClientVisible && isUnproved };
}

function keepValue(key: Uint8Array, value: Uint8Array, state: TransactionState): void {
  state.keptBytes += key.length + value.length;
  // A copy, because the value may be a part of a large message.
  if (state.keptBytes <= KEPT_BYTES_MAX) (state.keptValues ??= new Map()).set(keyName(key), new Uint8Array(value));
}

/** locked-read/kept-value */
function useKeptValue(key: Uint8Array, state: TransactionState): { readonly value: Uint8Array } {
  const [value, lock] = [state.keptValues?.get(keyName(key)), state.locks.granted(key)];
  assert(value !== undefined && lock !== undefined, "locked-read/kept-value: a row that was not requested is known");
  setWitness(lock, false, state);
  return { value };
}

/** locked-read/one-witness. An earlier witness of the key has the same grant (held-locks/first-grant). */
export function setWitness(lock: GrantedLock, isProved: boolean, { witnesses }: TransactionState): void {
  const known = witnesses.find((witness) => equalBytes(witness.lock.key, lock.key));
  if (known === undefined) witnesses.push({ lock, isProved });
  else known.isProved = isProved;
}

/**
 * After a wait for a single row, its grant has the value and becomes a witness of its own. That saves a round trip
 * while others wait for the row. undefined: the request has to be repeated.
 */
export function takeGrant(
  statement: LockedRead,
  state: TransactionState,
  { request, grant }: { readonly request: LockedReadRequest; readonly grant?: LockGrant },
): LockedReadEnd | undefined {
  // A guard needs a witness of the leader that checked it, and `key-share` does not exclude writers.
  if (request.guard !== undefined || request.keys.length > 1 || request.strength === "key-share") return undefined;
  if (grant?.value === undefined) return undefined; // locked-read/existing-rows
  const response = { type: "locked-values", shared: undefined, rows: [grant], isProved: false } as const;
  return takeLockedValues(statement, state, { ...request, witness: undefined }, response);
}

/** Returns the keys that are not locked. */
function addLocks(
  { shared, keys, strength }: LockedReadRequest,
  response: LockedValues,
  { locks }: TransactionState,
): readonly Uint8Array[] {
  if (shared !== undefined && response.shared !== undefined) locks.add(shared, "key-share", response.shared);
  const busy: Uint8Array[] = [];
  for (const [i, key] of keys.entries()) {
    const row = response.rows[i];
    if (row === undefined) busy.push(key);
    else locks.add(key, strength, row);
  }
  return busy;
}

/** locked-read/one-leader. False: the commit would check the grant of another leader than the one that responded. */
function addWitness(request: LockedReadRequest, response: LockedValues, state: TransactionState): boolean {
  const { isProved } = response;
  const known = state.witnesses.find(({ lock }) => lock === request.witness);
  if (known !== undefined) {
    known.isProved = isProved;
    return true;
  }
  const key = request.shared ?? request.keys[0];
  const lock = key && state.locks.granted(key);
  if (lock === undefined || lock.grant !== (response.shared ?? response.rows[0])?.grant) return false;
  setWitness(lock, isProved, state);
  return true;
}

/** locked-read/witness-validated: one validation in each tablet with a locked read that is not proved. */
export function proofOf({ id: transaction, witnesses, routing, ids, options }: TransactionState): RetriedKeysRequest {
  const unproved = witnesses.filter(({ isProved }) => !isProved).map(({ lock }) => lock);
  const at = startOf(transaction); // any timestamp works, because no read is validated
  const request = (keys: readonly Uint8Array[]): TabletRequest => {
    const names = new Set(keys.map(keyName));
    const locks = unproved.filter(({ key }) => names.has(keyName(key))).sort((a, b) => compareBytes(a.key, b.key));
    return { type: "validate", transaction, at, work: { writes: [], locks, absent: [], reads: [], snapshot: at } };
  };
  return new RetriedKeysRequest({ keys: unproved.map(({ key }) => key), request }, routing, ids, options);
}
