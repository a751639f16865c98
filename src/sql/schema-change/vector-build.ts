/** Builds a vector index in two passes over the rows: one samples them for the centroids, and one packs their codes. */
import { type Index, vectorMetricOf } from "../catalog/relation.ts";
import { BlockWriter, modelEntries, rememberModel } from "../catalog/vector-entries.ts";
import type { ChangeExecution } from "../dml/change-execution.ts";
import type { TableWriter } from "../dml/table-writer.ts";
import type { Quantizer } from "../extensions/vector-index/quantizer.ts";
import { VectorSample } from "../extensions/vector-index/training.ts";
import type { IndexMetric } from "../extensions/vector-index/vector-space.ts";
import { Vector } from "../extensions/vector-type.ts";
import { andThen } from "../maybe-promise.ts";
import type { StatementReads, StoredRow } from "../storage/statement-reads.ts";
import type { SqlValue } from "../values/sql-value.ts";
import type { NewEntries } from "./new-entries.ts";

/** For the sample, and then for the open blocks. A session with less memory uses less. */
const MEMORY_BYTES_MAX = 64 * 2 ** 20;
const MEMORY_BYTES_MIN = 2 ** 20;
/** Of one step of the training. */
const STEP_WORK = 400_000;

export interface VectorRows {
  /** Reads the table at one snapshot. */
  pages(): AsyncIterable<readonly StoredRow[]>;
  readonly reads: StatementReads;
  /** For the table with only this index. */
  readonly writer: TableWriter;
}

/** The indexed value of each row. null if the index predicate excludes it. */
function valuesOf(
  page: readonly StoredRow[],
  { writer, reads }: VectorRows,
  execution: ChangeExecution,
): Promise<readonly SqlValue[]> {
  const [loader, source] = [writer.loader("entries"), { ...execution, reads }];
  return execution.session.runRestricted(writer.table, async () => {
    const values: SqlValue[] = [];
    for (const [, stored] of page) {
      const parts = andThen(loader.values(stored, source), (row) => writer.indexedValues(row, execution));
      values.push((parts instanceof Promise ? await parts : parts)?.[0] ?? null);
      if (execution.environment.budget.isDue) await execution.pause?.();
    }
    return values;
  });
}

/** With few vectors, it writes nothing (vector-index/immutable-build). */
export async function buildVectorIndex(
  index: Index,
  rows: VectorRows,
  sink: NewEntries,
  execution: ChangeExecution,
): Promise<void> {
  const { budget } = execution.environment;
  let bytes = MEMORY_BYTES_MAX;
  while (bytes > MEMORY_BYTES_MIN && !budget.hasCapacity(2 * bytes)) bytes /= 2;
  budget.hold(bytes);
  try {
    const quantizer = await train(index, rows, bytes, execution);
    if (quantizer === undefined) return rememberModel(index, null);
    const write = async (entries: readonly StoredRow[]): Promise<void> => {
      for (const [key, value] of entries) await sink.addChunk(key, value);
    };
    const blocks = new BlockWriter(index, bytes / 2);
    const { batchSize } = quantizer.centroids;
    let [tableRows, codeCount] = [0, 0];
    for await (const page of rows.pages()) {
      tableRows += page.length;
      const values = await valuesOf(page, rows, execution);
      for (let first = 0; first < page.length; first += batchSize) {
        const vectors = values
          .slice(first, first + batchSize)
          .map((it) => (it instanceof Vector ? it.items : undefined));
        const complete: StoredRow[] = [];
        quantizer.encodeAll(vectors, (i, partition) => {
          codeCount++;
          complete.push(...blocks.add(partition, quantizer.code, (page[first + i] as StoredRow)[0])); // it has a value
        });
        if (complete.length > 0) await write(complete);
        budget.spend(vectors.length * quantizer.encodingWork);
        if (budget.isDue) await execution.pause?.();
      }
    }
    const model = { quantizer, tableRows, codeCount };
    await write([...blocks.finish(), ...modelEntries(index, model)]);
    rememberModel(index, model);
  } finally {
    budget.release(bytes);
  }
}

async function train(
  index: Index,
  rows: VectorRows,
  bytesMax: number,
  execution: ChangeExecution,
): Promise<Quantizer | undefined> {
  const { environment, pause, check } = execution;
  const sample = new VectorSample(vectorMetricOf(index) as IndexMetric, bytesMax); // it is a vector index
  for await (const page of rows.pages()) {
    await sample.offer(page, async (chosen) =>
      (await valuesOf(chosen, rows, execution)).flatMap((value) => (value instanceof Vector ? [value.items] : [])),
    );
  }
  for (const steps = sample.train(); ;) {
    const { done, value } = steps.next();
    if (done === true) return value;
    environment.budget.spend(STEP_WORK);
    if (!environment.budget.isDue) continue;
    await pause?.();
    check?.();
  }
}
