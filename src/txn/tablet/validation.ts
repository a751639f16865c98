/**
 * Validates that a transaction's work in this tablet can be committed at its timestamp. The leader checks it before it
 * proposes anything, and every replica checks it again when it applies the entry. Both checks are here, and use only
 * the replicated state.
 * Source  backward validation: Kung & Robinson 1981, section 3; versions and timestamps: Bernstein & Goodman 1983.
 *
 * validation/locked-version. The version that was seen under a lock is still the newest one. Only writes that do not
 *     conflict with the lock's strength may have come since.
 * validation/absent-key. A key that must be absent is absent, and no other transaction has an intent on it.
 * validation/read-ranges. Nothing was written in the ranges that were read, between the snapshot and the commit
 *     timestamp, and no other transaction has an intent there.
 * validation/newest-write. A write is newer than every version of its key, and no other transaction has an intent on
 *     the key.
 * validation/horizon. A transaction that began before the horizon is rejected, because it may have been aborted, and
 *     the record of that was deleted.
 * validation/stale-attempt. An attempt that has a rejection in this tablet, or is older than a later attempt or a
 *     decision, is rejected.
 *
 * Example for validation/read-ranges, write skew. Two doctors are on duty, and each may go home if the other one stays:
 *
 *   T1 at snapshot 10 reads a=on, b=on, writes a=off, and commits at 20.
 *   T2 at snapshot 10 reads a=on, b=on, and writes b=off. At 21 it validates its reads: a has a version at 20.
 *   T2 is rejected and retried. Without validation/read-ranges both would go home, though no key was written twice.
 */
import { ROW_UNITS, type SliceMeter, type Steps } from "../../base/slices.ts";
import { TIMESTAMP_MAX, type Timestamp } from "../../base/timestamp.ts";
import { containsKey, containsRange, isOneKey, type KeyRange, successor } from "../../keyspace/key-range.ts";
import type { TabletState, Version, VersionReader } from "../../keyspace/tablet-state.ts";
import { rankOf, ranksConflict, strengthsConflict } from "../lock-strength.ts";
import { runHolders, sealedWriter } from "../runs/run-records.ts";
import type { Attempt, LockStrength, TransactionId, Write } from "../tablet-protocol.ts";
import { startOf } from "../transaction-id.ts";
import { strengthOf, strengthOfWrite } from "./stored-value.ts";
import type { StoredWrite, TabletResult, Work } from "./tablet-command.ts";
import {
  decodeIntent,
  hasIntentOf,
  type Intent,
  intentOn,
  intentStrength,
  metadataOf,
  recordOf,
  rejectedAttempt,
} from "./transaction-records.ts";

/** A write before or after the log. */
export type KeyedWrite = Write | StoredWrite;

export interface ValidationInput {
  readonly transaction: TransactionId;
  /** undefined: a one-phase commit, or a validation without writes. */
  readonly attempt: Attempt | undefined;
  readonly at: Timestamp;
  readonly work: Work<KeyedWrite>;
}

export const YES: TabletResult = { type: "yes" };
export const FORBIDDEN: TabletResult = { type: "no", rejection: { type: "forbidden" } };
const FORGOTTEN: TabletResult = { type: "forgotten" };

/** Undefined: it can be committed. `yes`: it is prepared or committed already. All keys must be in `state.range`. */
export function validate(state: TabletState, input: ValidationInput): TabletResult | undefined {
  const { transaction, attempt, at, work } = input;
  const first = work.writes[0];
  // With the bound, a look-up skips the segments of older versions.
  const newest = first && state.latest(first.key, work.writes.length < BULK_WRITES ? at : undefined);
  const early = checkAge(state, input, newest);
  if (early !== undefined) return early;
  // Scanning a range is expensive if it has rows, and the first key already shows that.
  const untouched = newest === undefined ? untouchedRange(state, work.writes) : undefined;
  let own = 0;
  for (const { key } of untouched === undefined ? work.writes : NO_WRITES) {
    const intent = intentOn(state, key);
    if (intent === undefined) continue;
    if (intent.transaction !== transaction) return blockedBy(key, intent);
    // validation/stale-attempt: no one-phase commit after a prepare, because recovery may have aborted that attempt.
    if (attempt === undefined || intent.attempt > attempt) return FORBIDDEN;
    if (intent.attempt === attempt) {
      if (intent.at !== at) return FORBIDDEN;
      own++;
    }
  }
  if (own > 0 && own === work.writes.length) return YES;
  const held = state.runs.length === 0 ? undefined : checkRuns(state, transaction, at, work);
  const verdict = held ?? checkReads(state, transaction, at, work, untouched);
  return verdict ?? (untouched === undefined ? checkWrites(state, at, work, newest) : undefined);
}

/** The length of the longest list of the work. */
export function rowsOfWork({ writes, locks, absent, reads }: Work<KeyedWrite>): number {
  return Math.max(writes.length, locks.length, absent.length, reads.length);
}

/**
 * Time-sliced `validate`; the state must not change between slices. Work can be committed if each of its parts can.
 * Otherwise the whole work is validated in one step for the verdict. That is rare, because the leader has already
 * checked it.
 */
