/**
 * Encodes the rows of one table, and moves the longest values of a large row out of line (design/sql.md#rows-and-keys).
 * Leaves  the format to `values/large-row.ts`, and reading to `storage/large-values.ts`.
 *
 * large-value/no-orphans. Each chunk belongs to exactly one pointer of a row in the same table. Whatever removes or
 *     replaces a stored row also removes the chunks of the pointers that it does not keep, even those of dropped
 *     columns. The chunks of a dropped table are cleared with its rows (`catalog/dropped-storages.ts`).
 * large-value/kept. UPDATE keeps the pointer of a value that it does not change, also if the row gets another key. It
 *     reads the value only if an expression, an index or a constraint needs it.
 */
import { IngestWriter, rowRule } from "../../txn/ingest-writer.ts";
import { type Budget, BYTE_WORK } from "../budget/budget.ts";
import { checkStoredLength } from "../budget/size-limits.ts";
import { PIECE_LENGTH, runSteps } from "../budget/steps.ts";
import { chunkKey, chunkPrefix } from "../storage/row-keys.ts";
import { INSERT_STRENGTH } from "../storage/write-set.ts";
import { encodeLargeRow, inlineRow, POINTER_BYTES, pointersOf, type ValuePointer } from "../values/large-row.ts";
import { bytePieces } from "../values/long-output.ts";
import { encodeRow, type StoredColumn, updatesAfter } from "../values/row-codec.ts";
import type { SqlRow } from "../values/sql-row.ts";
import type { SqlTypes } from "../values/sql-type.ts";
import type { SqlValue } from "../values/sql-value.ts";
import { encodeSteps, isText } from "../values/stored-steps.ts";
import { sizeOf } from "../values/value-size.ts";
import type { ChangeExecution } from "./change-execution.ts";

const VARIABLE_SIZE = new Set(["text", "padded-text", "bytes", "jsonb", "array", "record", "numeric", "custom"]);
const NEW_CHUNK = rowRule({ strength: INSERT_STRENGTH, isAbsent: true });
/** The longest character in UTF-8. */
const CHUNK_BYTES_MIN = 4;
const encoder = new TextEncoder();

/** Receives chunks in key order. */
export type ChunkSink = (key: Uint8Array, chunk: Uint8Array) => Promise<void> | undefined;

/** A stored row, and its values. */
export interface OldRow {
  readonly stored: Uint8Array;
  readonly values: SqlRow;
}

/** row-version/every-update. `replaced`: the stored form of the previous version, unless the row is new. */
export function updatesOf(replaced: Uint8Array | undefined, { session }: ChangeExecution): number {
  if (replaced === undefined) return 0;
  const updates = updatesAfter(inlineRow(replaced));
  // A row with a count comes from a node that has already learned of the new cluster version.
  return updates > 1 || session.countsUpdates ? updates : 0;
}

export class RowEncoder {
  readonly #storage: number;
  readonly #columns: readonly StoredColumn[];
  readonly #types: SqlTypes;
  /** The positions of the values that may be long. */
  readonly #positions: readonly number[];
  /** `#positions` without `numeric` columns, which are costly to measure and have a few kilobytes at most. */
  readonly #measured: readonly number[];

  constructor(storage: number, columns: readonly StoredColumn[], types: SqlTypes) {
    this.#storage = storage;
    this.#columns = columns;
    this.#types = types;
    this.#positions = columns.flatMap(({ type }, i) => (VARIABLE_SIZE.has(type.representation) ? i : []));
    this.#measured = this.#positions.filter((i) => columns[i]?.type.representation !== "numeric");
  }

  /** Returns the ordinary form of a row without `NOT_LOADED`, or undefined if the row needs `write` or `store`. */
  encode(values: SqlRow, { statement: { rowBytesMax } }: ChangeExecution, updates: number): Uint8Array | undefined {
    const measured = this.#measured;
    let size = 0;
    for (let i = 0; i < measured.length; i++) size += sizeOf(values[measured[i] as number]); // in bounds
    if (size > rowBytesMax) return undefined;
    const bytes = encodeRow(values, this.#columns, this.#types, updates);
    return bytes.length > rowBytesMax && this.#positions.length > 0 ? undefined : bytes;
  }

  /**
   * Writes the chunks of a row in one step, and returns its stored form. `old`: the row that it replaces. The
   * statement's reads do not see them, and its failure or restart undoes them.
   */
  async write(values: SqlRow, execution: ChangeExecution, updates: number, old?: OldRow): Promise<Uint8Array> {
    const { writes, large } = execution.statement;
    let batch: { readonly segment: IngestWriter; readonly key: Uint8Array } | undefined;
    let sent: Promise<void> | undefined;
    const send = async (): Promise<void> => {
      await sent;
      sent = batch && writes.writeNew(batch.segment.finish(), batch.key);
      sent?.catch(() => undefined); // the next call sees the failure, unless the statement has failed
      batch = undefined;
    };
    const add: ChunkSink = (key, chunk) => {
      const { segment } = (batch ??= { segment: new IngestWriter(large.kernels), key });
      segment.put(key, 0, key.length, chunk, 0, chunk.length, NEW_CHUNK);
      return segment.bytes < large.batchSizes.segmentBytes ? undefined : send();
    };
    const kept = old === undefined ? [] : this.#kept(values, old);
    const stored = await this.store(values, execution, updates, add, kept);
    await send();
    await sent;
    if (old !== undefined) removeChunks(old.stored, execution, kept);
    return stored;
  }

  /** large-value/kept */
  #kept(values: SqlRow, old: OldRow): readonly ValuePointer[] {
    return pointersOf(old.stored).filter(({ column }) => {
      const position = this.#columns.findIndex(({ id }) => id === column);
      return position >= 0 && values[position] === old.values[position];
    });
  }

