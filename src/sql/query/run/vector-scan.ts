/**
 * Returns the rows of a table in about the order of their distances from a vector. It reads the candidates of the index
 * by key, tests the condition, and ranks the rest by their exact distances.
 *
 * vector-scan/complete. The scan returns every matching row exactly once, however far its consumer reads. When the
 *     index has no more candidates, or few of them pass the condition, an exact scan provides the remaining rows.
 * vector-scan/never-fails. Ranking raises no error, so it may precede a policy (barrier/leakproof-order). A row with
 *     other dimensions ranks first, and the query's own expression fails for it if it is visible.
 */
import { keyName } from "../../../txn/key-name.ts";
import type { Index, Table } from "../../catalog/relation.ts";
import { modelOf, type VectorModel } from "../../catalog/vector-entries.ts";
import { type ExtensionSetting, settingOf } from "../../extensions/define-extension.ts";
import { efSearch, probes } from "../../extensions/vector.ts";
import { distances, type Metric } from "../../extensions/vector-distances.ts";
import { Vector } from "../../extensions/vector-type.ts";
import type { MaybePromise } from "../../maybe-promise.ts";
import { entryKey, storagePrefix } from "../../storage/row-keys.ts";
import type { SqlRow } from "../../values/sql-row.ts";
import type { SqlValue } from "../../values/sql-value.ts";
import type { Compute } from "./compute.ts";
import { type Batch, batchesOf, batchRows, fromGenerator, type Operator } from "./operator.ts";
import { bytesOf, type Runtime } from "./runtime.ts";
import { type KeyedSpec, rowsByKey } from "./scan.ts";
import { VectorCandidates } from "./vector-candidates.ts";

/** For each row that is returned, this many are ranked. */
export const RANKED_PER_ROW = 4;
/** By default, a search reads at least this many of n partitions, and at most the factor times √n. */
const PROBES_MIN = 8;
const PROBE_FACTOR = 3;
/** See `partitionsNear`. */
const REACH = 1.3;
/** A candidate is chosen among at least this many codes. */
const CODES_PER_CANDIDATE = 8;
/** Reading a row by key costs as much as this many rows of an exact scan. */
const SCANNED_PER_LOOKUP = 8;
const LOOKUPS_MIN = 400;

export interface VectorScanSpec extends KeyedSpec {
  readonly table: Table;
  readonly index: Index;
  readonly metric: Metric;
  /** The indexed value, and the key of the row. */
  readonly value: Compute;
  readonly key: Compute;
  /** Also sets the slot that `exact` reads. */
  readonly query: (runtime: Runtime) => MaybePromise<SqlValue>;
  /** The same rows and columns, sorted by `rankOf`. */
  readonly exact: Operator;
  /** The rows that the consumer probably takes. */
  readonly wanted: (runtime: Runtime) => number;
}

/** vector-scan/never-fails. Otherwise the distance. */
export function rankOf(metric: Metric, value: SqlValue, query: SqlValue): number | null {
  if (!(value instanceof Vector && query instanceof Vector)) return null;
  const isComparable = value.items.length === query.items.length;
  return isComparable ? distances[metric](value.items, query.items) : Number.NEGATIVE_INFINITY;
}

interface Ranked {
  readonly row: SqlRow;
  readonly rank: number;
}

