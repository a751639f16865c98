/**
 * Loads the rows of a backup into new storages that no catalog refers to yet, as sorted runs. One row records the
 * restore:
 *
 *     60 00000000 · fffffff2 · 00000000 · id      the new storage ids and the position, or the result
 *
 * restore-staging/fenced. Every transaction of a restore locks that row, and writes only while the row says that the
 *     restore is loading at the expected position. So an attempt that was replaced cannot overwrite rows of a table
 *     that is already in use, or write to a storage that is already garbage.
 * restore-staging/position-with-rows. The position commits with the rows before it, so a new attempt skips none.
 */
import { assert } from "../../base/assert.ts";
import { fromBase64 } from "../../base/base64.ts";
import { concatBytes, utf8 } from "../../base/bytes.ts";
import { AlthingError } from "../../base/errors.ts";
import { defaultLimits } from "../../config/limits.ts";
import type { RestoreControl, RestoreSource, RowVisitor } from "../../database/restore-source.ts";
import { TransactionCalls, valuesIn } from "../../database/transaction-calls.ts";
import { intersectRanges, type KeyRange, successor } from "../../keyspace/key-range.ts";
import { IngestWriter, rowRule } from "../../txn/ingest-writer.ts";
import { decodeCatalogValue, encodeCatalogValue, objectKey, storageIdsOf } from "../catalog/catalog-store.ts";
import type { CatalogObject } from "../catalog/relation.ts";
import { inStorageOf, withChunksIn, withStorages } from "../catalog/storage-copy.ts";
import type { SqlRestoreResult } from "../contract/sql-restore.ts";
import type { SqlServerOptions } from "../contract/sql-server-options.ts";
import { defaultBatchSizes } from "../storage/batch-sizes.ts";
import { chunkRange, PREFIX_BYTES, tableRange } from "../storage/row-keys.ts";
import { isLargeRow } from "../values/large-row.ts";

export interface Loading {
  readonly type: "loading";
  /** Pairs of a storage id in the backup and the new one. */
  readonly storages: readonly (readonly [old: number, now: number])[];
  /** The first key of the backup that is not loaded yet, in base64. */
  readonly next: string;
  readonly rows: number;
  readonly bytes: number;
}

export type RestoreState =
  Loading | { readonly type: "published"; readonly result: SqlRestoreResult } | { readonly type: "abandoned" };

export const RESTORES = 0xffff_fff2;
/** Tablets split only between transactions, and a failure repeats one. */
const BATCHES_PER_TRANSACTION = 32;
const PUT = rowRule({ strength: "update" });

export const stateKey = (id: string): Uint8Array => concatBytes([objectKey(RESTORES, 0), utf8(id)]);

export const stateIn = (bytes: Uint8Array | undefined): RestoreState | undefined =>
  bytes && decodeCatalogValue<RestoreState>(bytes);

/** The storages with rows of these objects, in ascending order. */
export const storagesIn = (objects: readonly CatalogObject[]): readonly number[] =>
  objects.flatMap((object) => [...storageIdsOf(withStorages(object, (same) => same))]).sort((a, b) => a - b);

export const superseded = (): AlthingError =>
  new AlthingError("TXN_RETRY", "Cannot continue the restore: another attempt has continued or ended it");

interface Copy {
  readonly range: KeyRange;
  /** A key of the new storage. */
  readonly target: Uint8Array;
  /** Set for the rows of a table: the first key of its new chunks. */
  readonly chunks: Uint8Array | undefined;
}

type Options = Pick<SqlServerOptions, "transactions" | "kernels" | "batchSizes">;

export class StagedRows {
  readonly #options: Options;
  readonly #control: RestoreControl;
  #committed: Loading;
  #calls: TransactionCalls | undefined;
  #sending: Promise<unknown> | undefined;
  #batches = 0;

  constructor(options: Options, control: RestoreControl, state: Loading) {
    this.#options = options;
    this.#control = control;
    this.#committed = state;
  }