  /** Like `write`, for a caller that writes the chunks itself. */
  async store(
    values: SqlRow,
    execution: ChangeExecution,
    updates: number,
    sink: ChunkSink,
    kept: readonly ValuePointer[] = [],
  ): Promise<Uint8Array> {
    const { rowBytesMax } = execution.statement;
    const pointers = [...kept];
    const inline = this.#columns.map(({ id }, i) =>
      kept.some(({ column }) => column === id) ? null : (values[i] ?? null),
    );
    const candidates = this.#positions
      .filter((position) => inline[position] !== null)
      .map((position) => ({ position, size: sizeOf(inline[position]) }))
      .sort((a, b) => a.size - b.size);
    let size = candidates.reduce((sum, candidate) => sum + candidate.size, 0);
    for (;;) {
      const longest = candidates.pop();
      if (size <= rowBytesMax) {
        const row = encodeRow(inline, this.#columns, this.#types, updates);
        if (longest === undefined || row.length + (pointers.length + 1) * POINTER_BYTES <= rowBytesMax)
          return pointers.length === 0 ? row : encodeLargeRow(pointers, row);
      }
      const { position, size: moved } = longest as (typeof candidates)[number]; // without candidates the size is 0
      const column = this.#columns[position] as StoredColumn; // it comes from there
      pointers.push(await this.#storeValue(inline[position] ?? null, column, execution, sink));
      inline[position] = null;
      size -= moved;
    }
  }

  async #storeValue(
    value: SqlValue,
    { id, type }: StoredColumn,
    execution: ChangeExecution,
    sink: ChunkSink,
  ): Promise<ValuePointer> {
    const { session, statement, environment } = execution;
    const prefix = chunkPrefix(this.#storage, session.rowNumber());
    const size = Math.max(CHUNK_BYTES_MIN, Math.min(session.batchSizes.chunkBytes, statement.valueBytesMax));
    let [length, count] = [0, 0];
    const data = isText(type)
      ? (value as string) // by its representation
      : await runSteps(encodeSteps(value, type, environment, Math.min(size, PIECE_LENGTH)), execution);
    for (const chunk of chunksOf(data, size, environment.budget)) {
      checkStoredLength((length += chunk.length));
      await sink(chunkKey(prefix, count++), chunk);
      environment.budget.spend(chunk.length * BYTE_WORK);
      if (!environment.budget.isDue) continue;
      execution.check?.();
      await execution.pause?.();
    }
    return { column: id, prefix, length, count };
  }
}

/** The UTF-8 of a string, or bytes, in chunks of at most `size` bytes. No character is split. */
function* chunksOf(data: string | Uint8Array, size: number, { strings }: Budget): Generator<Uint8Array> {
  if (typeof data !== "string") return yield* bytePieces(data, size);
  for (const piece of strings.chunksOf(data, size)) {
    for (let rest = piece; rest !== "";) {
      const chunk = new Uint8Array(Math.min(size, 3 * rest.length));
      const { read, written } = encoder.encodeInto(rest, chunk);
      rest = rest.slice(read);
      yield chunk.subarray(0, written);
    }
  }
}

/** The keys of the chunks of a stored row. */
export const chunkKeysOf = (stored: Uint8Array, kept: readonly ValuePointer[] = []): readonly Uint8Array[] =>
  pointersOf(stored)
    .filter(({ column }) => !kept.some((pointer) => pointer.column === column))
    .flatMap(({ prefix, count }) => Array.from({ length: count }, (_, i) => chunkKey(prefix, i)));

/** large-value/no-orphans */
export function removeChunks(stored: Uint8Array, { writes }: ChangeExecution, kept?: readonly ValuePointer[]): void {
  for (const key of chunkKeysOf(stored, kept)) writes.remove(key);
}
