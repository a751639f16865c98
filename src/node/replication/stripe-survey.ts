/**
 * The part of a survey about erasure-coded blobs. A stripe is the k+m shards of a blob. Pure functions.
 *
 * survey/settled-shards. Nodes build their shards of a new blob at different times, while it still has its copies. So
 *     an owner is taken to have all its shards if every responding node has audited its disk and lacks nothing.
 *     Otherwise only the shards that nodes really have count.
 * survey/leftover-shards. In that state, the shards of a layout for which the cluster has too few nodes do not count.
 *     Their blobs have copies (erasure/copies-if-unplaceable), or belong to deleted files that a backup holds.
 */
import type { NodeId } from "../../base/ids.ts";
import { BLOB_SLOTS } from "../../fs/contents/blob-nodes.ts";
import { shardOfTag, tagOf, tagOfSlot } from "../../fs/erasure/shard-ids.ts";
import { type ErasureLayout, shardCount } from "../../fs/erasure/shard-layout.ts";
import type { ShardPlacement } from "../../fs/erasure/shard-nodes.ts";
import type { SlotCopies } from "../../fs/upkeep/upkeep-nodes.ts";

/** The stripes of one slot and layout. The figures are estimates, as those of `SurveyedSlot` are. */
export interface SurveyedStripes {
  readonly layout: ErasureLayout;
  readonly blobs: number;
  /** For each shard, of how many blobs each responding node has it. */
  readonly held: readonly ReadonlyMap<NodeId, number>[];
  /** The shards that no responding node has, and whose owners are down or report them as missing. */
  readonly absent: number;
}

export function surveyStripes(
  placement: Pick<ShardPlacement, "version" | "shardOwners">,
  reports: ReadonlyMap<NodeId, SlotCopies>,
): readonly SurveyedStripes[] {
  const groups = new Map<number, { layout: ErasureLayout; slot: number; blobs: number; held: Map<NodeId, number>[] }>();
  let isSettled = true;
  for (const [node, { slots, auditedVersion, damaged, lost }] of reports) {
    if (auditedVersion !== placement.version || damaged + lost > 0) isSettled = false;
    for (const [stored, { held, missing }] of slots) {
      if (missing > 0) isSettled = false;
      const shard = shardOfTag(tagOfSlot(stored));
      if (shard === undefined) continue;
      const { layout, index } = shard;
      const key = stored - index * BLOB_SLOTS;
      const group = groups.get(key) ?? {
        ...{ layout, slot: stored % BLOB_SLOTS, blobs: 0 },
        held: Array.from({ length: shardCount(layout) }, () => new Map<NodeId, number>()),
      };
      groups.set(key, group);
      group.blobs = Math.max(group.blobs, held + missing);
      if (held > 0) group.held[index]?.set(node, held);
    }
  }
  // survey/leftover-shards
  const counted = [...groups.values()].filter(
    ({ slot, layout }) => !isSettled || placement.shardOwners(slot, layout).length > 0,
  );
  return counted.map(({ layout, slot, blobs, held }) => {
    let absent = 0;
    placement.shardOwners(slot, layout).forEach((owner, index) => {
      const report = reports.get(owner);
      if (isSettled && report !== undefined) held[index]?.set(owner, blobs); // survey/settled-shards
      const missing = report?.slots.get(slot + tagOf(layout, index) * BLOB_SLOTS)?.missing ?? 0;
      if (held[index]?.size === 0 && (report === undefined || missing > 0)) absent++;
    });
    return { layout, blobs, held, absent };
  });
}

/** For each shard, the number of blobs that would lack it if only the nodes that `stay` were left. */
export const shardGaps = ({ blobs, held }: SurveyedStripes, stays: (node: NodeId) => boolean): readonly number[] =>
  held.map((byNode) => blobs - Math.max(0, ...[...byNode].map(([node, count]) => (stays(node) ? count : 0))));
