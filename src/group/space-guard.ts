/**
 * Lets a group continue without the members whose disks are full.
 * Owns    whether the other members can do without this one, and pausing this replica.
 * Leaves  measuring this disk to `snapshots/store-space.ts`; telling the others to `coordination/member-alarms.ts`.
 *
 * space-guard/full-counts-as-down. While the other voters form a quorum with space, new data is accepted. A full
 *     replica follows the log until its reserve is almost used up, and then pauses: it resigns, and ignores consensus
 *     messages and snapshots. To the consensus engine these are lost messages, so no guarantee depends on this.
 * space-guard/needed-resumes. A replica resumes when it has space again, and also when the others no longer form such a
 *     quorum. The rest of its reserve then serves elections, reads and deletions.
 * space-guard/own-alarm-first. A replica pauses only after it has seen its own alarm. Alarms are ordered by one log, so
 *     of two nodes that become full together, at least one sees both, and stays.
 *
 * Example: the disk of n3 fills up, and later that of n2.
 *   1. n3 raises its alarm. n1 and n2 have space, so writes continue. n3 stores them in its reserve, and then pauses.
 *   2. n2 raises its alarm. No quorum has space now, so new data is rejected. n2 does not pause.
 *   3. n1 and n2 commit deletions, and writes continue. n3 catches up when an operator has freed its disk.
 */
import { AlthingError } from "../base/errors.ts";
import type { NodeId } from "../base/ids.ts";
import type { CoreDriver } from "./driver.ts";
import { hasQuorum } from "./members/majority.ts";

export class SpaceGuard {
  readonly #driver: CoreDriver;
  readonly #changed: () => void;
  #isPaused = false;

  /** `changed` is called when the replica pauses or resumes. */
  constructor(driver: CoreDriver, changed: () => void) {
    this.#driver = driver;
    this.#changed = changed;
  }

  get isPaused(): boolean {
    return this.#isPaused;
  }

  /** True if this node has announced a full disk, and the group does not need it. */
  get isSpared(): boolean {
    const { nodeId, settings } = this.#driver;
    return settings.space?.()?.full().includes(nodeId) === true && this.hasSpaceWithout(nodeId);
  }

  /** Whether the reachable voters with space form a quorum without `node`. False if their space is unknown. */
  hasSpaceWithout(node: NodeId): boolean {
    const { core, nodeId, settings } = this.#driver;
    const full = settings.space?.()?.full();
    const { configuration } = core.status();
    if (full === undefined || configuration.members.length === 0) return false;
    const hasSpace = (id: NodeId): boolean =>
      id !== node && !full.includes(id) && (id === nodeId || settings.peers.isConnected(id));
    return hasQuorum(configuration, hasSpace, false);
  }

  /** Called by housekeeping. A snapshot may need the whole reserve, so `isTransferring` postpones a pause. */
  check(nowMs: number, isTransferring: boolean): void {
    const { ports, settings } = this.#driver;
    this.#driver.pausedPeers = this.#findPausedPeers(nowMs);
    const mayPause = this.#isPaused || !isTransferring;
    const isPaused = mayPause && this.isSpared && settings.space?.()?.isExhausted() === true;
    if (isPaused === this.#isPaused) return;
    this.#isPaused = isPaused;
    const { group } = settings;
    ports.observer.observe({ type: isPaused ? "replica-paused" : "replica-resumed", level: "info", group });
    this.#changed();
  }

  /** A paused follower responds to no heartbeat. The leader would resend its entries several times a second. */
  #findPausedPeers(nowMs: number): readonly NodeId[] {
    const { core, isLeader, settings } = this.#driver;
    const full = settings.space?.()?.full() ?? [];
    if (!isLeader || full.length === 0) return [];
    const silent = core.status().peers.filter((one) => nowMs - one.lastContactMs > settings.timings.electionMs);
    return silent.map(({ peer }) => peer).filter((peer) => full.includes(peer) && this.hasSpaceWithout(peer));
  }
}

/** Its code makes a client try another node. */
export function pausedError(action: string, node: NodeId): AlthingError {
  const why = `the disk of node ${node} is full, so it has stopped following the leader`;
  return new AlthingError("GROUP_NO_LEADER", `Cannot ${action}: ${why}; nothing was changed; use another node`);
}
