/** The size and the free space that `statfs` reports for a bucket without a quota. */
import { AlthingError } from "../../base/errors.ts";
import type { Capacity } from "../../fs/inodes/inode-reads.ts";
import type { Clock } from "../../ports/clock.ts";
import type { NodeReplication, ReplicationReport } from "./replication-report.ts";

/** Some programs call `statfs` for each file, and a survey calls every node. */
const FRESH_MS = 10_000;

/** The disks of the live nodes, divided by the number of copies. */
export function clusterCapacity(
  clock: Pick<Clock, "monotonicMs">,
  survey: () => Promise<ReplicationReport> | undefined,
): () => Promise<Capacity> {
  let last: { readonly atMs: number; readonly capacity: Promise<Capacity> } | undefined;
  const measure = async (): Promise<Capacity> => {
    const report = await survey();
    if (report === undefined)
      throw new AlthingError("UNREACHABLE", "Cannot report the free space: the node is starting");
    const spaces = report.nodes.map(spaceOf);
    const total = (field: keyof Space): number =>
      Math.floor(spaces.reduce((sum, space) => sum + space[field], 0) / Math.max(1, report.copiesWanted));
    const bounded = (bytes: number): number => Math.min(bytes, Number.MAX_SAFE_INTEGER);
    return { bytes: bounded(total("dataBytes") + total("freeBytes")), freeBytes: bounded(total("freeBytes")) };
  };
  return () => {
    if (last !== undefined && clock.monotonicMs() - last.atMs < FRESH_MS) return last.capacity;
    const capacity = measure();
    last = { atMs: clock.monotonicMs(), capacity };
    capacity.catch(() => (last = undefined));
    return capacity;
  };
}

type Space = Readonly<Record<"dataBytes" | "freeBytes", number>>;

/** The free space of a file system counts once, and only if one of its directories accepts blobs. */
export function spaceOf({ disks, ...node }: Pick<NodeReplication, keyof Space | "disks">): Space {
  const dataBytes = disks.slice(1).reduce((sum, { blobBytes }) => sum + blobBytes, node.dataBytes ?? 0);
  if (disks.length === 0) return { dataBytes, freeBytes: node.freeBytes ?? 0 };
  const accepting = disks.filter(({ state }) => state === "ok" || state === "full");
  const byFileSystem = new Map(
    accepting.map(({ path, sharesWith, freeBytes }) => [sharesWith === "" ? path : sharesWith, freeBytes]),
  );
  return { dataBytes, freeBytes: [...byFileSystem.values()].reduce((sum, bytes) => sum + bytes, 0) };
}
