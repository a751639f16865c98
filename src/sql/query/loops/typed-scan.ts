/** Table scans that produce typed batches, from pages of stored rows and from the packed pages of row programs. */

import type { KeyRange } from "../../../keyspace/key-range.ts";
import type { MaybePromise } from "../../maybe-promise.ts";
import { loadBytes, RowLoader } from "../../storage/large-values.ts";
import type { StoredRow } from "../../storage/statement-reads.ts";
import { inlineRow } from "../../values/large-row.ts";
import type { StoredColumn } from "../../values/row-codec.ts";
import type { Expression, Variable } from "../bound/bound-tree.ts";
import type { PlannedProgram } from "../programs/plan-program.ts";
import { type Batch, measureOf, type TypedBatches, type TypedSource } from "../run/operator.ts";
import type { RowLayout } from "../run/row-layout.ts";
import type { Runtime } from "../run/runtime.ts";
import { type CountedScan, countSkipped } from "../run/scan-counts.ts";
import { FilterLoop, FilterRun } from "./filter-loop.ts";
import { KeyFilterRun } from "./key-filter.ts";
import { isPacked, unpack } from "./packed-page.ts";
import { StoredRowBuffer } from "./stored-row-buffer.ts";
import type { KeyFilter } from "./typed-batch.ts";
import { columnOf, nullColumn, type TypedBatch } from "./typed-batch.ts";
import { decoded, spendOn } from "./typed-source.ts";

export interface TypedScanSpec extends CountedScan {
  /** One for each of `columns`, and then the partial states if the program has those. */
  readonly variables: readonly Variable[];
  readonly columns: readonly StoredColumn[];
  readonly condition: Expression | undefined;
  readonly program: PlannedProgram;
  readonly layout: RowLayout;
}

type Pages = AsyncIterable<readonly StoredRow[]> | Iterable<readonly StoredRow[]>;

/** Holds no execution state (executor/stateless-plans). */
export class TypedScan {
  readonly #spec: TypedScanSpec;
  /** The conditions for stored rows, and for rows that have passed the program. */
  #filters: readonly (FilterLoop | undefined)[] | undefined;

  constructor(spec: TypedScanSpec) {
    this.#spec = spec;
  }

  /** `ranges`: of the table's rows. `scannedRows`: their expected number. */
  source(ranges: (runtime: Runtime) => MaybePromise<readonly KeyRange[]>, scannedRows: number): TypedSource {
    return {
      scannedRows,
      open: (runtime, filters) => this.#batches(this.#pages(ranges, filters, runtime), filters, runtime),
    };
  }

  /** The rows of a packed page, for the row operator. */
  rowsOf(page: readonly StoredRow[], runtime: Runtime): AsyncIterable<Batch> {
    const { variables } = this.#spec;
    return decoded(this.#batches([page], [], runtime), variables, [...variables.keys()], runtime);
  }

  async *#pages(
    ranges: (runtime: Runtime) => MaybePromise<readonly KeyRange[]>,
    filters: readonly KeyFilter[],
    runtime: Runtime,
  ): AsyncGenerator<readonly StoredRow[], void> {
    const { program, counters } = this.#spec;
    const options = { program: () => program.encode(runtime, filters), isLarge: program.isLarge };
    for (const range of await ranges(runtime)) {
      counters.scans++;
      for await (const page of runtime.execution.reads.scan(range, options))
        yield countSkipped(page, this.#spec, runtime);
    }
  }

  async *#batches(pages: Pages, filters: readonly KeyFilter[], runtime: Runtime): TypedBatches {
    const { variables, columns, condition, program, layout, counters, info } = this.#spec;
    const measure = measureOf(info, runtime);
    const { batchRows } = runtime.loops;
    this.#filters ??= [condition, program.residual].map((e) => e && new FilterLoop(e, { variables, layout }));
    const [storedFilter, packedFilter] = this.#filters.map((loop) => loop && new FilterRun(loop, runtime, measure));
    const keyFilters = filters.map((filter) => new KeyFilterRun(filter));
    const buffer = new StoredRowBuffer(columns, runtime.environment.types, batchRows);
    const loader = new RowLoader(columns, runtime.environment.types);
    for await (const page of pages) {
      for (let at = 0; at < page.length;) {
        const first = page[at] as StoredRow; // in bounds
        const isStored = !isPacked(first);
        const large =
          isStored && loader.needsChunks(first[1]) ? await load(first[1], loader, buffer, runtime) : undefined;
        at = isStored && large === undefined ? fill(buffer, page, at, loader) : at + 1;
        const filter = isStored ? storedFilter : packedFilter;
        const batches = isStored
          ? [widened(large ?? buffer.take(), variables.length)]
          : unpack(first[1], variables.length, batchRows);
        for (const batch of batches) {
          runtime.budget.spend(batch.columns[0]?.longest ?? 0);
          const read = batch.length;
          const pause = spendOn(read, runtime);
          if (pause !== undefined) await pause;
          let rows = filter === undefined ? batch : await filter.apply(batch);
          const passed = rows.length;
          if (isStored) for (const keyFilter of keyFilters) rows = keyFilter.apply(rows);
          counters.rows += read;
          if (measure !== undefined) measure.unmatched += passed - rows.length;
          if (rows.length > 0) yield rows;
          filter?.run.throwIfFailed();
        }
      }
    }
  }
}

/** Adds stored rows from `from` on, and returns the position of the next row. */
function fill(buffer: StoredRowBuffer, page: readonly StoredRow[], from: number, loader: RowLoader): number {
  let at = from;
  for (; at < page.length && !buffer.isFull; at++) {
    const row = page[at] as StoredRow; // in bounds
    if (isPacked(row) || loader.needsChunks(row[1])) break;
    buffer.addRow(row[1]);
  }
  return at;
}

/** A batch of one large row. Each value that was out of line has its own bytes. */
async function load(
  stored: Uint8Array,
  loader: RowLoader,
  buffer: StoredRowBuffer,
  runtime: Runtime,
): Promise<TypedBatch> {
  buffer.addRow(inlineRow(stored));
  const columns = [...buffer.take().columns];
  const missing = loader.missing(stored);
  runtime.budget.checkCapacity(missing.reduce((sum, { pointer }) => sum + pointer.length, 0));
  for (const { pointer, position } of missing) {
    const bytes = await loadBytes(pointer, runtime.execution);
    columns[position] = columnOf({ bytes, spans: Int32Array.of(0, bytes.length), longest: bytes.length });
  }
  return { length: 1, columns };
}

/** Stored rows have no partial states. */
const widened = (batch: TypedBatch, width: number): TypedBatch =>
  batch.columns.length === width ? batch : { length: batch.length, columns: [...batch.columns, nullColumn] };
