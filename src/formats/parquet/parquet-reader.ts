/**
 * Opens a Parquet file, and reads its row groups in batches. The file may be hostile (design/jobs.md#file-formats).
 *
 * parquet/safe-skipping. A row group is skipped only if its statistics prove that no row matches. Bounds that are
 *     missing, NaN, in the wrong order, or from a writer that compared bytes as signed, prove nothing.
 */
import { fromUtf8 } from "../../base/bytes.ts";
import { messageOf } from "../../base/errors.ts";
import type { Column } from "../columns.ts";
import { comparisonWith, holds } from "../conditions.ts";
import { FormatError } from "../format-error.ts";
import { Budget, type Chunk, ChunkReader, STEP_VALUES, TooLarge } from "./chunk-reader.ts";
import { valueDecoder } from "./page-values.ts";
import type { Condition, FileSource, ParquetFile, ParquetOptions, RowBatch, RowGroup } from "./parquet.ts";
import { type Field, fieldsOf, isFlat, type Leaf, type LeafEntries, misaligned } from "./schema.ts";
import { Cursor, countOf, type Struct, structOf, ThriftReader } from "./thrift.ts";

const MIB = 1024 * 1024;
const MEMORY_BYTES = 512 * MIB;
/** The first read of the end of a file. Most footers fit. */
const TAIL_BYTES = 64 * 1024;
/** A batch has about this many values in all its columns, at most. */
const BATCH_VALUES = 64 * 1024;
/** The estimated memory for the description of a chunk. */
const CHUNK_BYTES = 512;
/** Before Arrow 4, parquet-cpp compared each byte of a decimal as signed, also for the new bounds (PARQUET-1655). */
const MISORDERS_DECIMALS = /^parquet-cpp(?!-arrow)|^parquet-cpp-arrow version [0-3]\./;
/** Before 1.2.9, parquet-mr left the header of the dictionary page out of a chunk's size (PARQUET-816). */
const OMITS_DICTIONARY_HEADER = /^parquet-mr(?:$| version 1\.(?:[01]\.|2\.[0-8]\b))/;
const DICTIONARY_HEADER_BYTES = 100;

interface StoredGroup extends RowGroup {
  readonly chunks: readonly Chunk[];
}

interface Footer {
  readonly fields: readonly Field[];
  readonly groups: readonly StoredGroup[];
  /** The start of `created_by`. */
  readonly writer: string;
}

/** Wraps an error of the source or of `pause`, which is not the file's fault. */
class CallerError extends Error {}

function rethrowAsCaller(cause: unknown): never {
  throw new CallerError("", { cause });
}

function errorAt(path: string, position: string, error: unknown): unknown {
  if (error instanceof CallerError) return error.cause;
  const next =
    error instanceof TooLarge
      ? "read fewer columns, or write the file again with smaller pages and row groups"
      : "the file is corrupt, incomplete or not supported: copy or write it again, or remove it from the input";
  return new FormatError(`Cannot read ${path} ${position}: ${messageOf(error)}; ${next}`, error);
}

export async function openParquet(given: FileSource, givenOptions: ParquetOptions): Promise<ParquetFile> {
  const { path, size } = given;
  const source: FileSource = { path, size, read: (from, to) => given.read(from, to).catch(rethrowAsCaller) };
  const { memoryBytes = MEMORY_BYTES, compression, pause } = givenOptions;
  const onMemory = (bytes: number): void => {
    try {
      givenOptions.onMemory?.(bytes);
    } catch (error) {
      rethrowAsCaller(error);
    }
  };
  const options = { compression, memoryBytes, onMemory, pause: async () => await pause?.().catch(rethrowAsCaller) };
  let footerAt = Math.max(0, size - 8);
  try {
    const tail = new Cursor(size < 12 ? new Uint8Array(0) : await source.read(Math.max(0, size - TAIL_BYTES), size));
    const magic = fromUtf8(tail.bytes.subarray(-4).map((byte) => byte & 127));
    if (magic !== "PAR1")
      throw new RangeError(magic === "PARE" ? "it is encrypted" : "it does not end with a Parquet footer");
    const length = tail.view.getUint32(tail.bytes.length - 8, true);
    if (length > size - 12) throw new RangeError(`its footer declares ${length} bytes`);
    footerAt -= length;
    const budget = new Budget(memoryBytes, onMemory);
    budget.charge(4 * length);
    const isInTail = length + 8 <= tail.bytes.length;
    const footer = isInTail ? tail.bytes.subarray(-length - 8, -8) : await source.read(footerAt, size - 8);
    return new OpenFile(source, await readFooter(new ThriftReader(footer), footerAt, budget, options.pause), options);
  } catch (error) {
    throw errorAt(path, `at byte ${footerAt}`, error);
  }
}