  /** Returns the state after the last row. */
  async load(objects: readonly CatalogObject[], source: RestoreSource): Promise<Loading> {
    const copies = copiesOf(objects, this.#committed);
    const totalBytes = await source.bytesIn(copies.map(({ range }) => range));
    const { kernels, batchSizes: { segmentBytes } = defaultBatchSizes } = this.#options;
    const newWriter = (): IngestWriter => new IngestWriter(kernels, segmentBytes + 64 * 1024);
    const key = new Uint8Array(defaultLimits.keyBytesMax); // the limit of this node may be lower
    const resumeAt = fromBase64(this.#committed.next);
    let { rows, bytes } = this.#committed;
    let writer = newWriter();
    let full: IngestWriter[] = [];
    let length = 0;
    try {
      for (const { range, target, chunks } of copies) {
        const rest = intersectRanges(range, { from: resumeAt, to: undefined });
        if (rest === undefined) continue;
        const visitor: RowVisitor = (old, keyLength, value, start, end) => {
          if (writer.bytes >= segmentBytes && writer.rows > 0) {
            full.push(writer);
            writer = newWriter();
          }
          for (let i = 0; i < keyLength; i++) key[i] = (i < PREFIX_BYTES ? target[i] : old[i]) as number; // in bounds
          length = keyLength;
          if (chunks !== undefined) rows++;
          if (chunks === undefined || !isLargeRow(value, start))
            return writer.put(key, 0, length, value, start, end, PUT);
          const row = withChunksIn(chunks, value.subarray(start, end));
          writer.put(key, 0, length, row, 0, row.length, PUT);
        };
        length = 0;
        for await (const read of source.visit(rest, visitor)) {
          this.#control.signal.throwIfAborted();
          bytes += read;
          // Small storages share blocks, so the total can be too low. The job retries only while `bytes` grows.
          this.#control.progress(bytes, Math.max(bytes, totalBytes));
          for (const each of full) await this.#send(each);
          full = [];
          if (this.#batches < BATCHES_PER_TRANSACTION || length === 0) continue;
          await this.#send(writer);
          writer = newWriter();
          await this.#commit(successor(inStorageOf(range.from, key.subarray(0, length))), { rows, bytes });
        }
        // The next storage may have a lower new id, and the keys of a batch must ascend.
        await this.#send(writer);
        if (writer.rows > 0) writer = newWriter();
      }
      await this.#commit(Uint8Array.of(0xff), { rows, bytes });
      return this.#committed;
    } finally {
      this.#calls?.abort();
    }
  }

  async #begin(): Promise<TransactionCalls> {
    if (this.#calls !== undefined) return this.#calls;
    const options = { level: "read-committed", run: 1, readOnly: false } as const;
    const calls = (this.#calls = new TransactionCalls(this.#options.transactions, options));
    const keys = [stateKey(this.#control.id)];
    const [bytes] = await calls.call("restore", () => ({ type: "read", keys, lock: "update" }), valuesIn);
    const state = stateIn(bytes);
    if (state?.type !== "loading" || state.next !== this.#committed.next) throw superseded(); // restore-staging/fenced
    return calls;
  }

  /** Returns when the previous batch is stored, so that the next one is read meanwhile. */
  async #send(writer: IngestWriter): Promise<void> {
    if (writer.rows === 0) return;
    const calls = await this.#begin();
    const [batch, previous] = [writer.finish(), this.#sending];
    this.#sending = calls.call(
      "restore",
      () => ({ type: "ingest", batch }),
      ({ type }) => assert(type === "ingested", "rows without conditions are ingested", { type }),
    );
    this.#sending.catch(() => undefined); // the next batch or the commit reports it
    this.#batches++;
    await previous;
  }

  /** restore-staging/position-with-rows */
  async #commit(next: Uint8Array, counts: Pick<Loading, "rows" | "bytes">): Promise<void> {
    const calls = await this.#begin();
    await this.#sending;
    const state: Loading = { ...this.#committed, ...counts, next: next.toBase64() };
    calls.write("restore", stateKey(this.#control.id), encodeCatalogValue(state));
    await calls.commit();
    this.#committed = state;
    this.#calls = undefined;
    this.#batches = 0;
  }
}

/** In the key order of the backup: all chunks follow all entries. */
function copiesOf(objects: readonly CatalogObject[], { storages }: Loading): readonly Copy[] {
  const ofRows = new Set(objects.flatMap((object) => (object.kind === "table" ? [object.rows.storage] : [])));
  return [
    ...storages.map(([old, now]) => ({
      range: tableRange(old),
      target: tableRange(now).from,
      chunks: ofRows.has(old) ? chunkRange(now).from : undefined,
    })),
    ...storages
      .filter(([old]) => ofRows.has(old))
      .map(([old, now]) => ({ range: chunkRange(old), target: chunkRange(now).from, chunks: undefined })),
  ];
}
