/**
 * etcd's transactions: comparisons decide which of two lists of operations is executed, under one main revision.
 * Source  the protocol and the behaviour of etcd 3.4.
 *
 * - All comparisons see the state before the transaction, including those of nested transactions.
 * - Everything that can fail is checked before the first write. So a transaction is atomic.
 * - A read sees the earlier writes of the same transaction.
 */
import { assert } from "../../base/assert.ts";
import { compareBytes, EMPTY_BYTES } from "../../base/bytes.ts";
import { INSPECT_UNITS, ROW_UNITS, runToEnd, type SliceMeter, type Steps, unlimited } from "../../base/slices.ts";
import type { EtcdErrorCode } from "../etcd-error.ts";
import {
  type Compare,
  CompareResult,
  CompareTarget,
  type DeleteRangeRequest,
  type KeyValue,
  type PutRequest,
  RangeRequest,
  type RequestOp,
  type ResponseHeader,
  type ResponseOp,
  type TxnRequest,
  type TxnResponse,
} from "../messages.ts";
import type { LeaseTable } from "./lease-table.ts";
import { type KeyVersion, type Mvcc, STOP } from "./mvcc.ts";
import { FOUND_BYTES_MAX, findInSlices } from "./range.ts";

export type TxnResult =
  | { readonly type: "txn"; readonly revision: number; readonly response: TxnResponse }
  | { readonly type: "error"; readonly error: EtcdErrorCode };

/** True if no branch writes, including nested transactions. Such a transaction needs no log entry. */
export function isReadOnly(request: TxnRequest): boolean {
  const reads = (op: RequestOp): boolean =>
    op.request === undefined ||
    op.request.type === "requestRange" ||
    (op.request.type === "requestTxn" && isReadOnly(op.request.value));
  return request.success.every(reads) && request.failure.every(reads);
}

/** True if a branch contains a put, including nested transactions. Such a transaction is rejected on a full disk. */
export function hasPut(request: TxnRequest): boolean {
  const puts = (op: RequestOp): boolean =>
    op.request?.type === "requestPut" || (op.request?.type === "requestTxn" && hasPut(op.request.value));
  return request.success.some(puts) || request.failure.some(puts);
}

/** The branch that the comparisons have chosen, and the choices of the nested transactions in it. */
interface Choice {
  readonly succeeded: boolean;
  readonly ops: readonly RequestOp[];
  /** By index in `ops`, for the operations that are nested transactions. */
  readonly nested: ReadonlyMap<number, Choice>;
}

interface Context {
  readonly mvcc: Mvcc;
  readonly meter: SliceMeter;
  /** The revision that reads see. Within a transaction that writes it is one higher after the first change. */
  readonly now: () => number;
  /** Reads may name revisions between these two. */
  readonly newest: number;
  readonly oldest: number;
}

type Leases = Pick<LeaseTable, "get">;

/** Executes a transaction. `leases` is needed to check that the leases of puts exist. */
export function* executeTxn(mvcc: Mvcc, leases: Leases, request: TxnRequest, meter: SliceMeter): Steps<TxnResult> {
  const { revision: newest, compactRevision: oldest } = mvcc;
  const context: Context = { mvcc, meter, now: () => mvcc.readRevision, newest, oldest };
  const choice = yield* choose(context, request);
  const error = checkPuts(mvcc, leases, choice) ?? checkReads(context, choice) ?? (yield* checkFound(context, choice));
  if (error !== undefined) return { type: "error", error }; // puts come first: when both fail, etcd reports the put
  mvcc.begin();
  const response = yield* run(context, choice);
  const revision = mvcc.commit();
  return { type: "txn", revision, response };
}

/** `readTxnInSlices` without yielding. */
export function readTxn(mvcc: Mvcc, request: TxnRequest): TxnResult {
  return runToEnd(readTxnInSlices(mvcc, request, unlimited));
}

