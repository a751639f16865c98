/**
 * Single steps of a statement as synchronous calls on a leader in this process (`txn/local`). DDL takes about a dozen
 * locks that are nearly always free, and a general step costs ten times as much.
 *
 * local-steps/or-general. A step that cannot be served without waiting for a lock leaves no trace, and returns
 *     undefined. The caller then sends the general step, which has the timeouts and the deadlock detection.
 */
import { assert } from "../../base/assert.ts";
import type { LockStrength } from "../../txn/tablet-protocol.ts";
import type { LocalCalls, PlainWrite, Resume } from "../../txn/transaction-service.ts";
import { andThen, type MaybePromise } from "../maybe-promise.ts";
import type { StoredValues } from "./statement-reads.ts";
import { outcomeError, storageError } from "./storage-errors.ts";

/** The part of `SqlTransaction` that local steps use. */
export interface LocalOwner {
  beginLocal(): LocalCalls | undefined;
  hasLockedLocally(hasWritten: boolean): void;
}

/** A local statement does not flush, so larger steps are general ones. */
const KEYS_MAX = 64;
const BYTES_MAX = 128 * 1024;

/** Locks the keys, and returns their newest values. Unless `usesValues`, only the commit confirms those. */
export function lockLocally(
  owner: LocalOwner,
  keys: readonly Uint8Array[],
  strength: LockStrength,
  usesValues: boolean,
): MaybePromise<StoredValues | undefined> {
  const local = keys.length <= KEYS_MAX ? owner.beginLocal() : undefined;
  if (local === undefined) return undefined;
  const values: (Uint8Array | undefined)[] = [];
  for (const key of keys) {
    const value = local.lockKey(key, strength);
    if (typeof value === "string") {
      local.leave();
      return undefined;
    }
    values.push(value);
  }
  return andThen(finish(local, usesValues), (isDone) => (isDone ? values : undefined));
}

/** Buffers writes that need no lock. False: nothing was written. */
export function writeLocally(owner: LocalOwner, writes: readonly PlainWrite[]): MaybePromise<boolean> {
  let bytes = 0;
  for (const { key, value } of writes) bytes += key.length + (value?.length ?? 0);
  const local = writes.length <= KEYS_MAX && bytes <= BYTES_MAX ? owner.beginLocal() : undefined;
  if (local === undefined) return false;
  for (const { key, value, strength = "update", isNew } of writes) local.put(key, value, strength, isNew);
  return andThen(finish(local, false), (isDone) => {
    if (isDone) owner.hasLockedLocally(true);
    return isDone;
  });
}

/** True if the key has a value, and no other transaction has locked it for a change. False: that is unknown. */
export function isUnlocked(owner: LocalOwner, key: Uint8Array): boolean {
  const local = owner.beginLocal();
  const value = local?.reserve(key);
  local?.leave();
  return typeof value === "object";
}

/** False: the transaction has undone the step. */
function finish(local: LocalCalls, showsValues: boolean): MaybePromise<boolean> {
  let resume: Resume | undefined;
  if (local.finish(showsValues, (resumption) => resume?.(resumption))) return true;
  return new Promise((resolve, reject) => {
    resume = (resumption) => {
      if (typeof resumption === "string") return resolve(resumption === "ready");
      if (resumption instanceof Error) return reject(storageError(resumption));
      assert(resumption.type !== "committed", "a step ends before its transaction commits");
      reject(outcomeError(resumption));
    };
  });
}
