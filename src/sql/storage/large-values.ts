/**
 * Reads the values that rows store out of line (`values/large-row.ts`, design/sql.md#rows-and-keys).
 *
 * large-value/immutable. A chunk is written once, under a number that no other value has, and is removed by the
 *     statement that removes its pointer. So a reader of a row sees its chunks, and they need no locks.
 * large-value/sliced. A value is read and decoded a megabyte at a time, and is charged to the budget meanwhile.
 */
import { PIECE_LENGTH, runSteps, type StepContext } from "../budget/steps.ts";
import type { MaybePromise } from "../maybe-promise.ts";
import { concurrentUpdate, SqlError } from "../sql-error.ts";
import { inlineRow, isLargeRow, pointersOf, type ValuePointer } from "../values/large-row.ts";
import { RowReader, type StoredColumn } from "../values/row-codec.ts";
import type { SqlType, SqlTypes } from "../values/sql-type.ts";
import type { SqlValue } from "../values/sql-value.ts";
import { decodeSteps, isText, type StoredContext } from "../values/stored-steps.ts";
import { readText } from "../values/stored-value.ts";
import { chunkKey } from "./row-keys.ts";
import type { SqlStatement } from "./sql-statement.ts";
import type { StatementReads, StoredValues } from "./statement-reads.ts";

/** large-value/sliced: the limits of one request. */
const REQUEST_BYTES = 1024 * 1024;
const REQUEST_KEYS = 256;

type ChunkReads = Pick<StatementReads, "get">;

/** The part of an execution that loading needs. `reads` must see the row that has the pointer. */
export interface ChunkSource extends StepContext {
  readonly reads: ChunkReads;
  readonly environment: StoredContext;
}

/** For rows that were read under a lock, and may be newer than the snapshot. */
export const newestChunks = (statement: SqlStatement): ChunkReads => ({
  get: async (keys) => {
    const chunks = await statement.getNewest(keys);
    if (chunks.includes(undefined)) throw concurrentUpdate(); // the lock was lost with its leader
    return chunks;
  },
});

/** Passes the chunks to `add`, in order. The next ones are read meanwhile. Fails with 53200 or XX001. */
async function readChunks(
  { prefix, length, count }: ValuePointer,
  source: ChunkSource,
  add: (chunk: Uint8Array, at: number) => void,
): Promise<void> {
  const { budget } = source.environment;
  const step = Math.max(1, Math.min(REQUEST_KEYS, Math.floor((REQUEST_BYTES * count) / length)));
  const request = (from: number): MaybePromise<StoredValues> => {
    const keys = Array.from({ length: Math.min(step, count - from) }, (_, i) => chunkKey(prefix, from + i));
    const chunks = keys.length === 0 ? [] : source.reads.get(keys);
    if (chunks instanceof Promise) chunks.catch(() => undefined); // the loop may fail before it waits for them
    return chunks;
  };
  budget.hold(length);
  try {
    let at = 0;
    for (let from = 0, next = request(0); from < count; from += step) {
      const chunks = await next;
      next = request(from + step);
      for (const chunk of chunks) {
        if (chunk === undefined || at + chunk.length > length) throw damaged(at, length);
        add(chunk, at);
        at += chunk.length;
        budget.created(chunk.length);
      }
      source.check?.();
      if (budget.isDue) await source.pause?.();
    }
    if (at !== length) throw damaged(at, length);
  } finally {
    budget.release(length);
  }
}

const damaged = (at: number, length: number): SqlError =>
  new SqlError("XX001", `missing or invalid chunk at byte ${at} of a value of ${length} bytes`, {
    hint: "Overwrite or delete the row, or restore it from a backup.",
  });

/** The value in its stored encoding. */
export async function loadBytes(pointer: ValuePointer, source: ChunkSource): Promise<Uint8Array> {
  let bytes: Uint8Array | undefined; // allocated once it is charged
  await readChunks(pointer, source, (chunk, at) => (bytes ??= new Uint8Array(pointer.length)).set(chunk, at));
  return bytes ?? new Uint8Array(0);
}

async function loadValue(pointer: ValuePointer, type: SqlType, source: ChunkSource): Promise<SqlValue> {
  if (isText(type)) {
    const pieces: string[] = [];
    await readChunks(pointer, source, (chunk) => pieces.push(readText(chunk, 0, chunk.length))); // whole characters
    return source.environment.budget.strings.join(pieces);
  }
  const bytes = await loadBytes(pointer, source);
  if (type.representation === "bytes") return bytes;
  const size = Math.min(PIECE_LENGTH, Math.ceil(pointer.length / pointer.count));
  return await runSteps(decodeSteps(bytes, type, source.environment, size), source);
}

/** Decodes rows of which some may be large. */
export class RowLoader {
  readonly #columns: readonly StoredColumn[];
  readonly #reader: RowReader;
  readonly #skipped: ReadonlySet<number> | undefined;

  /** `skipped`: the ids of columns that stay NULL if their values are out of line. */
  constructor(columns: readonly StoredColumn[], types: SqlTypes, skipped?: ReadonlySet<number>) {
    this.#columns = columns;
    this.#reader = new RowReader(columns, types);
    this.#skipped = skipped;
  }

  /** The values that `values` has to load, with the positions of their columns. */
  missing(stored: Uint8Array): readonly { readonly pointer: ValuePointer; readonly position: number }[] {
    return pointersOf(stored).flatMap((pointer) => {
      const position = this.#columns.findIndex(({ id }) => id === pointer.column);
      return position < 0 || this.#skipped?.has(pointer.column) === true ? [] : { pointer, position };
    });
  }

  needsChunks(stored: Uint8Array): boolean {
    return isLargeRow(stored) && this.missing(stored).length > 0;
  }

  /** A promise only if the row `needsChunks`. */
  values(stored: Uint8Array, source: ChunkSource): MaybePromise<SqlValue[]> {
    const values = this.#reader.open(inlineRow(stored)).values();
    return this.needsChunks(stored) ? this.load(stored, values, source) : values;
  }

  /** Sets the missing ones among `values`, except those that have been loaded already. */
  async load(stored: Uint8Array, values: SqlValue[], source: ChunkSource): Promise<SqlValue[]> {
    const { budget } = source.environment;
    let heldBytes = 0;
    try {
      for (const { pointer, position } of this.missing(stored)) {
        const { type } = this.#columns[position] as StoredColumn; // it was found there
        values[position] ??= await loadValue(pointer, type, source);
        budget.hold(pointer.length); // a row may have many such values
        heldBytes += pointer.length;
      }
      return values;
    } finally {
      budget.release(heldBytes);
    }
  }
}
