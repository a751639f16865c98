/**
 * The option `tx` of the file API: it calls the SQL functions that change files with a transaction
 * (design/files.md#files-in-sql-transactions).
 *
 * sql-writes/begins-at-once. A write sends `put_file` before its first `await`, without data if that needs a wait.
 *     Otherwise the transaction could commit without the file, or the write could run in autocommit after a ROLLBACK.
 * sql-writes/own-branch. A call fails unless `tx` is inside a transaction, in the branch of the files that were called.
 * sql-writes/last-call-wins. A write sends no further part once a later write of its path has begun in its
 *     transaction. The node would add that part to the file of the later write.
 */
import { AlthingError } from "../../base/errors.ts";
import { bufferOf, type FileData, partsOf } from "./file-data.ts";
import type { UploadOptions } from "./upload.ts";

/** The `sql` of `sql.transaction` or `ctx.sql`, or a client of the npm package `pg` after BEGIN. */
export interface FileTransaction {
  query(text: string, parameters: (string | boolean | Uint8Array | null)[]): Promise<unknown>;
}

/** A property whose value is the same in all objects of one transaction, such as `tx.with(…)` and `tx.pg()`. */
export const TRANSACTION: unique symbol = Symbol("transaction");

/** A parameter travels as hexadecimal text, and the node decodes it in one step. */
const PART_BYTES = 1024 * 1024;
/** The size doubles after this many parts, so the 10,000 parts of a file hold more than 100 GB. */
const PARTS_PER_SIZE = 1_500;

const PUT = "select althing.put_file($1, $2, $3, $4, $5, $6, $7) as etag where althing.check_transaction($8)";
const REMOVE = "select althing.delete_file($1) where althing.check_transaction($2)";
const PUT_PART = "select althing.put_file_part($1, $2, $3) as etag";

export function checkedTransaction(action: string, tx: FileTransaction | undefined): FileTransaction {
  if (typeof tx?.query === "function" && !isPool(tx)) return tx;
  const what = "the sql of sql.transaction(), or a client of pg, and not a pool or the transaction of an ORM";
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

/** The last write of each path, while it runs. */
const writesByTransaction = new WeakMap<object, Map<string, symbol>>();

/** Fails with the errors of `tx`. After a failure of the source or of a part, the file is incomplete. */
export async function writeIn(
  tx: FileTransaction & { readonly [TRANSACTION]?: object },
  branch: string,
  path: string,
  data: FileData,
  options: UploadOptions,
): Promise<string> {
  const { contentType = null, metadata, ifMatch = null, createNew = false, signal } = options;
  const attributes = [contentType, metadata === undefined ? null : JSON.stringify(metadata), ifMatch, createNew];
  const buffer = bufferOf(data);
  const parts = partsOf(buffer ?? data, partBytesOf);
  const transaction = tx[TRANSACTION] ?? tx;
  const writes = writesByTransaction.get(transaction) ?? new Map<string, symbol>();
  writesByTransaction.set(transaction, writes);
  const own = Symbol(path);
  const checkSignal = (): void => {
    if (signal?.aborted === true) throw new AlthingError("ABORTED", `Cannot write ${path}: its signal was aborted`);
  };
  const put = async (bytes: Uint8Array, hasMore: boolean): Promise<unknown> => {
    checkSignal();
    writes.set(path, own);
    return await tx.query(PUT, [path, bytes, ...attributes, hasMore, branch]); // sql-writes/own-branch
  };
  try {
    if (buffer !== undefined && buffer.length <= PART_BYTES) return etagOf(await put(buffer, false));
    // Not awaited before the source is read: an error of a Node.js stream without a reader would end the process.
    const begun = put(new Uint8Array(0), true); // sql-writes/begins-at-once
    begun.catch(() => undefined);
    let result: unknown;
    for await (const { bytes, isLast } of parts) {
      await begun;
      checkSignal();
      if (writes.get(path) !== own) throw replaced(path); // sql-writes/last-call-wins
      result = await tx.query(PUT_PART, [path, bytes, !isLast]);
    }
    return etagOf(result);
  } finally {
    if (writes.get(path) === own) writes.delete(path);
  }
}

const replaced = (path: string): AlthingError =>
  new AlthingError("REQUEST_INVALID", `Cannot write ${path}: a later write in its transaction has replaced it`);

function etagOf(result: unknown): string {
  type Rows = readonly [{ readonly etag: string }];
  const found = result as Rows | { readonly rows: Rows }; // as both drivers return the statements above
  return ("rows" in found ? found.rows : found)[0].etag;
}

export async function removeIn(tx: FileTransaction, branch: string, path: string): Promise<void> {
  await tx.query(REMOVE, [path, branch]);
}
