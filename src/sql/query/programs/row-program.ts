/**
 * A row program is the plan fragment that a tablet applies to the rows of a large scan before it sends them
 * (design/sql.md#scans): filter, projection or partial aggregation. This file runs it in a reader thread, with the
 * loops of `loops/`. `plan-program.ts` builds it.
 *
 * pushdown/packed-pages. The output is packed by column (`loops/packed-page.ts`), unless the scan needs keys or stored
 *     rows. One scan may receive packed pages and plain ones, in key order.
 * pushdown/partial-group-row. A group is output as its first row, with its aggregate states in an extra column. The
 *     aggregation on the gateway merges that column instead of adding the row. When there are too many groups, the rows
 *     of further ones follow without states.
 *
 *     SELECT city, sum(n) FROM t WHERE n > 0 GROUP BY city
 *     in    (1, Oslo, 5) (2, Bern, 0) (3, Oslo, 2)
 *     out   (Oslo, 5, states: 7)
 */

import { assert } from "../../../base/assert.ts";
import { ByteReader, ByteWriter, equalBytes, fromUtf8 } from "../../../base/bytes.ts";
import type { RowBatch } from "../../../keyspace/runs/row-batch.ts";
import type { Kernels } from "../../../ports/kernels.ts";
import { isCoreProgram, openCoreProgram } from "../../../txn/tablet/core-programs.ts";
import type { ProgramRun } from "../../../txn/tablet/row-programs.ts";
import { VALUE_OFFSET } from "../../../txn/tablet/stored-value.ts";
import { Budget } from "../../budget/budget.ts";
import { portableTypes } from "../../extensions/loaded-extension.ts";
import type { MaybePromise } from "../../maybe-promise.ts";
import type { StoredRow } from "../../storage/statement-reads.ts";
import type { StoredColumn } from "../../values/row-codec.ts";
import type { SqlEnvironment } from "../../values/sql-environment.ts";
import { byteaType } from "../../values/text-types.ts";
import type { Expression } from "../bound/bound-tree.ts";
import type { Call } from "../loops/accumulators.ts";
import { ColumnStore, ColumnWriter } from "../loops/column-writer.ts";
import { FilterLoop, FilterRun } from "../loops/filter-loop.ts";
import { GroupLoop, GroupTable } from "../loops/group-table.ts";
import { KeyFilterRun } from "../loops/key-filter.ts";
import { type LoopOptions, loopOptions } from "../loops/loop-options.ts";
import { pack } from "../loops/packed-page.ts";
import { ProjectionRun } from "../loops/projection-loop.ts";
import type { LoopInput } from "../loops/row-loop.ts";
import { StoredRowBuffer } from "../loops/stored-row-buffer.ts";
import { type KeyFilter, SEQUENCE, sliceOf, TYPED_ROWS_MAX, type TypedBatch } from "../loops/typed-batch.ts";
import { positionsOf } from "../run/operator.ts";
import { RowLayout, Slots } from "../run/row-layout.ts";
import { Runtime } from "../run/runtime.ts";
import { deserialize } from "./expression-codec.ts";
import { NearestRows, type NearestSpec } from "./nearest-rows.ts";
import { encodeStates } from "./partial-states.ts";
import { openSizeProgram, SIZE_PROGRAM, TABLE_SIZE_PROGRAM } from "./size-program.ts";
import { type SkippedRows, withSkipped } from "./skipped-rows.ts";

export interface RowProgram {
  /** Changes whenever a node of another version would interpret a program differently. */
  readonly version: number;
  /** The columns to read. `missing` is as in `StoredColumn`, and has the column's type. */
  readonly columns: readonly {
    readonly id: number;
    readonly variableId: number;
    readonly missing: Expression & { readonly type: "constant" };
  }[];
  /** The positions of the columns to pack. Undefined: the output has keys and stored rows. */
  readonly packed: readonly number[] | undefined;
  /** The consumer probably takes only the first rows, so pages are small. */
  readonly mayStopEarly: boolean;
  /** pushdown/skipped-rows. Nodes of cluster version 2 neither set nor read it. */
  readonly reportsSkipped?: boolean;
  /** A packed page ends after reading about this many rows. */
  readonly scannedRowsMax: number | undefined;
  /** If false, closures evaluate all rows. */
  readonly isGenerated: boolean;
  readonly condition: Expression | undefined;
  readonly grouping: Grouping | undefined;
  /** pushdown/nearest-rows, for a program that is not packed. */
  readonly nearest?: NearestSpec | undefined;
}

