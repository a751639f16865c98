/** What a node checks before it carries out a call of a client: O2 of `own-rows.ts`. */
import { AlthingError } from "../../base/errors.ts";
import { containsRange } from "../../keyspace/key-range.ts";
import type { TransactionStep } from "../../txn/transaction-service.ts";
import { hasGuardedKeys, isGuardedKey, SQL_ROWS } from "../own-rows.ts";
import type { TransactionCall } from "./call-wire.ts";

/**
 * Fails with ACCESS_DENIED. So does `checkReader`, if the client may not read all tables: the input of a job may be one. Its promise is returned if it was
 * asked.
 */
export function checkRows(
  { action, options }: TransactionCall,
  checkReader: () => Promise<void> = refuse,
): Promise<void> | undefined {
  if (options.readBefore?.keys.some(isGuardedKey) === true) refuse();
  if (action.type === "watch" && action.keys.some(namesGuardedKey)) refuse();
  if ("writes" in action && action.writes.some(namesGuardedKey)) refuse();
  return "step" in action ? checkStep(action.step, checkReader) : undefined;
}

function checkStep(step: TransactionStep, checkReader: () => Promise<void>): Promise<void> | undefined {
  if ("keys" in step && step.keys.some(isGuardedKey)) refuse();
  if ("writes" in step && step.writes.some(namesGuardedKey)) refuse();
  if (!("range" in step) || !hasGuardedKeys(step.range)) return undefined;
  return step.type === "scan" && step.lock === undefined && containsRange(SQL_ROWS, step.range)
    ? checkReader()
    : refuse();
}

const namesGuardedKey = ({ key }: { readonly key: Uint8Array }): boolean => isGuardedKey(key);

function refuse(): never {
  const next = "use the file API, S3 or SQL for them; if it was a scan of all keys, upgrade the client";
  throw new AlthingError(
    "ACCESS_DENIED",
    `Cannot carry out the call: it reaches rows of files or of SQL, and nothing was done; ${next}`,
  );
}