/** Executes a transaction that `isReadOnly`, on any fresh replica. It sees the state as of its first slice. */
export function* readTxnInSlices(mvcc: Mvcc, request: TxnRequest, meter: SliceMeter): Steps<TxnResult> {
  const { readRevision: revision, compactRevision: oldest } = mvcc;
  const context: Context = { mvcc, meter, now: () => revision, newest: revision, oldest };
  const release = mvcc.hold(oldest);
  try {
    const choice = yield* choose(context, request);
    const error = checkReads(context, choice) ?? (yield* checkFound(context, choice));
    if (error !== undefined) return { type: "error", error };
    return { type: "txn", revision, response: yield* run(context, choice) };
  } finally {
    release();
  }
}

function* choose(context: Context, request: TxnRequest): Steps<Choice> {
  let succeeded = true;
  for (const compare of request.compare) {
    succeeded = yield* holds(context, compare);
    if (!succeeded) break;
  }
  const ops = succeeded ? request.success : request.failure;
  const nested = new Map<number, Choice>();
  for (const [i, op] of ops.entries()) {
    if (op.request?.type === "requestTxn") nested.set(i, yield* choose(context, op.request.value));
  }
  return { succeeded, ops, nested };
}

function* holds({ mvcc, meter, now }: Context, compare: Compare): Steps<boolean> {
  let isEmpty = true;
  let allMatch = true;
  const visit = (location: KeyVersion): number => {
    isEmpty = false;
    allMatch = related(compare, orderOf(mvcc, compare, location));
    if (!allMatch) return STOP;
    return compare.target === CompareTarget.VALUE ? ROW_UNITS : INSPECT_UNITS;
  };
  yield* mvcc.visitInSlices(mvcc.keyRange(compare.key, compare.rangeEnd), now(), visit, meter);
  if (!isEmpty) return allMatch;
  // A missing key has the version 0 and the revisions 0, but no value. So a comparison of its value fails.
  return compare.target !== CompareTarget.VALUE && related(compare, orderOf(mvcc, compare, undefined));
}

function related(compare: Compare, order: number): boolean {
  switch (compare.result) {
    case CompareResult.EQUAL:
      return order === 0;
    case CompareResult.GREATER:
      return order > 0;
    case CompareResult.LESS:
      return order < 0;
    case CompareResult.NOT_EQUAL:
      return order !== 0;
    default:
      return true; // an unknown relation, which etcd also treats as true
  }
}

/** Negative, 0 or positive if the key's attribute is less than, equal to or greater than the operand (default 0). */
function orderOf(mvcc: Mvcc, compare: Compare, found: KeyVersion | undefined): number {
  const operand = compare.targetUnion;
  // The entry has the attributes of the newest revision only; those of an older one are in its record.
  const state = found === undefined || found.location === found.entry ? found?.entry : mvcc.read(found);
  switch (compare.target) {
    case CompareTarget.VERSION:
      return (state?.version ?? 0) - (operand?.type === "version" ? operand.value : 0);
    case CompareTarget.CREATE:
      return (state?.createRevision ?? 0) - (operand?.type === "createRevision" ? operand.value : 0);
    case CompareTarget.MOD:
      return (found?.location.main ?? 0) - (operand?.type === "modRevision" ? operand.value : 0);
    case CompareTarget.VALUE: {
      const value = found === undefined ? EMPTY_BYTES : mvcc.read(found).value;
      return compareBytes(value, operand?.type === "value" ? operand.value : EMPTY_BYTES);
    }
    case CompareTarget.LEASE: {
      const held = state?.lease ?? 0n;
      const expected = operand?.type === "lease" ? operand.value : 0n;
      return held < expected ? -1 : held > expected ? 1 : 0;
    }
    default:
      return 0;
  }
}

