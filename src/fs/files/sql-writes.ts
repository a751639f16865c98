/** The option `tx` of the file API: it calls the SQL functions that change files with a transaction (ADR 174). */
import { AlthingError } from "../../base/errors.ts";
import { type FileData, partsOf } from "./file-data.ts";
import type { UploadOptions } from "./upload.ts";

/** The `sql` of `sql.transaction` or `ctx.sql`, or a client of the npm package `pg` after BEGIN. */
export interface FileTransaction {
  query(text: string, parameters: (string | boolean | Uint8Array | null)[]): Promise<unknown>;
}

/** A parameter travels as hexadecimal text, and the node decodes it in one step. */
const PART_BYTES = 1024 * 1024;
/** The size doubles after this many parts, so the 10,000 parts of a file hold more than 100 GB. */
const PARTS_PER_SIZE = 1_500;

const PUT = "select althing.put_file($1, $2, $3, $4, $5, $6, $7) as etag";
const PUT_PART = "select althing.put_file_part($1, $2, $3) as etag";

export function checkedTransaction(action: string, tx: FileTransaction | undefined): FileTransaction {
  if (typeof tx?.query === "function" && !isPool(tx)) return tx;
  const what = "the sql of sql.transaction(), or a client of pg, and not a pool";
  throw new AlthingError("REQUEST_INVALID", `Cannot ${action}: tx must be a SQL transaction, such as ${what}`);
}

/** `pg.Pool` and `node.sql` commit each statement at once, so the file would survive the caller's rollback. */
function isPool(tx: FileTransaction & { readonly pg?: () => unknown }): boolean {
  try {
    tx.pg?.(); // throws outside a transaction
    return "totalCount" in tx;
  } catch {
    return true;
  }
}

const partBytesOf = (index: number): number => PART_BYTES * 2 ** Math.floor(index / PARTS_PER_SIZE);

/** Fails with the errors of `tx`. After a failure in a later part, the transaction cannot commit. */
export async function writeIn(
  tx: FileTransaction,
  path: string,
  data: FileData,
  options: UploadOptions,
): Promise<string> {
  const { contentType = null, metadata, ifMatch = null, createNew = false, signal } = options;
  const attributes = [contentType, metadata === undefined ? null : JSON.stringify(metadata), ifMatch, createNew];
  let result: unknown;
  for await (const { bytes, isLast } of partsOf(data, partBytesOf)) {
    if (signal?.aborted === true) throw new AlthingError("ABORTED", `Cannot write ${path}: its signal was aborted`);
    result = await (result === undefined
      ? tx.query(PUT, [path, bytes, ...attributes, !isLast])
      : tx.query(PUT_PART, [path, bytes, !isLast]));
  }
  type Rows = readonly [{ readonly etag: string }];
  const found = result as Rows | { readonly rows: Rows }; // as both drivers return the statements above
  return ("rows" in found ? found.rows : found)[0].etag;
}

export async function removeIn(tx: FileTransaction, path: string): Promise<void> {
  await tx.query("select althing.delete_file($1)", [path]);
}
