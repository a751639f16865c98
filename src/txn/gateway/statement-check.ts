/**
 * Rejects a statement that exceeds the limits, before it has any effect.
 * Source  Corbett et al., Spanner (OSDI 2012), section 4.2.1: writes are buffered, so their size is limited.
 */
import type { Statement } from "../transaction-service.ts";
import { type TxnLimits, tooManyRows } from "../txn-limits.ts";

export type StatementLimits = Pick<
  TxnLimits,
  "keyBytesMax" | "valueBytesMax" | "transactionBytesMax" | "transactionRowsMax"
>;

/** Returns the reason to reject the statement, or undefined. `written` describes the transaction's writes so far. */
export function statementError(
  statement: Statement,
  written: { readonly bytes: number; readonly position: number },
  { keyBytesMax, valueBytesMax, transactionBytesMax, transactionRowsMax }: StatementLimits,
): string | undefined {
  const keyError = `a key is longer than ${keyBytesMax} bytes`;
  const isLong = (key: Uint8Array | undefined): boolean => key !== undefined && key.length > keyBytesMax;
  switch (statement.type) {
    case "read":
    case "lock":
    case "lock-rows":
    case "locked-read":
      return statement.keys.some(isLong) ? keyError : undefined;
    case "scan":
      if (!Number.isSafeInteger(statement.limit) || statement.limit < 0) return "a limit is not a count";
      return isLong(statement.range.from) || isLong(statement.range.to) ? keyError : undefined;
    case "scan-ranges":
      return statement.scans.some(({ range }) => isLong(range.from) || isLong(range.to)) ? keyError : undefined;
    case "compute":
      return isLong(statement.range.from) || isLong(statement.range.to) ? keyError : undefined;
    case "write": {
      if (written.position + statement.writes.length > transactionRowsMax) return tooManyRows(transactionRowsMax);
      let { bytes } = written;
      for (const { key, value } of statement.writes) {
        if (isLong(key)) return keyError;
        if (value !== undefined && value.length > valueBytesMax) return `a value is longer than ${valueBytesMax} bytes`;
        bytes += key.length + (value?.length ?? 0);
      }
      return bytes > transactionBytesMax ? `a transaction writes more than ${transactionBytesMax} bytes` : undefined;
    }
  }
}