function checkPuts(mvcc: Mvcc, leases: Leases, choice: Choice): EtcdErrorCode | undefined {
  for (const [i, op] of choice.ops.entries()) {
    const nested = choice.nested.get(i);
    if (nested !== undefined) {
      const error = checkPuts(mvcc, leases, nested);
      if (error !== undefined) return error;
    }
    if (op.request?.type !== "requestPut") continue;
    const put = op.request.value;
    if (put.ignoreValue || put.ignoreLease) {
      const { count } = mvcc.select(mvcc.keyRange(put.key, EMPTY_BYTES), 0, 0, { countOnly: true });
      if (count === 0) return "KEY_NOT_FOUND";
    }
    if (put.lease !== 0n && leases.get(put.lease) === undefined) return "LEASE_NOT_FOUND";
  }
  return undefined;
}

function checkReads(context: Context, choice: Choice): EtcdErrorCode | undefined {
  for (const [i, op] of choice.ops.entries()) {
    const nested = choice.nested.get(i);
    if (nested !== undefined) {
      const error = checkReads(context, nested);
      if (error !== undefined) return error;
    }
    if (op.request?.type !== "requestRange" || op.request.value.revision === 0) continue;
    const { revision } = op.request.value;
    if (revision > context.newest) return "FUTURE_REVISION";
    if (revision < context.oldest) return "COMPACTED";
  }
  return undefined;
}

/** Checks the total size of the reads' results. It executes the reads for that only if they match many keys. */
function* checkFound({ mvcc, meter, now }: Context, choice: Choice): Steps<EtcdErrorCode | undefined> {
  const reads = readsOf(choice);
  let count = 0;
  for (const { key, rangeEnd, revision } of reads) {
    const at = revision <= 0 ? now() : revision;
    const options = { countOnly: true };
    count += (yield* mvcc.selectInSlices(mvcc.keyRange(key, rangeEnd), at, 0, options, meter)).count;
  }
  const ownBytes = yield* ownWritesRead(choice, reads, meter);
  if (count <= SMALL_KEYS && ownBytes <= SMALL_OWN_BYTES) return undefined;
  let bytesMax = FOUND_BYTES_MAX - ownBytes;
  for (const read of reads) {
    const result = yield* findInSlices(mvcc, read, meter, { now: now(), bytesMax });
    if (result.type === "error") return result.error;
    bytesMax -= result.foundBytes;
  }
  return undefined;
}

/** This many keys never exceed the limit, because each value came in one request of at most 1.5 MiB by default. */
const SMALL_KEYS = 128;

/** The rest of the limit after `SMALL_KEYS` values. */
const SMALL_OWN_BYTES = 64 * 1024 * 1024;

/**
 * An upper bound on the bytes that the reads find in the transaction's own puts, which are not in the store yet. With
 * nested transactions, a request can put one large value and then read it thousands of times.
 */
function* ownWritesRead(choice: Choice, reads: readonly RangeRequest[], meter: SliceMeter): Steps<number> {
  if (reads.length === 0) return 0;
  const puts = putsOf(choice);
  const estimate = reads.length * puts.reduce((sum, { key, value }) => sum + key.length + value.length, 0);
  if (estimate <= SMALL_OWN_BYTES) return estimate;
  let bytes = 0;
  for (const { key: from, rangeEnd: to } of reads) {
    const isOpen = to.length === 1 && to[0] === 0;
    for (const { key, value } of puts) {
      const order = compareBytes(key, from);
      const isFound = to.length === 0 ? order === 0 : order >= 0 && (isOpen || compareBytes(key, to) < 0);
      if (isFound) bytes += key.length + value.length;
    }
    if (meter.spend(puts.length * INSPECT_UNITS)) yield;
  }
  return bytes;
}

function putsOf(choice: Choice): PutRequest[] {
  return choice.ops.flatMap(({ request }, i) => {
    const nested = choice.nested.get(i);
    if (nested !== undefined) return putsOf(nested);
    return request?.type === "requestPut" ? [request.value] : [];
  });
}

