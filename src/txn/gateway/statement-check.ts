/**
 * Rejects a statement that exceeds the limits, before it has any effect.
 * Source  Saltzer, Reed & Clark 1984 (end-to-end arguments): the tablets check again, but cannot name the statement.
 */
import type { Statement } from "../transaction-service.ts";
import { hasLongBound, type TxnLimits } from "../txn-limits.ts";

export type StatementLimits = Pick<TxnLimits, "keyBytesMax" | "valueBytesMax" | "transactionBytesMax">;

/** Returns the reason to reject the statement, or undefined. */
export function statementError(
  statement: Statement,
  { keyBytesMax, valueBytesMax }: StatementLimits,
): string | undefined {
  const isLong = (key: Uint8Array): boolean => key.length > keyBytesMax;
  switch (statement.type) {
    case "read":
    case "lock":
    case "lock-rows":
    case "locked-read":
      return statement.keys.some(isLong) ? longKey(keyBytesMax) : undefined;
    case "scan":
      if (!Number.isSafeInteger(statement.limit) || statement.limit < 0) return "a limit is not a count";
      return hasLongBound(statement.range, keyBytesMax) ? longKey(keyBytesMax) : undefined;
    case "scan-ranges":
      return statement.scans.some(({ range }) => hasLongBound(range, keyBytesMax)) ? longKey(keyBytesMax) : undefined;
    case "compute":
      return hasLongBound(statement.range, keyBytesMax) ? longKey(keyBytesMax) : undefined;
    case "write":
      for (const { key, value } of statement.writes) {
        if (isLong(key)) return longKey(keyBytesMax);
        if (value !== undefined && value.length > valueBytesMax) return `a value is longer than ${valueBytesMax} bytes`;
      }
      return undefined;
  }
}

const longKey = (bytesMax: number): string => `a key is longer than ${bytesMax} bytes`;
