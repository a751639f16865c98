/**
 * Checks a request before it may enter the log, where a malformed one would fail an assertion on every replica: order,
 * sizes, and required parts. The gateway has checked too, but a tablet must not depend on that.
 * Source  Saltzer, Reed & Clark 1984 (end-to-end arguments).
 */
import { compareBytes } from "../../base/bytes.ts";
import { containsRange } from "../../keyspace/key-range.ts";
import type { TabletRequest, TabletWork } from "../tablet-protocol.ts";
import { startOf } from "../transaction-id.ts";
import { hasLongBound, type TxnLimits } from "../txn-limits.ts";

/** Returns why the request is malformed, or undefined if it is well formed. */
export function requestError(request: TabletRequest, limits: TxnLimits): string | undefined {
  const { keyBytesMax } = limits;
  const isLong = (key: Uint8Array): boolean => key.length > keyBytesMax;
  switch (request.type) {
    case "read":
    case "unlock":
    case "resolve":
      return request.keys.some(isLong) ? LONG_KEY : undefined;
    case "forbid":
      if (!isAttempt(request.attempt)) return ATTEMPT;
      return request.keys.length === 0 ? "it names no key" : request.keys.some(isLong) ? LONG_KEY : undefined;
    case "scan":
    case "compute":
      if (hasLongBound(request.range, keyBytesMax)) return LONG_KEY;
      return isPositive(request.limit) ? undefined : LIMIT;
    case "clear-range":
    case "find-prepared":
    case "mark-prepared":
      return hasLongBound(request.range, keyBytesMax) ? LONG_KEY : undefined;
    case "scan-ranges": {
      const { scans, rowsMax } = request;
      if (scans.some(({ range }) => hasLongBound(range, keyBytesMax))) return LONG_KEY;
      if (scans.length === 0) return "it names no range";
      return isPositive(rowsMax) && scans.every(({ limit }) => isPositive(limit)) ? undefined : LIMIT;
    }
    case "try-locks":
      return request.locks.some(({ key }) => isLong(key)) ? LONG_KEY : undefined;
    case "lock":
    case "overtake":
    case "draw":
      return isLong(request.key) ? LONG_KEY : undefined;
    case "locked-read":
      return [request.guard?.key, request.shared, ...request.keys].some((key) => key !== undefined && isLong(key))
        ? LONG_KEY
        : undefined;
    case "validate":
      return request.work.writes.length > 0 ? "work that is only validated writes" : workError(request.work, limits);
    case "one-phase-commit":
      return request.work.writes.length === 0 ? "it writes nothing" : workError(request.work, limits);
    case "prepare":
    case "stage":
      if (!isAttempt(request.attempt)) return ATTEMPT;
      if (isLong(request.anchor)) return LONG_KEY;
      if (request.type === "stage" && request.keys.some(isLong)) return LONG_KEY;
      return request.work.writes.length === 0 ? "it writes nothing" : workError(request.work, limits);
    case "decide":
      if (request.decision.type === "committed" && !isAttempt(request.decision.attempt)) return ATTEMPT;
      return isLong(request.anchor) ? LONG_KEY : undefined;
    case "inquire":
    case "heartbeat":
      return isLong(request.anchor) ? LONG_KEY : undefined;
    case "flush":
      if (request.segment.length > limits.transactionBytesMax + SEGMENT_OVERHEAD_BYTES)
        return "its rows are over the limit";
      return isLong(request.anchor) ? LONG_KEY : isAttempt(request.attempt) ? undefined : ATTEMPT;
    case "discard":
    case "seal-run":
      return isAttempt(request.attempt) ? undefined : ATTEMPT;
    case "prepare-run":
      if (!request.reads.every((read) => containsRange(request.range, read))) return "a read is outside its range";
      return isLong(request.anchor) ? LONG_KEY : isAttempt(request.attempt) ? undefined : ATTEMPT;
    case "resolve-run": {
      const { decision, transaction } = request;
      return decision.type === "committed" && decision.at <= startOf(transaction)
        ? "it commits before its start"
        : undefined;
    }
    case "watch":
      if (request.keys.length > limits.watchKeysMax) return "it watches too many keys";
      return request.keys.some(({ key, to = key }) => isLong(key) || isLong(to)) ? LONG_KEY : undefined;
  }
}

/** A piece of a flush ends after the key with which it is full. */
const SEGMENT_OVERHEAD_BYTES = 4 * 1024 * 1024;
const LONG_KEY = "a key is over the limit";
const LIMIT = "its limit is no positive number";
const ATTEMPT = "attempts count from 1";

const isPositive = (count: number): boolean => Number.isSafeInteger(count) && count >= 1;
const isAttempt = isPositive;

export function workError({ writes, locks, absent, reads }: TabletWork, limits: TxnLimits): string | undefined {
  const { keyBytesMax, valueBytesMax, transactionBytesMax } = limits;
  let bytes = 0;
  let before: Uint8Array | undefined;
  for (const { key, value } of writes) {
    if (key.length > keyBytesMax) return LONG_KEY;
    if (before !== undefined && compareBytes(before, key) >= 0) return "its writes are not in the order of keys";
    before = key;
    bytes += key.length;
    if (value === undefined) continue;
    if (value.length > valueBytesMax) return "a value is over the limit";
    bytes += value.length;
  }
  before = undefined;
  for (const { key } of locks) {
    if (key.length > keyBytesMax) return LONG_KEY;
    if (before !== undefined && compareBytes(before, key) >= 0) return "its locks are not in the order of keys";
    before = key;
    bytes += key.length;
  }
  for (const key of absent) {
    if (key.length > keyBytesMax) return LONG_KEY;
    bytes += key.length;
  }
  for (const { from, to } of reads) {
    if (hasLongBound({ from, to }, keyBytesMax)) return LONG_KEY;
    bytes += from.length + (to?.length ?? 0);
  }
  return bytes > transactionBytesMax ? "the transaction is over the limit" : undefined;
}