/** The reads in the chosen branches, including puts and deletions that return the previous values. */
function readsOf(choice: Choice): RangeRequest[] {
  return choice.ops.flatMap(({ request }, i) => {
    const nested = choice.nested.get(i);
    if (nested !== undefined) return readsOf(nested);
    if (request?.type === "requestRange") return request.value.countOnly ? [] : [request.value];
    if (request?.type === "requestPut" && request.value.prevKv) return [RangeRequest.make({ key: request.value.key })];
    if (request?.type !== "requestDeleteRange" || !request.value.prevKv) return [];
    const { key, rangeEnd } = request.value;
    return [RangeRequest.make({ key, rangeEnd })];
  });
}

/** Headers inside a transaction contain only the revision, which is 0 for a nested transaction. */
function header(revision: number): ResponseHeader {
  return { clusterId: 0n, memberId: 0n, revision, raftTerm: 0 };
}

function* run(context: Context, choice: Choice): Steps<TxnResponse> {
  const responses: ResponseOp[] = [];
  for (const [i, op] of choice.ops.entries()) {
    responses.push({ response: yield* runOp(context, op, choice.nested.get(i)) });
  }
  return { header: header(0), succeeded: choice.succeeded, responses };
}

function* runOp(context: Context, op: RequestOp, nested: Choice | undefined): Steps<ResponseOp["response"]> {
  const { mvcc, meter, now } = context;
  switch (op.request?.type) {
    case undefined:
      return undefined;
    case "requestRange": {
      // The size was already checked, before the writes that this read may see.
      const bytesMax = Number.POSITIVE_INFINITY;
      const result = yield* findInSlices(mvcc, op.request.value, meter, { now: now(), bytesMax });
      assert(result.type === "range", "the reads of a transaction were checked before", { result });
      const { revision, kvs, more, count } = result;
      // A range has counted its rows
      if (op.request.value.rangeEnd.length === 0 && meter.spend(result.foundBytes)) yield;
      return { type: "responseRange", value: { header: header(revision), kvs, more, count } };
    }
    case "requestPut": {
      const put = op.request.value;
      const needsPrevious = put.prevKv || put.ignoreValue || put.ignoreLease;
      const keys = mvcc.keyRange(put.key, EMPTY_BYTES);
      const previous = needsPrevious ? mvcc.select(keys, 0, 0, { countOnly: false }).kvs[0] : undefined;
      const value = put.ignoreValue ? (previous?.value ?? EMPTY_BYTES) : put.value;
      mvcc.put(put.key, value, put.ignoreLease ? (previous?.lease ?? 0n) : put.lease);
      if (put.ignoreValue && meter.spend(value.length)) yield; // the size of the request does not bound this copy
      const prevKv = put.prevKv ? previous : undefined;
      return { type: "responsePut", value: { header: header(now()), prevKv } };
    }
    case "requestDeleteRange": {
      const { deleted, prevKvs } = yield* deleteInSlices(mvcc, op.request.value, meter);
      return { type: "responseDeleteRange", value: { header: header(now()), deleted, prevKvs } };
    }
    case "requestTxn":
      return nested === undefined ? undefined : { type: "responseTxn", value: yield* run(context, nested) };
  }
}

/** Within a transaction: deletes the keys of a range, and returns them if requested. */
export function* deleteInSlices(
  mvcc: Mvcc,
  request: DeleteRangeRequest,
  meter: SliceMeter,
): Steps<{ readonly deleted: number; readonly prevKvs: readonly KeyValue[] }> {
  const keys = mvcc.keyRange(request.key, request.rangeEnd);
  const prevKvs = request.prevKv
    ? (yield* mvcc.selectInSlices(keys, mvcc.readRevision, 0, { countOnly: false }, meter)).kvs
    : [];
  return { deleted: yield* mvcc.deleteRange(keys, meter), prevKvs };
}
