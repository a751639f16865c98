/**
 * Spill files. Rows are stored sequentially:
 *
 *     length of the row · for each column: length + 1, or 0 for null · value
 */

import { ByteReader, ByteWriter, concatBytes, varintSize } from "../../../base/bytes.ts";
import { BYTE_WORK } from "../../budget/budget.ts";
import { checkLongRowLength, checkRowLength } from "../../budget/size-limits.ts";
import { LONG_VALUE_LENGTH, PIECE_LENGTH, runSteps, type Steps } from "../../budget/steps.ts";
import { hashOf } from "../../values/comparison.ts";
import { isLongRow } from "../../values/long-output.ts";
import type { SqlRow } from "../../values/sql-row.ts";
import type { SqlType, SqlTypes } from "../../values/sql-type.ts";
import type { SqlValue } from "../../values/sql-value.ts";
import { appendSteps, decodeSteps, encodeSteps, type StoredContext } from "../../values/stored-steps.ts";
import { type StoredReader, storedReader, writeStored } from "../../values/stored-value.ts";
import { sizeOf } from "../../values/value-size.ts";
import { type Batch, batchRows, type Operator } from "./operator.ts";
import type { RowKey } from "./row-map.ts";
import type { Runtime } from "./runtime.ts";
import type { RowsFile } from "./temporary-files.ts";

/** The size of one read or write. */
const chunkBytes = 128 * 1024;

export class RowFormat {
  readonly #types: readonly SqlType[];
  readonly #registry: SqlTypes;
  readonly #readers: readonly StoredReader[];
  /** Reused for every value. Allocating a writer per value took most of the time. */
  readonly #column = new ByteWriter();

  constructor(types: readonly SqlType[], registry: SqlTypes) {
    this.#types = types;
    this.#registry = registry;
    this.#readers = types.map((type) => storedReader(type, registry));
  }

  write(out: ByteWriter, row: SqlRow): void {
    const start = out.length;
    out.u32(0);
    for (const [i, type] of this.#types.entries()) {
      const value = row[i] ?? null;
      if (value === null) {
        out.varint(0);
        continue;
      }
      const column = this.#column.clear();
      writeStored(column, value, type, this.#registry);
      checkRowLength(out.length - start + column.length);
      out.varint(column.length + 1).raw(column.finish());
    }
    out.patchU32(start, out.length - start - 4);
  }

  /** `write` for a long row. */
  *writeSteps(row: SqlRow, context: StoredContext): Steps<Uint8Array> {
    const size = row.reduce<number>((sum, value) => sum + sizeOf(value), 0); // many columns may share one value
    checkLongRowLength(size);
    context.budget.checkCapacity(size);
    const values: (Uint8Array | undefined)[] = [];
    let length = 4;
    for (const [i, type] of this.#types.entries()) {
      const value = row[i] ?? null;
      const bytes = value === null ? undefined : yield* encodeSteps(value, type, context, PIECE_LENGTH);
      values.push(bytes);
      length += bytes === undefined ? 1 : varintSize(bytes.length + 1) + bytes.length;
      checkLongRowLength(length);
    }
    const out = new ByteWriter(length + 8).u32(length - 4);
    for (const bytes of values) {
      if (bytes === undefined) out.varint(0);
      else yield* appendSteps(out.varint(bytes.length + 1), bytes, PIECE_LENGTH);
    }
    return out.finish();
  }

  /** Decodes one long row. */
  *readSteps(bytes: Uint8Array, context: StoredContext): Steps<SqlRow> {
    const reader = new ByteReader(bytes, 4);
    const row: SqlValue[] = [];
    for (const type of this.#types) {
      const size = reader.varint();
      row.push(size === 0 ? null : yield* decodeSteps(reader.raw(size - 1), type, context, PIECE_LENGTH));
    }
    return row;
  }

  /** Decodes up to `maxRows` complete rows, and returns the remaining bytes. */
  readRows(bytes: Uint8Array, maxRows: number): { readonly rows: Batch; readonly rest: Uint8Array } {
    const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.length);
    const rows: SqlRow[] = [];
    let position = 0;
    while (position + 4 <= bytes.length && rows.length < maxRows) {
      const end = position + 4 + view.getUint32(position, true);
      if (end > bytes.length) break;
      rows.push(this.#read(bytes.subarray(position + 4, end)));
      position = end;
    }
    return { rows, rest: bytes.subarray(position) };
  }

  #read(bytes: Uint8Array): SqlRow {
    const reader = new ByteReader(bytes);
    return this.#readers.map((read): SqlValue => {
      const size = reader.varint();
      if (size === 0) return null;
      const column = reader.raw(size - 1);
      return read(column, 0, column.length);
    });
  }
}

/** The format of an operator's rows. `extraTypes`: extra trailing columns. */
export function rowFormat(
  { variables }: Pick<Operator, "variables">,
  { environment }: Runtime,
  extraTypes: readonly SqlType[] = [],
): RowFormat {
  return new RowFormat([...variables.map(({ type }) => type), ...extraTypes], environment.types);
}

