/** The checks that a node applies before it executes a client's call: own-rows/node-rejects, own-rows/tuple-keys. */
import { AlthingError } from "../../base/errors.ts";
import { containsRange } from "../../keyspace/key-range.ts";
import type { TransactionStep } from "../../txn/transaction-service.ts";
import { hasGuardedKeys, isGuardedKey, isMalformedReservedKey, SQL_ROWS } from "../reserved-rows.ts";
import type { TransactionCall } from "./call-wire.ts";

export type TableReaderCheck = (scan: Extract<TransactionStep, { readonly type: "scan" }>) => Promise<void>;

/**
 * Fails with REQUEST_INVALID or ACCESS_DENIED. So does `checkReader`, if the client may not read that table (the input
 * of a job may be a table). Returns the promise of `checkReader` if it was called.
 */
export function checkRows(
  { action, options }: TransactionCall,
  checkReader: TableReaderCheck = deny,
): Promise<void> | undefined {
  if (options.readBefore?.keys.some(isGuardedKey) === true) deny();
  if (action.type === "watch" && action.keys.some(namesGuardedKey)) deny();
  if ("writes" in action) checkWrites(action.writes);
  return "step" in action ? checkStep(action.step, checkReader) : undefined;
}

function checkStep(step: TransactionStep, checkReader: TableReaderCheck): Promise<void> | undefined {
  if ("keys" in step && step.keys.some(isGuardedKey)) deny();
  if ("writes" in step) checkWrites(step.writes);
  if (!("range" in step) || !hasGuardedKeys(step.range)) return undefined;
  return step.type === "scan" && step.lock === undefined && containsRange(SQL_ROWS, step.range)
    ? checkReader(step)
    : deny();
}

function checkWrites(writes: readonly { readonly key: Uint8Array; readonly value: Uint8Array | undefined }[]): void {
  for (const { key, value } of writes) {
    if (isGuardedKey(key)) deny();
    if (value === undefined || !isMalformedReservedKey(key)) continue;
    const reason = `it writes a key that begins with "althing " and is not a valid tuple; nothing was written`;
    throw new AlthingError("REQUEST_INVALID", `Cannot execute the call: ${reason}`);
  }
}

const namesGuardedKey = ({ key }: { readonly key: Uint8Array }): boolean => isGuardedKey(key);

function deny(): never {
  const next = "use the file API, S3 or SQL for them";
  throw new AlthingError(
    "ACCESS_DENIED",
    `Cannot execute the call: it reaches rows of files or of SQL, and nothing was done; ${next}`,
  );
}
