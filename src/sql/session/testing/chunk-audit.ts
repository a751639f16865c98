/** Checks large-value/no-orphans. */
import { assert } from "../../../base/assert.ts";
import { chunkKeysOf } from "../../dml/large-rows.ts";
import { chunkRange, tableRange } from "../../storage/row-keys.ts";
import type { StatementReads } from "../../storage/statement-reads.ts";

/** Returns the keys of the chunks of the rows in a storage, in hexadecimal. Fails unless each has one pointer. */
export async function auditChunks(reads: StatementReads, storage: number): Promise<readonly string[]> {
  const stored: string[] = [];
  const referenced: string[] = [];
  for await (const page of reads.scan(chunkRange(storage))) for (const [key] of page) stored.push(key.toHex());
  for await (const page of reads.scan(tableRange(storage)))
    for (const [, row] of page) for (const key of chunkKeysOf(row)) referenced.push(key.toHex());
  assert(stored.join() === referenced.sort().join(), "large-value/no-orphans: each chunk has one pointer", {
    stored: stored.length,
    referenced: referenced.length,
  });
  return stored;
}