export interface Grouping {
  readonly keys: readonly Expression[];
  readonly aggregates: readonly Call[];
}

export const PROGRAM_VERSION = 2;
/** pushdown/partial-group-row. No column of a table has this id, so it is null in their rows. */
export const statesColumn: StoredColumn = { id: 0, type: byteaType, missing: null };

/** A response is full at about this size. */
const RESPONSE_BYTES_MAX = 1024 * 1024;
/** A packed row is no object, so a response may have many more of those. */
const PACKED_ROWS_PER_ROW = 64;

/** `text`: a serialized `RowProgram`. */
export function encodeProgram(text: Uint8Array, filters: readonly KeyFilter[]): Uint8Array {
  const out = new ByteWriter(filters.reduce((sum, { words }) => sum + 16 + words.byteLength, text.length + 8));
  out.bytes(text);
  for (const { position, isPadded, words } of filters) {
    out.varint(position).u8(isPadded ? 1 : 0);
    out.varint(words.length);
    for (const word of words) out.u32(word >>> 0);
  }
  return out.finish();
}

function decodeFilters(input: ByteReader): readonly KeyFilter[] {
  const filters: KeyFilter[] = [];
  while (input.remaining > 0) {
    const [position, isPadded, words] = [input.varint(), input.u8() === 1, new Int32Array(input.varint())];
    for (let i = 0; i < words.length; i++) words[i] = input.u32();
    filters.push({ position, isPadded, words });
  }
  return filters;
}

/** Throws if this node cannot run the program. `limit`: the size of a response, in stored rows. */
export function openRowProgram(bytes: Uint8Array, kernels: Kernels, limit: number): ProgramRun {
  if (equalBytes(bytes, SIZE_PROGRAM)) return openSizeProgram(false);
  if (equalBytes(bytes, TABLE_SIZE_PROGRAM)) return openSizeProgram(true);
  if (isCoreProgram(bytes)) return openCoreProgram(bytes, limit);
  const encoded = new ByteReader(bytes);
  const program = deserialize(fromUtf8(encoded.bytes())) as RowProgram; // built by `plan-program.ts` on another member
  if (program.version !== PROGRAM_VERSION) throw new RangeError(`a row program of version ${program.version}`);
  const columns = program.columns.map(({ id, missing }) => ({ id, type: missing.dataType, missing: missing.value }));
  const variables = program.columns.map(({ variableId, missing }) => ({ id: variableId, type: missing.dataType }));
  const layout = new RowLayout(positionsOf(variables), {
    slots: new Slots(),
    frame: undefined,
    planInner: unavailable,
  });
  const budget = new ProgramBudget();
  const runtime = runtimeWith(kernels, budget, program.isGenerated ? loopOptions.on : loopOptions.off);
  const scan: ProgramScan = {
    input: { variables, layout },
    buffer: new StoredRowBuffer(columns, portableTypes, Math.min(limit, TYPED_ROWS_MAX)),
    filter: program.condition && new FilterRun(new FilterLoop(program.condition, { variables, layout }), runtime),
    budget,
    runtime,
    limit,
    skipped: { filtered: 0, unmatched: 0, merged: 0 },
    reportsSkipped: program.reportsSkipped === true,
  };
  if (program.packed === undefined) return new StoredRows(scan, program.nearest && new NearestRows(program.nearest));
  return new PackedRows(scan, program, program.packed, decodeFilters(encoded));
}

interface ProgramScan {
  readonly input: LoopInput;
  readonly buffer: StoredRowBuffer;
  readonly filter: FilterRun | undefined;
  readonly budget: ProgramBudget;
  readonly runtime: Runtime;
  readonly limit: number;
  readonly skipped: SkippedRows;
  readonly reportsSkipped: boolean;
}