export function* validateInSlices(
  state: TabletState,
  input: ValidationInput,
  meter: SliceMeter,
): Steps<TabletResult | undefined> {
  const { work } = input;
  const rows = rowsOfWork(work);
  const partRows = Math.ceil(meter.units / ROW_UNITS);
  if (rows <= partRows) return validate(state, input);
  for (let from = 0; from < rows; from += partRows) {
    const cut = <T>(list: readonly T[]): readonly T[] => list.slice(from, from + partRows);
    const { writes, locks, absent, reads, snapshot } = work;
    const part = { writes: cut(writes), locks: cut(locks), absent: cut(absent), reads: cut(reads), snapshot };
    if (validate(state, { ...input, work: part }) !== undefined) return validate(state, input);
    if (meter.spend(partRows * ROW_UNITS)) yield;
  }
  return undefined;
}

/** From this many writes on, one scan of their range is cheaper than a lookup per key. */
export const BULK_WRITES = 32;
const NO_WRITES: readonly KeyedWrite[] = [];

/**
 * Returns the range from the first to the last written key, if nothing was ever written there. Then no write of a bulk
 * load conflicts with a version or an intent, and no key needs a lookup. undefined: the range is not empty, or there
 * are too few writes.
 */
function untouchedRange(state: TabletState, writes: readonly KeyedWrite[]): KeyRange | undefined {
  const [first, last] = [writes[0], writes.at(-1)];
  if (writes.length < BULK_WRITES || first === undefined || last === undefined) return undefined;
  const range: KeyRange = { from: first.key, to: successor(last.key) };
  for (const _ of state.scan(range, { at: TIMESTAMP_MAX, withDeleted: true, limit: 1 })) return undefined;
  for (const _ of state.rows("intent", range)) return undefined;
  return range;
}

/** validation/horizon, validation/stale-attempt, and work that was prepared or committed before. */
function checkAge(
  state: TabletState,
  { transaction, attempt, at, work }: ValidationInput,
  newest: Version | undefined,
): TabletResult | undefined {
  const { horizon } = state;
  if (at <= horizon) return attempt === undefined && work.writes.length > 0 ? FORGOTTEN : FORBIDDEN;
  const first = work.writes[0];
  // Timestamps are unique, so a version at this timestamp is the transaction's own, and its other writes came with it.
  if (first !== undefined && newest !== undefined && newest.timestamp >= at) {
    if (state.get(first.key, at)?.timestamp === at) return YES;
  }
  if (startOf(transaction) < horizon || (work.reads.length > 0 && work.snapshot < horizon)) return FORBIDDEN;
  if (attempt === undefined) return undefined;
  if (rejectedAttempt(state, transaction) >= attempt) return FORBIDDEN;
  const record = recordOf(state, transaction)?.state;
  if (record === undefined) return undefined;
  if (record.type === "staging") return record.attempt > attempt ? FORBIDDEN : undefined;
  return record.type === "committed" && record.attempt === attempt && record.at === at ? YES : FORBIDDEN;
}

/**
 * True if a stage finds its intents here, but not its record: they were prepared when the anchor was in another tablet,
 * or in the plain form. False for a late second delivery after the transaction was resolved: it has no intents any
 * more, and must not leave a record.
 */
export function lacksRecord(
  state: TabletState,
  { transaction, attempt, work }: Pick<ValidationInput, "transaction" | "work"> & { readonly attempt: Attempt },
): boolean {
  const first = work.writes[0];
  if (first === undefined || !hasIntentOf(state, transaction, first.key)) return false;
  const record = recordOf(state, transaction)?.state;
  return record === undefined || (record.type === "staging" && record.attempt < attempt);
}

/** run/is-lock, run/sealed-blocks-reads. A key that must be absent is also written or read. */
function checkRuns(
  state: TabletState,
  transaction: TransactionId,
  at: Timestamp,
  { writes, locks, reads }: Work<KeyedWrite>,
): TabletResult | undefined {
  for (const held of [...writes, ...locks]) {
    const rank = rankOf("value" in held ? strengthOfWrite(held) : held.strength);
    for (const holder of runHolders(state, held.key, transaction))
      if (ranksConflict(holder.rank, rank)) return blockedBy(held.key, holder);
  }
  for (const range of reads) {
    const writer = sealedWriter(state, range, at, transaction);
    if (writer !== undefined) return blockedBy(writer.key, writer);
  }
  return undefined;
}

