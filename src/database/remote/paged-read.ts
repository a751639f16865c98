/**
 * Reads keys whose values do not fit into one response (txn-session/bounded-response), in several calls.
 *
 * paged-read/one-snapshot. The pages of one read see one snapshot, also at READ COMMITTED. A read that locks takes its
 *     locks in key order.
 */
import { AlthingError } from "../../base/errors.ts";
import type { Timestamp } from "../../base/timestamp.ts";
import { keyName } from "../../txn/key-name.ts";
import type { Statement, StepResult } from "../../txn/transaction-service.ts";
import { TOO_MANY_BYTES } from "../../txn/txn-limits.ts";
import { READ_BYTES_MAX } from "./call-wire.ts";

export type ReadStep = Extract<Statement, { readonly type: "read" }>;

export const isOverLimit = (result: StepResult): boolean => result.type === "rejected" && result.why === TOO_MANY_BYTES;

export function bytesOf(values: readonly (Uint8Array | undefined)[]): number {
  let bytes = 0;
  for (const value of values) bytes += value?.length ?? 0;
  return bytes;
}

/** Fails with REQUEST_TOO_LARGE if repeated keys multiply the result, because the caller decodes each copy. */
export async function readInPages(
  step: ReadStep,
  valueBytesMax: number,
  read: (page: ReadStep) => Promise<StepResult>,
): Promise<StepResult> {
  const byName = new Map(step.keys.map((key) => [keyName(key), key]));
  const distinct = [...byName].sort(([a], [b]) => (a < b ? -1 : 1));
  const found = new Map<string, Uint8Array | undefined>();
  const safeCount = Math.max(1, Math.floor(READ_BYTES_MAX / valueBytesMax));
  let snapshot: { readonly at?: Timestamp } = {};
  for (let count = safeCount; found.size < distinct.length;) {
    const page = distinct.slice(found.size, found.size + count);
    const result = await read({ ...step, ...snapshot, keys: page.map(([, key]) => key) });
    if (isOverLimit(result) && count > safeCount) {
      count = safeCount;
      continue;
    }
    if (result.type !== "values") return result;
    if (step.lock === undefined && result.at !== undefined) snapshot = { at: result.at }; // paged-read/one-snapshot
    for (const [index, [name]] of page.entries()) found.set(name, result.values[index]);
    if (bytesOf(result.values) < READ_BYTES_MAX / 4) count *= 2;
  }
  const values = step.keys.map((key) => found.get(keyName(key)));
  if (bytesOf(values) - bytesOf([...found.values()]) <= READ_BYTES_MAX) return { type: "values", values };
  const why = `repeated keys would add more than ${READ_BYTES_MAX} bytes of values; name each key once`;
  throw new AlthingError("REQUEST_TOO_LARGE", `Cannot read: ${why}`);
}
