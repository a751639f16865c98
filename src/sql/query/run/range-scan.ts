/** Finds rows through a GiST index on ranges, reads them by key, and rechecks them (range-index/superset). */
import type { ExclusionLayout } from "../../catalog/exclusion-entries.ts";
import type { RangeLayout, RangeQuery } from "../../catalog/range-entries.ts";
import type { Table } from "../../catalog/relation.ts";
import { entryKey, storagePrefix } from "../../storage/row-keys.ts";
import { type Batch, batchesOf, fromGenerator, type Operator } from "./operator.ts";
import { rangePages } from "./range-pages.ts";
import type { Runtime } from "./runtime.ts";
import { type KeyedSpec, rowsByKey } from "./scan.ts";

const FIRST_ENTRIES = 64;

/** Pages of the key columns of rows. */
export type FoundRows = AsyncIterable<readonly Uint8Array[]> | readonly [];

export async function* searchLevels(
  layout: RangeLayout,
  position: number,
  group: Uint8Array | undefined,
  query: RangeQuery,
  runtime: Runtime,
): AsyncGenerator<readonly Uint8Array[]> {
  const { ranges, rowOf } = layout.search(position, group, query);
  let found: Uint8Array[] = [];
  for await (const [, page] of rangePages(runtime.execution.reads, ranges, FIRST_ENTRIES)) {
    found.push(...page.flatMap((entry) => rowOf(entry) ?? []));
    await runtime.spend(page.length);
    if (found.length < FIRST_ENTRIES) continue;
    yield found;
    found = [];
  }
  yield found;
}

/** The ranges of a group are sorted and disjoint, so it reads backward until one ends before the query's range. */
export async function* searchDisjoint(
  layout: ExclusionLayout,
  group: Uint8Array,
  { range }: RangeQuery,
  runtime: Runtime,
): AsyncGenerator<readonly Uint8Array[]> {
  const search = layout.search(group, range);
  for await (const page of runtime.execution.reads.scan(search.range, { isReversed: true, firstRows: 8 })) {
    const found: Uint8Array[] = [];
    for (const entry of page) {
      const row = search.rowOf(entry);
      if (row === undefined) break;
      found.push(row);
    }
    yield found;
    if (found.length < page.length) return;
  }
}

export interface RangeScanSpec extends KeyedSpec {
  readonly table: Table;
  /** undefined: the index cannot find all rows of this execution. */
  readonly search: (runtime: Runtime) => Promise<FoundRows | undefined>;
  readonly fullScan: Operator;
}

export function rangeScan({ table, search, fullScan, ...spec }: RangeScanSpec): Operator {
  const [prefix, read] = [storagePrefix(table.rows.storage), rowsByKey(spec)];
  async function* run(runtime: Runtime): AsyncGenerator<Batch, void> {
    const found = await search(runtime);
    if (found === undefined) return yield* batchesOf(fullScan, runtime);
    spec.counters.scans++;
    for await (const page of found)
      yield* read(
        page.map((columns) => entryKey(prefix, columns)),
        runtime,
      );
  }
  return { variables: spec.variables, info: spec.info, open: (runtime) => fromGenerator(run(runtime)) };
}
