/**
 * When a vector index is rebuilt automatically. Its centroids fit the rows that it was built from, and a search reads
 * later entries one by one (`catalog/vector-entries.ts`).
 */
import { BOOTSTRAP_ROLE } from "../../access/role-oids.ts";
import type { Index, TableStatistics } from "../catalog/relation.ts";
import { entriesRange, modelOf, partitionOfKey } from "../catalog/vector-entries.ts";
import type { SessionReport } from "../contract/activity.ts";
import { INDEXED_VECTORS_MIN } from "../extensions/vector-index/training.ts";
import type { StatementReads } from "../storage/statement-reads.ts";

/** The entries written since the build, as a share of those that it has packed. */
const WRITTEN_SHARE_MAX = 0.25;
/** The size of a partition, as a multiple of the mean. */
const SKEW_MAX = 8;

/** The `application_name` of the sessions of a rebuild. */
export const REBUILD_APPLICATION = "automatic reindex";

export const isAutomaticRebuild = ({ user, application }: SessionReport): boolean =>
  user === BOOTSTRAP_ROLE && application === REBUILD_APPLICATION;

export async function needsRebuild(
  index: Index,
  { rowCount, columns }: TableStatistics,
  reads: StatementReads,
): Promise<boolean> {
  const model = await modelOf(index, (keys) => reads.get(keys), false);
  if (model === null) {
    const nullShare = columns.find(({ number }) => number === index.key[0]?.column)?.nullShare ?? 0;
    return rowCount * (1 - nullShare) >= INDEXED_VECTORS_MIN;
  }
  const { tableRows, codeCount, quantizer } = model;
  if (rowCount < tableRows / 2) return true;
  const sizes = new Map<number, number>();
  // Only new entries count, because no rebuild divides a partition of equal vectors.
  const sizeMax = ((SKEW_MAX - 1) * codeCount) / quantizer.centroids.count;
  let written = 0;
  for await (const page of reads.scan(entriesRange(index))) {
    for (const [key] of page) {
      const size = (sizes.get(partitionOfKey(key)) ?? 0) + 1;
      if (size > sizeMax || ++written > WRITTEN_SHARE_MAX * codeCount) return true;
      sizes.set(partitionOfKey(key), size);
    }
  }
  return false;
}