async function readFooter(
  reader: ThriftReader,
  dataEnd: number,
  budget: Budget,
  pause: () => Promise<void>,
): Promise<Footer> {
  let fields: readonly Field[] | undefined;
  let declaredRows: unknown;
  let createdBy: unknown;
  const groups: StoredGroup[] = [];
  let firstRow = 0;
  for (const { id, type } of reader.fields()) {
    if (id === 2 && fields === undefined) fields = fieldsOf(structOf(reader.value(type)));
    else if (id === 3) declaredRows = reader.value(type);
    else if (id === 6) createdBy = reader.value(type);
    else if (id !== 4) reader.value(type);
    else {
      const leafCount = fields?.reduce((sum, { leaves }) => sum + leaves.length, 0);
      for (let left = reader.listHeader().length; left > 0; left--) {
        const group = structOf(reader.value());
        const chunks = structOf(group[1]).map((chunk) => chunkOf(structOf(chunk), dataEnd));
        if (chunks.length !== leafCount) throw new RangeError("a row group does not have the columns of the schema");
        budget.charge((chunks.length + 1) * CHUNK_BYTES);
        const rowCount = countOf(group[3], "the number of rows");
        groups.push({ offset: chunks[0]?.from ?? 0, firstRow, rowCount, chunks });
        firstRow += rowCount;
        await pause();
      }
    }
    await pause();
  }
  if (fields === undefined) throw new RangeError("the footer has no schema");
  // Early versions of parquet-rs declare 0.
  if (declaredRows !== firstRow && declaredRows !== 0)
    throw new RangeError("the row groups do not have the rows that the footer declares");
  const writer = createdBy instanceof Uint8Array ? String.fromCharCode(...createdBy.subarray(0, 64)) : "";
  if (!OMITS_DICTIONARY_HEADER.test(writer)) return { fields, groups, writer };
  const padded = (chunk: Chunk): Chunk => ({ ...chunk, to: Math.min(dataEnd, chunk.to + DICTIONARY_HEADER_BYTES) });
  return { fields, groups: groups.map((group) => ({ ...group, chunks: group.chunks.map(padded) })), writer };
}

function chunkOf(chunk: Struct, dataEnd: number): Chunk {
  if (chunk[1] instanceof Uint8Array && chunk[1].length > 0) throw new RangeError("its columns are in other files");
  if (chunk[8] !== undefined) throw new RangeError("a column is encrypted");
  const meta = structOf(chunk[3]);
  const data = countOf(meta[9], "the position of a column");
  const dictionary = countOf(meta[11] ?? 0, "the position of a dictionary"); // some writers store 0 for none
  const from = dictionary > 0 && (dictionary < data || data === 0) ? dictionary : data;
  const to = from + countOf(meta[7], "the size of a column");
  if (to > dataEnd) throw new RangeError(`a column ends at byte ${to}, after the data`);
  const valueCount = countOf(meta[5], "the number of values");
  // Only the fields that are used, so that their size is known.
  const statistics = structOf(meta[12])
    .slice(0, 7)
    .map((field) => (Array.isArray(field) ? undefined : field));
  return { from, to, codec: countOf(meta[4], "the compression"), valueCount, statistics };
}

class OpenFile implements ParquetFile {
  readonly columns: readonly Column[];
  readonly rowGroups: readonly StoredGroup[];
  readonly #source: FileSource;
  readonly #fields: ReadonlyMap<string, Field>;
  readonly #options: Required<ParquetOptions>;
  readonly #misordersDecimals: boolean;
  readonly #sparePages = new Map<Leaf, Uint8Array>();

