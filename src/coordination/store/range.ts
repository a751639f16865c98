/** Range requests: first the selection, then filters, order and limit, as in etcd. */
import { compareBytes, EMPTY_BYTES } from "../../base/bytes.ts";
import { INSPECT_UNITS, runToEnd, type SliceMeter, type Steps, sortInSlices, unlimited } from "../../base/slices.ts";
import type { EtcdErrorCode } from "../etcd-error.ts";
import { type KeyValue, type RangeRequest, SortOrder, SortTarget } from "../messages.ts";
import { FOUND_ROW_BYTES, type Mvcc } from "./mvcc.ts";

/**
 * The limit on the bytes of keys and values that the reads of one request may find, counting 256 bytes per row: so also
 * at most a million rows. The response is built in memory, which all clients share.
 */
export const FOUND_BYTES_MAX = 256 * 1024 * 1024;

export type RangeResult =
  | {
      readonly type: "range";
      /** The newest revision of the store, not the one in the request. */
      readonly revision: number;
      readonly kvs: readonly KeyValue[];
      readonly more: boolean;
      readonly count: number;
      /** The memory of all rows that were read, including those that filters removed. */
      readonly foundBytes: number;
    }
  | { readonly type: "error"; readonly error: EtcdErrorCode };

/** `rangeInSlices` without yielding. */
export function range(mvcc: Mvcc, request: RangeRequest): RangeResult {
  const keys = mvcc.keyRange(request.key, request.rangeEnd);
  if (keys.type !== "one" || request.countOnly || isFiltered(request) || mvcc.readError(request.revision) !== undefined)
    return runToEnd(rangeInSlices(mvcc, request, unlimited));
  // The most frequent request needs none of the generators.
  const revision = mvcc.readRevision;
  const kv = mvcc.getAt(keys.name, request.revision <= 0 ? revision : request.revision);
  if (kv === undefined) return { type: "range", revision, kvs: [], more: false, count: 0, foundBytes: 0 };
  const kvs = [request.keysOnly ? withoutValue(kv) : kv];
  const foundBytes = kv.key.length + kv.value.length + FOUND_ROW_BYTES;
  return { type: "range", revision, kvs, more: false, count: 1, foundBytes };
}

/** Reads the state as of the first slice, whatever is written between the slices. */
export function* rangeInSlices(mvcc: Mvcc, request: RangeRequest, meter: SliceMeter): Steps<RangeResult> {
  const readError = mvcc.readError(request.revision);
  if (readError !== undefined) return { type: "error", error: readError };
  return yield* findInSlices(mvcc, request, meter, { now: mvcc.readRevision, bytesMax: FOUND_BYTES_MAX });
}

/**
 * Reads a range at a revision that is known to be readable. `now` is the revision for a request that specifies none.
 * `count` in the result is the number of all keys in the range, regardless of filters and the limit, as in etcd.
 */
export function* findInSlices(
  mvcc: Mvcc,
  request: RangeRequest,
  meter: SliceMeter,
  { now: revision, bytesMax }: { readonly now: number; readonly bytesMax: number },
): Steps<RangeResult> {
  const at = request.revision <= 0 ? revision : request.revision;
  const keys = mvcc.keyRange(request.key, request.rangeEnd);
  const { countOnly } = request;
  const selection = yield* mvcc.selectInSlices(keys, at, readLimit(request), { countOnly, bytesMax }, meter);
  if (selection.bytes > bytesMax) return { type: "error", error: "RESPONSE_TOO_LARGE" };
  const kvs = yield* arrangeInSlices(selection.kvs, request, meter);
  return { type: "range", revision, ...kvs, count: selection.count, foundBytes: selection.bytes };
}

/** True if the rows of the response are the rows that were read, in the same order. */
export function isPlain(request: RangeRequest): boolean {
  return !isFiltered(request) && comparator(request) === undefined;
}

function isFiltered(request: RangeRequest): boolean {
  return (
    request.minModRevision !== 0 ||
    request.maxModRevision !== 0 ||
    request.minCreateRevision !== 0 ||
    request.maxCreateRevision !== 0
  );
}

/** The number of rows to read; 0: all, for a sort order or a filter. One extra row shows whether there are more. */
export function readLimit(request: RangeRequest): number {
  const early = request.sortOrder === SortOrder.NONE && !isFiltered(request);
  return early && request.limit > 0 ? request.limit + 1 : 0;
}

/** Filters, sorts and limits the rows that were read. */
export function* arrangeInSlices(
  found: KeyValue[],
  request: RangeRequest,
  meter: SliceMeter,
): Steps<{ readonly kvs: readonly KeyValue[]; readonly more: boolean }> {
  let kvs = isFiltered(request) ? found.filter((kv) => passes(kv, request)) : found;
  if (meter.spend(found.length * INSPECT_UNITS)) yield;
  const compare = comparator(request);
  if (compare === "backwards") kvs.reverse();
  else if (compare !== undefined) kvs = yield* sortInSlices(kvs, compare, meter);
  const more = request.limit > 0 && kvs.length > request.limit;
  if (more) kvs = kvs.slice(0, request.limit);
  return { kvs: request.keysOnly ? kvs.map(withoutValue) : kvs, more };
}

export function withoutValue(kv: KeyValue): KeyValue {
  return { ...kv, value: EMPTY_BYTES };
}

function passes(kv: KeyValue, request: RangeRequest): boolean {
  if (request.maxModRevision !== 0 && kv.modRevision > request.maxModRevision) return false;
  if (request.minModRevision !== 0 && kv.modRevision < request.minModRevision) return false;
  if (request.maxCreateRevision !== 0 && kv.createRevision > request.maxCreateRevision) return false;
  return request.minCreateRevision === 0 || kv.createRevision >= request.minCreateRevision;
}

/** Undefined: the rows are already in the right order. */
function comparator(request: RangeRequest): ((a: KeyValue, b: KeyValue) => number) | "backwards" | undefined {
  // The keys are already in ascending order. A sort target without an order means ascending too.
  const { sortOrder, sortTarget } = request;
  if (sortOrder === SortOrder.NONE && sortTarget === SortTarget.KEY) return undefined;
  const sign = sortOrder === SortOrder.DESCEND ? -1 : 1;
  switch (sortTarget) {
    case SortTarget.KEY:
      return sign === 1 ? undefined : "backwards";
    case SortTarget.VERSION:
      return (a, b) => sign * (a.version - b.version);
    case SortTarget.CREATE:
      return (a, b) => sign * (a.createRevision - b.createRevision);
    case SortTarget.MOD:
      return (a, b) => sign * (a.modRevision - b.modRevision);
    case SortTarget.VALUE:
      return (a, b) => sign * compareBytes(a.value, b.value);
    default:
      return undefined; // an unknown sort target
  }
}