export async function appendLongRow(
  file: RowsFile,
  format: RowFormat,
  row: SqlRow,
  { execution }: Runtime,
): Promise<void> {
  const bytes = await runSteps(format.writeSteps(row, execution.environment), execution);
  // Copies, because a query thread transfers them
  for (let at = 0; at < bytes.length; at += LONG_VALUE_LENGTH)
    await file.append(bytes.slice(at, at + LONG_VALUE_LENGTH));
}

export async function readLongRow(
  file: RowsFile,
  format: RowFormat,
  { at, length }: { readonly at: number; readonly length: number },
  { execution }: Runtime,
): Promise<SqlRow> {
  execution.environment.budget.checkCapacity(length);
  const out = new ByteWriter(length);
  for (let done = 0; done < length; done += LONG_VALUE_LENGTH)
    out.raw(await file.read(at + done, Math.min(LONG_VALUE_LENGTH, length - done)));
  return await runSteps(format.readSteps(out.finish(), execution.environment), execution);
}

/**
 * Yields to the event loop between rows (executor/yield-regularly), because one chunk holds thousands of them. The file
 * is created by the first write, because many partitions stay empty.
 */
export class RowFile {
  #file: RowsFile | undefined;
  readonly #format: RowFormat;
  readonly #runtime: Runtime;
  #out = new ByteWriter(chunkBytes);
  count = 0;

  constructor(format: RowFormat, runtime: Runtime) {
    this.#format = format;
    this.#runtime = runtime;
  }

  /** The caller must await the promise, if one is returned. */
  add(row: SqlRow): Promise<void> | undefined {
    if (isLongRow(row)) return this.#addLong(row);
    const { budget } = this.#runtime;
    const before = this.#out.length;
    this.#format.write(this.#out, row);
    budget.spend((this.#out.length - before) * BYTE_WORK);
    this.count++;
    return this.#out.length < chunkBytes ? this.#runtime.spend(1) : this.flush();
  }

  async #addLong(row: SqlRow): Promise<void> {
    await this.flush();
    this.count++;
    await appendLongRow(await this.#fileToWrite(), this.#format, row, this.#runtime);
  }

  async flush(): Promise<void> {
    if (this.#out.length === 0) return;
    const bytes = this.#out.finish();
    this.#out = new ByteWriter(chunkBytes);
    await (await this.#fileToWrite()).append(bytes);
  }

  /** Checks for cancellation, because a small file costs far more time than its rows count as work. */
  async #fileToWrite(): Promise<RowsFile> {
    this.#runtime.execution.check?.();
    return (this.#file ??= await this.#runtime.files.create());
  }

  /** Reads all rows in order. May be called repeatedly, but no rows may be added afterwards. */
  async *rows(): AsyncGenerator<Batch, void> {
    await this.flush();
    const file = this.#file;
    if (file === undefined) return;
    let rest: Uint8Array = new Uint8Array(0);
    for (let at = 0; ;) {
      // A long row is read in one call, because appending chunk by chunk would copy it each time.
      const rowBytes = rest.length < 4 ? 0 : new DataView(rest.buffer, rest.byteOffset).getUint32(0, true);
      if (rowBytes > LONG_VALUE_LENGTH) {
        const span = { at: at - rest.length, length: 4 + rowBytes };
        const batch = [await readLongRow(file, this.#format, span, this.#runtime)];
        [at, rest] = [span.at + span.length, new Uint8Array(0)];
        this.#runtime.budget.hold(rowBytes); // a merge has such a row from each of its files
        try {
          yield batch;
        } finally {
          this.#runtime.budget.release(rowBytes);
        }
        continue;
      }
      const chunk = await file.read(at, Math.max(chunkBytes, 4 + rowBytes - rest.length));
      at += chunk.length;
      rest = concatBytes([rest, chunk]);
      for (;;) {
        const found = this.#format.readRows(rest, batchRows);
        if (found.rows.length === 0) break;
        ({ rest } = found);
        await this.#runtime.spend(found.rows.length);
        yield found.rows;
      }
      if (chunk.length === 0) return;
    }
  }

  async remove(): Promise<void> {
    await this.#file?.remove();
  }
}

/** Hash bits per partitioning level. A partition that is still too large is partitioned again by other bits. */
const partitionBits = 4;
const levelsMax = 32 / partitionBits;

export const canPartition = (level: number): boolean => level < levelsMax;

/** Rows that are hash-partitioned into files, so equal keys are in the same file. */
export class Partitions {
  readonly #files: readonly RowFile[];
  readonly #level: number;

  constructor(runtime: Runtime, format: RowFormat, level: number) {
    this.#files = Array.from({ length: 1 << partitionBits }, () => new RowFile(format, runtime));
    this.#level = level;
  }

  add(key: RowKey | undefined, row: SqlRow): Promise<void> | undefined {
    const hash = key === null || key === undefined ? 0 : hashOf(key);
    const number = (hash >>> (partitionBits * this.#level)) & ((1 << partitionBits) - 1);
    return (this.#files[number] as RowFile).add(row); // one for each number
  }

  async addAll(rows: Batch, keyOf: (row: SqlRow) => RowKey | undefined): Promise<void> {
    for (const row of rows) {
      const written = this.add(keyOf(row), row);
      if (written !== undefined) await written;
    }
  }

  get files(): readonly RowFile[] {
    return this.#files;
  }

  async remove(): Promise<void> {
    await Promise.all(this.#files.map((file) => file.remove()));
  }
}