  constructor(source: FileSource, { fields, groups, writer }: Footer, options: Required<ParquetOptions>) {
    this.columns = fields.map(({ name, type }) => ({ name, type }));
    this.rowGroups = groups;
    this.#source = source;
    this.#fields = new Map(fields.map((field) => [field.name, field]));
    this.#options = options;
    this.#misordersDecimals = MISORDERS_DECIMALS.test(writer);
    if (this.#fields.size < fields.length) throw new RangeError("two columns have the same name");
  }

  /** parquet/safe-skipping */
  mayMatch(rowGroup: number, conditions: readonly Condition[]): boolean {
    const group = this.rowGroups[rowGroup];
    return conditions.every(({ column, operator, value }) => {
      const field = this.#fields.get(column);
      const leaf = field !== undefined && isFlat(field) ? field.leaves[0] : undefined;
      const compare = leaf && comparisonWith(leaf.type, value);
      if (group === undefined || leaf === undefined || compare === undefined) return true;
      const [, oldMax, oldMin, nullCount, , max, min] = group.chunks[leaf.index]?.statistics ?? [];
      if (nullCount === group.rowCount) return false;
      if (leaf.physical === "INT96") return true; // it has no defined order
      if (this.#misordersDecimals && leaf.type.type === "decimal" && leaf.physical.endsWith("ARRAY")) return true;
      const bounds = min === undefined && leaf.isUnsigned !== true ? [oldMin, oldMax] : [min, max];
      const [lowest, highest] = bounds.map((bytes) => boundOf(leaf, bytes));
      if (!((comparisonWith(leaf.type, highest)?.(lowest) ?? 1) <= 0)) return true;
      if (operator === "=") return compare(lowest) <= 0 && compare(highest) >= 0;
      return holds(operator, compare(operator.startsWith("<") ? lowest : highest));
    });
  }

  async *read(rowGroup: number, names: readonly string[]): AsyncGenerator<RowBatch, void, undefined> {
    const source = this.#source;
    const group = this.rowGroups[rowGroup];
    if (group === undefined) throw new FormatError(`Cannot read ${source.path}: it has no row group ${rowGroup}`);
    const fields = names.map((name) => this.#fields.get(name) ?? this.#noColumn(name));
    const budget = new Budget(this.#options.memoryBytes, this.#options.onMemory);
    const leafCount = fields.reduce((sum, { leaves }) => sum + leaves.length, 0);
    const readBytes = Math.ceil(Math.min(4 * MIB, budget.limit / 8 / leafCount));
    const options = { ...this.#options, source, budget, readBytes, sparePages: this.#sparePages };
    let valueCount = 0;
    const columns = fields.map((field) => ({
      field,
      readers: field.leaves.map((leaf) => {
        const chunk = group.chunks[leaf.index] ?? misaligned(); // the footer has one for each leaf
        valueCount += chunk.valueCount;
        return new ChunkReader(leaf, chunk, options);
      }),
    }));
    const all = columns.flatMap(({ readers }) => readers);
    const flat = columns.flatMap(({ field, readers }) => (isFlat(field) ? readers : []));
    const batchRows = Math.min(STEP_VALUES, Math.ceil((BATCH_VALUES * group.rowCount) / (valueCount + 1)));
    let current: ChunkReader | undefined;
    let row = 0;
    try {
      while (row < group.rowCount) {
        for (current of all) current.startBatch();
        // A batch ends with the first page that ends, so it never holds on to more than one page of a column.
        let rowCount = Math.min(batchRows, group.rowCount - row);
        for (current of flat) {
          if (current.left === 0) await current.nextPage();
          rowCount = Math.min(rowCount, current.left);
        }
        const values: ArrayLike<unknown>[] = [];
        for (const { field, readers } of columns) {
          const entries: LeafEntries[] = [];
          for (current of readers) {
            if (isFlat(field)) values.push(current.takeFlat(rowCount));
            else entries[current.leaf.index] = await current.takeNested(rowCount);
          }
          if (!isFlat(field)) values.push(assembled(field, entries, rowCount));
        }
        yield { rowCount, columns: values };
        row += rowCount;
        await options.pause();
      }
      for (current of all) if (!current.isDone) throw new RangeError("it has more values than the row group has rows");
      for (const reader of all) reader.close();
    } catch (error) {
      const where = `row group ${rowGroup}, column "${current?.leaf.path}", row ${group.firstRow + row} or later`;
      throw errorAt(source.path, `at byte ${current?.pageOffset} (${where})`, error);
    }
  }

  #noColumn(name: string): never {
    const known = this.columns.slice(0, 50).map((column) => column.name);
    throw new FormatError(
      `Cannot read ${this.#source.path}: it has no column "${name}"; choose from ${known.join(", ")}`,
    );
  }
}

function assembled(field: Field, entries: readonly LeafEntries[], rowCount: number): readonly unknown[] {
  const values = Array.from({ length: rowCount }, () => field.assemble(entries));
  for (const { index } of field.leaves) {
    const { entry, value, definitions, values: stored } = entries[index] ?? misaligned();
    if (entry !== definitions.length || value !== stored.length) misaligned();
  }
  return values;
}

/** Undefined: there is no valid bound. A string that was cut inside a character is not one. */
function boundOf(leaf: Leaf, bytes: unknown): unknown {
  if (!(bytes instanceof Uint8Array)) return undefined;
  const isBytes = leaf.physical === "BYTE_ARRAY";
  const stored = isBytes ? { ...leaf, physical: "FIXED_LEN_BYTE_ARRAY", length: bytes.length } : leaf;
  if (isBytes && bytes.length === 0) return leaf.isText === true ? "" : undefined;
  try {
    return valueDecoder(0, new Cursor(bytes), { leaf: stored, dictionary: undefined, charge: () => undefined })(1)[0];
  } catch {
    return undefined; // statistics are optional, so malformed ones are ignored
  }
}
