/**
 * Copies the zone of a node's configuration into its placement record, once after each start
 * (design/consensus.md#monitoring).
 */
import type { NodeId } from "../base/ids.ts";
import type { Directory } from "../coordination/directory.ts";
import { nodeRecord, nodeRecordUpdate } from "../node/placement/node-records.ts";
import { BackgroundTask, type TaskPorts } from "../ports/background-task.ts";

/** Short, so that the zone is known before much data has been placed without it. */
const POLL_MS = 100;

export function publishZone(
  zone: string,
  node: { readonly id: NodeId; readonly directory: Directory; readonly hasLeader: () => boolean },
  ports: TaskPorts,
): BackgroundTask {
  const { id, directory } = node;
  return new BackgroundTask(ports, {
    name: "zone-publisher",
    intervalMs: POLL_MS,
    step: async (signal) => {
      if (!node.hasLeader()) return "idle";
      await directory.refresh({ signal });
      const record = nodeRecord(directory, id);
      if (record.zone === zone) return "done";
      const isUpdated = await directory.update(nodeRecordUpdate(directory, id, { ...record, zone }), { signal });
      return isUpdated ? "done" : "idle"; // a concurrent drain or change of weight must not be overwritten
    },
  });
}
