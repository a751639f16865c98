/**
 * Hinted handoff: tracks the replicas that nodes lack because they were down or slow when a blob was written or read.
 * Each node is notified to fetch its replicas as soon as it responds again.
 *
 * blob-write/bounded-hints. At most `HINTS_MAX` ids are recorded per node, and none survive a restart. The next audit
 *     finds the rest: each node checks for missing replicas after its own start, and after any other node has joined or
 *     left.
 */
import type { NodeId } from "../../base/ids.ts";
import { BackgroundTask, type TaskPorts } from "../../ports/background-task.ts";
import type { BlobId } from "../../storage/blobs/blob-id.ts";
import { BLOBS_PER_REQUEST, type BlobNodes, type BlobPlacement } from "./blob-nodes.ts";

const HINTS_MAX = 10_000;
/** Also delays the first notification: the blob may still be in transit, or about to be deleted. */
const NOTIFY_MS = 2_000;

export class HintedHandoff {
  readonly #ports: TaskPorts;
  readonly #nodes: Pick<BlobNodes, "fetch">;
  readonly #placement: Pick<BlobPlacement, "allNodes">;
  readonly #hints = new Map<NodeId, BlobId[]>();
  readonly #task: BackgroundTask;

  constructor(ports: TaskPorts, nodes: Pick<BlobNodes, "fetch">, placement: Pick<BlobPlacement, "allNodes">) {
    this.#ports = ports;
    this.#nodes = nodes;
    this.#placement = placement;
    this.#task = new BackgroundTask(ports, {
      name: "blob-handoff",
      step: async () => {
        await Promise.all([...this.#hints.keys()].map((node) => this.#notify(node)));
        return this.#hints.size > 0 ? "busy" : "idle";
      },
      busyDelayMs: NOTIFY_MS,
      backlog: () => [...this.#hints.values()].reduce((sum, ids) => sum + ids.length, 0),
    });
  }

  add(node: NodeId, id: BlobId): void {
    const ids = this.#hints.get(node) ?? [];
    if (ids.length >= HINTS_MAX) return; // blob-write/bounded-hints
    ids.push(id);
    this.#hints.set(node, ids);
    if (ids.length === HINTS_MAX) this.#ports.observer.observe({ type: "owed-copies-full", level: "info", node });
    this.#task.wake(NOTIFY_MS);
  }

  close(): void {
    this.#task.stop();
  }

  async #notify(node: NodeId): Promise<void> {
    const ids = this.#hints.get(node) ?? [];
    const isMember = this.#placement.allNodes.includes(node);
    while (isMember && ids.length > 0 && !this.#task.signal.aborted) {
      const some = ids.slice(0, BLOBS_PER_REQUEST);
      try {
        await this.#nodes.fetch(node, some);
      } catch (error) {
        return this.#task.reportError(error, { node });
      }
      ids.splice(0, some.length);
    }
    this.#hints.delete(node);
  }
}
