/**
 * Stateless validation of requests. It runs before a request is proposed or read.
 * Source  the request checks of etcd 3.4, in the same order, so that a request with two errors is rejected for the same
 *         one.
 */
import { partitionPoint } from "../base/partition-point.ts";
import type { EtcdErrorCode } from "./etcd-error.ts";
import type { DeleteRangeRequest, PutRequest, RangeRequest, RequestOp, TxnRequest } from "./messages.ts";

type Check = EtcdErrorCode | undefined;
type Name = (bytes: Uint8Array) => string;

export function checkRange(request: RangeRequest): Check {
  return request.key.length === 0 ? "EMPTY_KEY" : undefined;
}

export function checkPut(request: PutRequest): Check {
  if (request.key.length === 0) return "EMPTY_KEY";
  if (request.ignoreValue && request.value.length > 0) return "VALUE_PROVIDED";
  if (request.ignoreLease && request.lease !== 0n) return "LEASE_PROVIDED";
  return undefined;
}

export function checkDeleteRange(request: DeleteRangeRequest): Check {
  return request.key.length === 0 ? "EMPTY_KEY" : undefined;
}

/** `latin1` turns the bytes of a key into a string with the same order. */
export function checkTxn(request: TxnRequest, operationsMax: number, latin1: Name): Check {
  return checkOperations(request, operationsMax) ?? checkKeys(request, latin1);
}

/**
 * A transaction is two levels of protobuf. Its result is stored in checkpoints, inside other messages, and must stay
 * within the 100 levels that can be decoded.
 */
const TXN_DEPTH_MAX = 40;

/** The longest of the three lists must be within the limit. Nested transactions may use only the rest of it. */
function checkOperations(request: TxnRequest, operationsMax: number, depth = 1): Check {
  const count = Math.max(request.compare.length, request.success.length, request.failure.length);
  if (count > operationsMax || depth > TXN_DEPTH_MAX) return "TOO_MANY_OPS";
  if (request.compare.some((compare) => compare.key.length === 0)) return "EMPTY_KEY";
  for (const op of [...request.success, ...request.failure]) {
    const error = checkOperation(op, operationsMax - count, depth);
    if (error !== undefined) return error;
  }
  return undefined;
}

function checkOperation({ request }: RequestOp, operationsLeft: number, depth: number): Check {
  switch (request?.type) {
    case "requestRange":
      return checkRange(request.value);
    case "requestPut":
      return checkPut(request.value);
    case "requestDeleteRange":
      return checkDeleteRange(request.value);
    case "requestTxn":
      return checkOperations(request.value, operationsLeft, depth + 1);
    case undefined:
      return "KEY_NOT_FOUND"; // etcd's error for an operation without a type
  }
}

interface Span {
  readonly from: string;
  readonly to: string;
}

interface Writes {
  readonly puts: Set<string>;
  /** Sorted and without overlap, so that a search is fast. There can be tens of thousands. */
  deletes: readonly Span[];
}

/** A transaction may put a key only once, and must not put and delete the same key. */
function checkKeys({ success, failure }: TxnRequest, latin1: Name): Check {
  const hasDuplicate = [success, failure].some((branch) => writesOf(branch, latin1) === "DUPLICATE_KEY");
  return hasDuplicate ? "DUPLICATE_KEY" : undefined;
}

/** Everything that a branch may write, whichever branches its nested transactions take. */
function writesOf(branch: readonly RequestOp[], latin1: Name): Writes | "DUPLICATE_KEY" {
  const deletes = branch.flatMap(({ request }) =>
    request?.type === "requestDeleteRange" ? [spanOf(request.value, latin1)] : [],
  );
  const writes: Writes = { puts: new Set(), deletes: union(deletes) };
  for (const { request } of branch) {
    if (request?.type === "requestTxn" && !addNested(writes, request.value, latin1)) return "DUPLICATE_KEY";
  }
  for (const { request } of branch) {
    if (request?.type !== "requestPut") continue;
    const name = latin1(request.value.key);
    if (writes.puts.has(name) || isDeleted(writes, name)) return "DUPLICATE_KEY";
    writes.puts.add(name);
  }
  return writes;
}

/** False if the nested transaction writes an already written key. Its two branches may write the same key. */
function addNested(writes: Writes, nested: TxnRequest, latin1: Name): boolean {
  const success = writesOf(nested.success, latin1);
  const failure = writesOf(nested.failure, latin1);
  if (success === "DUPLICATE_KEY" || failure === "DUPLICATE_KEY") return false;
  for (const name of success.puts) {
    if (writes.puts.has(name) || isDeleted(writes, name)) return false;
    writes.puts.add(name);
  }
  for (const name of failure.puts) {
    if ((writes.puts.has(name) && !success.puts.has(name)) || isDeleted(writes, name)) return false;
    writes.puts.add(name);
  }
  if (success.deletes.length + failure.deletes.length > 0) {
    writes.deletes = union([...writes.deletes, ...success.deletes, ...failure.deletes]);
  }
  return true;
}

function isDeleted(writes: Writes, name: string): boolean {
  const { deletes } = writes;
  const next = partitionPoint(0, deletes.length, (i) => (deletes[i]?.from ?? "") <= name);
  return name < (deletes[next - 1]?.to ?? "");
}

/** Sorts the spans and merges those that overlap. */
function union(spans: readonly Span[]): readonly Span[] {
  const joined: Span[] = [];
  for (const span of spans.filter(({ from, to }) => from < to).sort((a, b) => (a.from < b.from ? -1 : 1))) {
    const last = joined[joined.length - 1];
    if (last === undefined || last.to < span.from) joined.push(span);
    else if (last.to < span.to) joined[joined.length - 1] = { from: last.from, to: span.to };
  }
  return joined;
}

/** A range end of one zero byte gives an empty span, because etcd accepts puts in such an open-ended deletion. */
function spanOf(request: DeleteRangeRequest, latin1: Name): Span {
  const from = latin1(request.key);
  return request.rangeEnd.length === 0 ? { from, to: `${from}\0` } : { from, to: latin1(request.rangeEnd) };
}