const pageOf = (rows: readonly StoredRow[], { skipped, reportsSkipped }: ProgramScan): readonly StoredRow[] =>
  reportsSkipped ? withSkipped(rows, skipped) : rows;

function now<T>(value: MaybePromise<T>): T {
  assert(!(value instanceof Promise), "the budget of a row program is never due");
  return value;
}

class StoredRows implements ProgramRun {
  readonly #scan: ProgramScan;
  readonly #rows: StoredRow[] = [];
  readonly #nearest: NearestRows | undefined;
  #bytes = 0;

  constructor(scan: ProgramScan, nearest: NearestRows | undefined) {
    this.#scan = scan;
    this.#nearest = nearest;
  }

  get isFull(): boolean {
    return this.#rows.length >= this.#scan.limit || this.#bytes > RESPONSE_BYTES_MAX || this.#scan.budget.isExhausted;
  }

  add(batch: RowBatch, from: number, to: number): number {
    const { buffer, filter, skipped } = this.#scan;
    const { bytes, valueStarts, valueEnds } = batch;
    const next = buffer.addRows(bytes, valueStarts, valueEnds, VALUE_OFFSET, from, to);
    const located = buffer.take();
    if (filter !== undefined) now(filter.test(located));
    const { rows, count } = filter?.selection ?? { rows: SEQUENCE, count: next - from };
    for (let n = 0; n < count; n++) {
      const i = from + (rows[n] as number); // in bounds, here and below
      if (this.#nearest?.admits(bytes, (valueStarts[i] as number) + VALUE_OFFSET) === false) {
        skipped.merged++;
        continue;
      }
      const key = batch.key(i);
      const value = bytes.subarray((valueStarts[i] as number) + VALUE_OFFSET, valueEnds[i]);
      this.#rows.push([key, new Uint8Array(value)]);
      this.#bytes += key.length + value.length;
      if (!this.isFull) continue;
      skipped.filtered += i - from - n;
      return i + 1;
    }
    skipped.filtered += next - from - count;
    return next;
  }

  finish(): readonly StoredRow[] {
    return pageOf(this.#rows, this.#scan);
  }
}

/** pushdown/packed-pages */
class PackedRows implements ProgramRun {
  readonly #scan: ProgramScan;
  readonly #keyFilters: readonly KeyFilterRun[];
  readonly #groups: Groups | undefined;
  readonly #rows: ColumnStore;
  readonly #rowsMax: number;
  #bytes = 0;
  #keptRows = 0;
  #scannedRowsLeft: number;

  constructor(scan: ProgramScan, program: RowProgram, packed: readonly number[], filters: readonly KeyFilter[]) {
    this.#scan = scan;
    this.#keyFilters = filters.map((filter) => new KeyFilterRun(filter));
    this.#groups = program.grouping && new Groups(program.grouping, packed, scan);
    this.#rows = new ColumnStore(program.columns.length, packed);
    this.#rowsMax = program.mayStopEarly ? scan.limit : scan.limit * PACKED_ROWS_PER_ROW;
    this.#scannedRowsLeft = program.scannedRowsMax ?? Number.POSITIVE_INFINITY;
  }

