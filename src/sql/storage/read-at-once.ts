/** A read of the newest committed rows that needs no transaction (sql-txn/local-read). */
import { isCoreError } from "../../base/errors.ts";
import type { PlainRead, ReadResponse, TransactionService } from "../../txn/transaction-service.ts";
import { storageError } from "./storage-errors.ts";

/** undefined: this node cannot serve the read synchronously. Fails with `SqlError` if its disk is damaged. */
export function readAtOnce(service: TransactionService, read: PlainRead): ReadResponse | undefined {
  try {
    return service.readNow?.(read);
  } catch (error) {
    throw isCoreError(error) ? storageError(error) : error;
  }
}
