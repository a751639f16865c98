/** The rows of one saga namespace, as the statements and the commit of a SQL transaction access them. */
import { decodeKey, type Key } from "../database/database-key.ts";
import type { ScanOptions } from "../database/database-transaction.ts";
import { keyIn, spanIn } from "../database/reserved-rows.ts";
import type { KeyRange } from "../keyspace/key-range.ts";
import {
  accessOf,
  type JournalRow,
  type RowReader,
  type RowScanner,
  rowValues,
} from "../saga/journals/journal-rows.ts";
import type { JournalTransaction } from "../saga/journals/run-writes.ts";
import type { CommitRows } from "../sql/contract/sql-sagas.ts";
import type { StoredRow, StoredValues } from "../sql/storage/statement-reads.ts";

type Get = (keys: readonly Uint8Array[]) => StoredValues | Promise<StoredValues>;
type Scan = (range: KeyRange, isReversed: boolean, limit: number) => AsyncIterable<readonly StoredRow[]>;

/** SQL applies the keyspace's own limit. */
const KEY_BYTES_MAX = Number.POSITIVE_INFINITY;

const encoded = (namespace: string, row: Key): Uint8Array =>
  keyIn(accessOf(namespace), "access the journal", row, KEY_BYTES_MAX);

export const rowReader = (namespace: string, get: Get): RowReader => ({
  getMany: async (keys) =>
    (await get(keys.map((row) => encoded(namespace, row)))).map((value) => value && rowValues.decode(value)),
});

export const rowScanner = (namespace: string, scan: Scan): RowScanner => ({
  async *scan(span: ScanOptions): AsyncGenerator<JournalRow> {
    const { reverse = false, limit = Number.POSITIVE_INFINITY } = span;
    for await (const page of scan(spanIn(accessOf(namespace), span, KEY_BYTES_MAX), reverse, limit))
      for (const [row, value] of page) yield [decodeKey(row), rowValues.decode(value)];
  },
});

/** `isShared`: other transactions may write rows that this one writes without having read them. */
export function committingJournal(
  rows: CommitRows,
  namespace: string,
  isShared: boolean,
  notify: (worker: string) => void,
): JournalTransaction {
  return {
    ...rowReader(namespace, (keys) => rows.lock(keys, "update")),
    ...rowScanner(namespace, (range, isReversed, limit) => rows.scan(range, isReversed, limit)),
    put: (row, value) => rows.write(encoded(namespace, row), rowValues.encode(value), isShared),
    delete: (row) => rows.write(encoded(namespace, row), undefined, isShared),
    notify: (worker) => rows.afterCommit(() => notify(worker)),
  };
}