  get isFull(): boolean {
    if (this.#scannedRowsLeft <= 0) return true;
    return this.#rows.count >= this.#rowsMax || this.#bytes > RESPONSE_BYTES_MAX || this.#scan.budget.isExhausted;
  }

  add({ bytes, valueStarts, valueEnds }: RowBatch, from: number, to: number): number {
    const { buffer } = this.#scan;
    const next = buffer.addRows(bytes, valueStarts, valueEnds, VALUE_OFFSET, from, to);
    this.#scannedRowsLeft -= next - from;
    if (buffer.isFull) this.#flush();
    return next;
  }

  #flush(): void {
    const { buffer, filter, skipped } = this.#scan;
    let batch = buffer.take();
    const read = batch.length;
    if (filter !== undefined) batch = now(filter.apply(batch));
    const passed = batch.length;
    for (const keyFilter of this.#keyFilters) batch = keyFilter.apply(batch);
    skipped.filtered += read - passed;
    skipped.unmatched += passed - batch.length;
    this.#keptRows += batch.length;
    if (this.#groups === undefined) this.#rows.add(batch);
    else this.#groups.add(batch, this.#rows);
    this.#bytes = this.#rows.size + (this.#groups?.bytes ?? 0);
  }

  finish(): readonly StoredRow[] {
    this.#flush();
    const rows = this.#rows;
    this.#scan.skipped.merged = this.#keptRows - rows.count - (this.#groups?.count ?? 0);
    const page = [...(this.#groups?.finish() ?? []), ...(rows.count === 0 ? [] : [pack(rows.count, rows.writers)])];
    return pageOf(page, this.#scan);
  }
}

/** pushdown/partial-group-row */
class Groups {
  readonly #loop: GroupLoop;
  readonly #table: GroupTable;
  readonly #keys: ProjectionRun | undefined;
  readonly #width: number;

  constructor({ keys, aggregates }: Grouping, packed: readonly number[], { input, runtime, limit }: ProgramScan) {
    this.#loop = new GroupLoop(keys, aggregates, input);
    this.#table = new GroupTable(this.#loop, packed, limit, runtime);
    const { projection } = this.#loop.layout;
    this.#keys = projection && new ProjectionRun(projection, runtime);
    this.#width = input.variables.length;
  }

  get count(): number {
    return this.#table.count;
  }

  get bytes(): number {
    return this.#table.firstRows.size + this.#table.statesBytes;
  }

  /** `others` gets the rows of groups that do not fit. */
  add(batch: TypedBatch, others: ColumnStore): void {
    for (let from = 0; from < batch.length;) {
      const keyed = this.#keys === undefined ? batch : now(this.#keys.apply(sliceOf(batch, from)));
      from += keyed.length;
      const rejected = now(this.#table.add(keyed));
      if (rejected !== undefined) others.add(rejected);
      if (this.bytes > RESPONSE_BYTES_MAX) this.#table.groupsMax = 0;
    }
  }

  finish(): readonly StoredRow[] {
    const table = this.#table;
    const aggregates = this.#loop.calls.map(({ aggregate }) => aggregate);
    const states = new ColumnWriter();
    for (let group = 0; group < table.count; group++) {
      const encoded = encodeStates(aggregates, table.takeStates(group));
      states.addBytes(encoded, 0, encoded.length);
    }
    return table.count === 0 ? [] : [pack(table.count, [...table.firstRows.writers.slice(0, this.#width), states])];
  }
}

/** The work limit of one request, after which it returns a partial result. */
const REQUEST_WORK = 1_000_000_000;

/** A reader thread has no watchdog and no timeout, so it leaves long calls to the gateway, as it does errors. */
class ProgramBudget extends Budget {
  #work = 0;

  get isExhausted(): boolean {
    return this.#work >= REQUEST_WORK;
  }

  override spend(work: number): void {
    this.#work += work;
    if (this.#work > 2 * REQUEST_WORK) throw this.stepTooLong();
  }

  override watched(): never {
    throw this.stepTooLong();
  }
}

function unavailable(): never {
  throw new TypeError("a row program has no session");
}

const throwing = new Proxy({}, { get: unavailable });

/** Some functions that PostgreSQL marks immutable do read a setting. They throw here, so the gateway evaluates them. */
function runtimeWith(kernels: Kernels, budget: Budget, loops: LoopOptions): Runtime {
  // Own properties, because each call reads the budget and a proxy is slow.
  const known = { __proto__: throwing, kernels, types: portableTypes, budget };
  const environment = known as unknown as SqlEnvironment; // missing properties throw
  const runtime = new Runtime({
    environment,
    parameters: [],
    reads: { get: unavailable, scan: unavailable, firstPages: unavailable },
    memoryBytesMax: 0,
    loops,
  });
  runtime.defersErrors = false;
  return runtime;
}