export function vectorScan(spec: VectorScanSpec): Operator {
  const { table, index, metric, value, key, exact } = spec;
  const prefix = storagePrefix(table.rows.storage);
  const read = rowsByKey(spec);
  const nameOf = (row: SqlRow, runtime: Runtime): string => keyName(key(row, runtime) as Uint8Array); // it is a key

  /** Yields nothing further once an exact scan would be cheaper. */
  async function* approximate(
    candidates: VectorCandidates,
    { quantizer, tableRows }: VectorModel,
    query: Vector,
    runtime: Runtime,
  ): AsyncGenerator<Batch, void> {
    const numberOf = (setting: ExtensionSetting): number => Number(settingOf(runtime.environment, setting));
    const effort = numberOf(efSearch) / Number(efSearch.value);
    const lookupsMax = Math.max(LOOKUPS_MIN, 2 * numberOf(efSearch), tableRows / SCANNED_PER_LOOKUP);
    const seen = new Set<string>();
    const ranked: Ranked[] = [];
    let [passed, returned, heldBytes] = [0, 0, 0];
    const first = Math.max(1, spec.wanted(runtime));
    const partitionsMax = PROBE_FACTOR * Math.sqrt(quantizer.centroids.count);
    try {
      for (let wanted = first; ; wanted *= 2) {
        const needed = Math.max(numberOf(efSearch), Math.ceil(wanted * Math.max(1, RANKED_PER_ROW * effort)));
        while (passed < needed) {
          const lookups = Math.max(seen.size + 1, Math.ceil((needed * (seen.size + 1)) / (passed + 1)));
          if (lookups > lookupsMax && (seen.size === 0 || seen.size >= LOOKUPS_MIN / 2)) return;
          const count = Math.min(lookups - seen.size, Math.max(needed, 3 * seen.size));
          // A filter moves the nearest rows into farther partitions.
          const breadth = effort * Math.sqrt((seen.size + count) / numberOf(efSearch));
          await candidates.probe(Math.max(numberOf(probes), PROBES_MIN * breadth));
          while (candidates.codeCount < CODES_PER_CANDIDATE * (seen.size + count) && !candidates.hasAllPartitions)
            await candidates.probe(1.5 * candidates.partitionCount);
          const near = candidates.partitionsNear(Math.ceil(count / (RANKED_PER_ROW * effort)), REACH * effort ** 0.125);
          await candidates.probe(Math.min(near, partitionsMax * breadth));
          const found = candidates.take(count);
          if (found.length === 0) return;
          const keys = found
            .map((columns) => entryKey(prefix, columns))
            .filter((it) => seen.size < seen.add(keyName(it)).size);
          for await (const rows of read(keys, runtime)) {
            const bytes = rows.reduce((sum, row) => sum + bytesOf(row), 0);
            if (!runtime.budget.hasCapacity(bytes)) return;
            runtime.budget.hold(bytes);
            heldBytes += bytes;
            for (const row of rows) {
              const rank = rankOf(metric, value(row, runtime), query);
              if (rank === null || Number.isNaN(rank)) continue; // vector-index/superset
              ranked.push({ row, rank });
              passed++;
            }
          }
        }
        ranked.sort((a, b) => a.rank - b.rank);
        const rows = ranked.splice(0, wanted - returned).map(({ row }) => row);
        returned = wanted;
        for (let at = 0; at < rows.length; at += batchRows) yield rows.slice(at, at + batchRows);
      }
    } finally {
      runtime.budget.release(heldBytes);
    }
  }

  async function* run(runtime: Runtime): AsyncGenerator<Batch, void> {
    const query = await spec.query(runtime);
    const { reads } = runtime.execution;
    const model = query instanceof Vector ? await modelOf(index, (keys) => reads.get(keys), false) : null;
    const point = query instanceof Vector ? model?.quantizer.space.queryPoint(query.items) : undefined;
    const returned = new Set<string>();
    if (model !== null && point !== undefined) {
      spec.counters.scans++;
      const candidates = new VectorCandidates(index, model, point, runtime);
      try {
        for await (const rows of approximate(candidates, model, query as Vector, runtime)) {
          for (const row of rows) returned.add(nameOf(row, runtime));
          yield rows;
        }
      } finally {
        candidates.close();
      }
    }
    // vector-scan/complete
    for await (const rows of batchesOf(exact, runtime)) yield rows.filter((row) => !returned.has(nameOf(row, runtime)));
  }
  return { variables: spec.variables, info: spec.info, open: (runtime) => fromGenerator(run(runtime)) };
}