/** Validates locks, absent keys and reads. `untouched`: a range without versions and intents. */
function checkReads(
  state: TabletState,
  transaction: TransactionId,
  at: Timestamp,
  { locks: allLocks, absent: allAbsent, reads, snapshot }: Work<KeyedWrite>,
  untouched?: KeyRange,
): TabletResult | undefined {
  const locks = untouched === undefined ? allLocks : allLocks.filter(({ key }) => !containsKey(untouched, key));
  const absent = untouched === undefined ? allAbsent : allAbsent.filter((key) => !containsKey(untouched, key));
  for (const { key, strength } of locks) {
    const intent = foreignIntent(state, transaction, key, strength);
    if (intent !== undefined) return blockedBy(key, intent);
  }
  for (const key of absent) {
    const intent = foreignIntent(state, transaction, key, "update");
    if (intent !== undefined) return blockedBy(key, intent);
  }
  for (const { key, strength, seen } of locks) {
    const newest = state.latest(key, (seen + 1) as Timestamp); // only a bound, so it may exceed TIMESTAMP_MAX
    if (newest !== undefined && newest.timestamp > seen && !onlyCompatibleWrites(state, key, strength, newest, seen))
      return changed(key);
  }
  let later: Timestamp | undefined;
  for (const key of absent) {
    const newest = state.latest(key);
    if (newest === undefined) continue;
    if (newest.timestamp >= at) later = later === undefined || newest.timestamp > later ? newest.timestamp : later;
    else if (newest.value !== undefined) return changed(key);
  }
  for (const range of reads) {
    const key = state.changed(range, snapshot, at);
    if (key !== undefined) return changed(key);
    const found = foreignIntentIn(state, transaction, range, at);
    if (found !== undefined) return blockedBy(found.key, found.intent);
  }
  return later === undefined ? undefined : { type: "write-too-old", after: later };
}

/** validation/newest-write without the intents. `first`: the newest version of the first key. */
function checkWrites(
  state: VersionReader,
  at: Timestamp,
  { writes }: Work<KeyedWrite>,
  first: Version | undefined,
): TabletResult | undefined {
  let later: Timestamp | undefined;
  for (let i = 0; i < writes.length; i++) {
    const newest = i === 0 ? first : state.latest((writes[i] as KeyedWrite).key, at); // in bounds
    if (newest === undefined || newest.timestamp < at) continue;
    if (later === undefined || newest.timestamp > later) later = newest.timestamp;
  }
  return later === undefined ? undefined : { type: "write-too-old", after: later };
}

/** validation/locked-version: true if all versions above `seen` are of writes that do not conflict with the lock. */
export function onlyCompatibleWrites(
  state: TabletState,
  key: Uint8Array,
  strength: LockStrength,
  newest: Version,
  seen: Timestamp,
): boolean {
  let version: Version | undefined = newest;
  while (version !== undefined && version.timestamp > seen) {
    if (strengthsConflict(strength, strengthOf(version.value))) return false;
    const before = (version.timestamp - 1) as Timestamp; // above `seen`, so not negative
    if (before < state.horizon) return false; // older versions may be garbage collected
    version = state.get(key, before);
  }
  // The key existed when it was locked. If no version of that time is left, it was deleted in between.
  return version !== undefined || seen === 0;
}

function foreignIntent(
  state: TabletState,
  transaction: TransactionId,
  key: Uint8Array,
  strength: LockStrength,
): Intent | undefined {
  const intent = intentOn(state, key);
  if (intent === undefined || intent.transaction === transaction) return undefined;
  return strengthsConflict(strength, intentStrength(intent)) ? intent : undefined;
}

/** Another transaction's intent in `range` with a timestamp up to `at`. */
function foreignIntentIn(
  state: TabletState,
  transaction: TransactionId,
  range: KeyRange,
  at: Timestamp,
): { readonly key: Uint8Array; readonly intent: Intent } | undefined {
  if (isOneKey(range)) {
    // Much cheaper than a scan
    const intent = containsKey(state.range, range.from) ? intentOn(state, range.from) : undefined;
    const isForeign = intent !== undefined && intent.transaction !== transaction && intent.at <= at;
    return isForeign ? { key: range.from, intent } : undefined;
  }
  for (const [key, bytes] of state.rows("intent", range)) {
    const intent = decodeIntent(bytes);
    if (intent.transaction !== transaction && intent.at <= at) return { key, intent };
  }
  return undefined;
}

/** True if every key and range of the work is in this tablet. */
export function isWithin(range: KeyRange, { writes, locks, absent, reads }: Work<KeyedWrite>): boolean {
  for (const { key } of writes) if (!containsKey(range, key)) return false;
  for (const { key } of locks) if (!containsKey(range, key)) return false;
  for (const key of absent) if (!containsKey(range, key)) return false;
  for (const read of reads) if (!containsRange(range, read)) return false;
  return true;
}

/** The response for a key or range of another tablet. A tablet that was merged into its neighbour has no keys. */
export function wrongTablet(
  state: TabletState,
  isMerged = false,
): Extract<TabletResult, { readonly type: "wrong-tablet" }> {
  const { range } = state;
  const { epoch } = metadataOf(state);
  if (!isMerged) return { type: "wrong-tablet", range, epoch };
  return { type: "wrong-tablet", range: { from: range.from, to: range.from }, epoch: epoch + 1 };
}

// Results outlive the entry's bytes, so they copy keys.

function blockedBy(key: Uint8Array, { transaction }: Pick<Intent, "transaction">): TabletResult {
  return { type: "no", rejection: { type: "intent", key: key.slice(), holder: transaction } };
}

function changed(key: Uint8Array): TabletResult {
  return { type: "no", rejection: { type: "changed", key: key.slice() } };
}
