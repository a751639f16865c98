/**
 * Transfers the leadership of the meta group, and so the oracle, to the node that has the clients. The tablets that
 * follow the oracle then move too.
 * Owns    whether that node may take over now. Leaves finding it to `leader-placement.ts`.
 *
 * oracle-mover/cooldown. After a change of the leader, or an attempt, the oracle stays for `STAYS_MS`. So clients that
 *     alternate between nodes cause a transfer at most that often. Only a cluster's first leader does not wait.
 * oracle-mover/live-successor. The meta group accepts no write during a transfer. So the successor must have just
 *     agreed, and follow the log.
 */
import { AlthingError } from "../../base/errors.ts";
import type { GroupId, NodeId } from "../../base/ids.ts";
import { mayLead } from "../../consensus/contract/configuration.ts";
import type { Directory } from "../../coordination/directory.ts";
import type { GroupHandle } from "../../group/handle.ts";
import type { Ports } from "../../ports/ports.ts";
import { nodeRecord } from "../placement/node-records.ts";
import type { TabletCallClient } from "./tablet-call-client.ts";

export interface OracleMoverOptions {
  readonly ports: Pick<Ports, "clock" | "observer">;
  readonly directory: Pick<Directory, "get">;
  readonly meta: Pick<
    GroupHandle<never, never, unknown>,
    "leader" | "isReadyLeader" | "status" | "onChange" | "transferLeader"
  >;
  readonly calls: Pick<TabletCallClient, "accepts">;
  /** False if the tablet would not follow, or if the operator prefers this node as the leader. */
  readonly mayMove: (tablet: GroupId) => boolean;
  /** Called when another node has become the oracle. */
  readonly moved: () => void;
}

export const STAYS_MS = 30_000;
const CALL_MS = 1_000;

export class OracleMover {
  readonly #options: OracleMoverOptions;
  readonly #stopListening: () => void;
  #lastLeader: NodeId | undefined;
  #staysUntilMs = Number.NEGATIVE_INFINITY;

  constructor(options: OracleMoverOptions) {
    this.#options = options;
    const { meta, ports, moved } = options;
    this.#lastLeader = meta.leader;
    this.#stopListening = meta.onChange(() => {
      const [before, now] = [this.#lastLeader, meta.leader];
      if (now === undefined || now === before) return;
      this.#lastLeader = now;
      if (before === undefined) return;
      this.#staysUntilMs = ports.clock.monotonicMs() + STAYS_MS;
      moved();
    });
  }

  /** As `LeaderPlacementOptions.clientsAt`. */
  clientsAt(node: NodeId, tablet: GroupId): void {
    const { ports, meta, directory, mayMove } = this.#options;
    const nowMs = ports.clock.monotonicMs();
    if (!meta.isReadyLeader || nowMs < this.#staysUntilMs || !mayMove(tablet)) return; // oracle-mover/cooldown
    if (!mayLead(meta.status().configuration, node) || nodeRecord(directory, node).drained) return;
    this.#staysUntilMs = nowMs + STAYS_MS;
    void this.#move(node, tablet);
  }

  close(): void {
    this.#stopListening();
  }

  /** oracle-mover/live-successor */
  async #move(to: NodeId, tablet: GroupId): Promise<void> {
    const { ports, meta, calls } = this.#options;
    const sinceMs = ports.clock.monotonicMs() - CALL_MS;
    if ((await calls.accepts(to, { type: "may-lead", tablet }, CALL_MS)) !== true || !meta.isReadyLeader) return;
    const peer = meta.status().peers.find((one) => one.peer === to);
    if (peer?.state !== "replicate" || peer.lastContactMs < sinceMs) return;
    try {
      await meta.transferLeader(to, { timeoutMs: CALL_MS });
      ports.observer.observe({ type: "oracle-moved", level: "info", to });
    } catch (error) {
      if (!(error instanceof AlthingError)) throw error; // the next attempt follows the cooldown
    }
  }
}
