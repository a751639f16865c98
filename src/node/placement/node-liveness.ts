/**
 * Decides which nodes are down, and which have been down for so long that they are dead. It runs on the leader of the
 * meta group, sends no messages of its own, and records its findings in the directory.
 * Owns    the records `down/ID`. Leaves what follows from them to `placement-controller.ts`.
 * Source  CockroachDB's store states (`server.time_until_store_dead`); design/consensus.md#placement-and-repair.
 *
 * liveness/observed-silence. A node is dead only after leaders have observed its silence for the whole timeout. Time in
 *     which there was no leader, or in which the leader was paused, does not count, and no wall clock is compared.
 * liveness/survives-leaders. The observed silence is added to the node's record every few seconds, and the next leader
 *     continues from there.
 * liveness/contact-revives. One response to the leader deletes the record, unless the node's disk has stalled.
 * liveness/stall-persists. A stall ends only when a survey finds the node live, not when the node misses one.
 *
 * Example for liveness/observed-silence: node 5 has been down for a minute when the whole cluster loses power. A day
 * later it starts ten seconds after the others. By the wall clock it would be dead, and all its data would be copied.
 * Its record says 70 s.
 */
import * as c from "../../base/codec.ts";
import type { NodeId } from "../../base/ids.ts";
import type { ClusterSettings } from "../../config/cluster-settings.ts";
import type { Member } from "../../consensus/contract/configuration.ts";
import type { CoreStatus } from "../../consensus/contract/core.ts";
import type { Directory, DirectoryUpdate } from "../../coordination/directory.ts";
import { BackgroundTask, type StepResult, type TaskPorts } from "../../ports/background-task.ts";

export interface DownRecord {
  /** The silence that leaders have observed. It stops growing when the node is dead. */
  readonly downMs: number;
  readonly isDead: boolean;
}

export interface NodeLivenessOptions {
  readonly ports: TaskPorts;
  readonly directory: Directory;
  readonly settings: ClusterSettings;
  readonly meta: {
    readonly members: readonly Member[];
    status(): Pick<CoreStatus, "peers">;
  };
  /** Whether this node leads the meta group, and the cluster has data to repair. */
  readonly isActive: () => boolean;
  /** The nodes in this leader's last survey. */
  readonly surveyed: () => readonly {
    readonly node: number;
    readonly state: "live" | "down" | "dead";
    readonly isStalled: boolean;
  }[];
}

const VERSION = 1;
const stored = c.versioned(VERSION, c.struct<DownRecord>({ isDead: c.flag, downMs: c.varint }));
const PREFIX = "down/";
const TICK_MS = 1_000;
/** Silence is recorded in portions of this length. A large cluster needs longer ones: its heartbeats take turns. */
const RECORD_MS = 5_000;
const RECORD_MS_PER_NODE = 50;
/** An update of the directory has at most 256 changes. */
const CHANGES_MAX = 128;

/** Undefined: the node is not known to be down. */
export function downRecord(directory: Pick<Directory, "get">, node: NodeId): DownRecord | undefined {
  const entry = directory.get(PREFIX + node);
  return entry && stored.decode(entry.bytes);
}

export const isDead = (directory: Pick<Directory, "get">, node: NodeId): boolean =>
  downRecord(directory, node)?.isDead === true;

export class NodeLiveness {
  readonly #options: NodeLivenessOptions;
  readonly #task: BackgroundTask;
  /** Each node's last response as of the previous tick, and its silence that is not in the directory yet. */
  readonly #seen = new Map<NodeId, { contactMs: number; unrecordedMs: number }>();
  /** These nodes respond, but store nothing. */
  readonly #stalled = new Set<number>();
  #tickMs: number | undefined;

  constructor(options: NodeLivenessOptions) {
    this.#options = options;
    this.#task = new BackgroundTask(options.ports, {
      name: "node-liveness",
      step: (signal) => this.#tick(signal),
      intervalMs: () => (this.#isNeeded ? TICK_MS : undefined),
      isAligned: true,
    });
  }

  /** Called when the meta group or the directory has changed. */
  wake(): void {
    if (this.#isNeeded) this.#task.wake(TICK_MS);
    else {
      this.#seen.clear();
      this.#stalled.clear();
      this.#tickMs = undefined;
    }
  }

  async close(): Promise<void> {
    await this.#task.close();
  }

  get #isNeeded(): boolean {
    const { isActive, meta, directory } = this.#options;
    return isActive() && (meta.members.length > 1 || directory.list(PREFIX).length > 0);
  }

  async #tick(signal: AbortSignal): Promise<StepResult> {
    if (!this.#isNeeded) return "idle";
    const { directory, meta, ports, surveyed } = this.#options;
    const nowMs = ports.clock.monotonicMs();
    const elapsedMs = Math.min(nowMs - (this.#tickMs ?? nowMs), 2 * TICK_MS); // liveness/observed-silence
    this.#tickMs = nowMs;
    for (const { node, state, isStalled } of surveyed()) {
      if (isStalled) this.#stalled.add(node);
      else if (state === "live") this.#stalled.delete(node); // liveness/stall-persists
    }
    const silent = new Map<string, DownRecord | undefined>();
    const { members } = meta;
    const watched = new Set(members.flatMap(({ id, incarnation }) => (incarnation === 0 ? [] : [id])));
    for (const { peer, lastContactMs } of meta.status().peers) {
      if (!watched.has(peer)) continue;
      const seen = this.#seen.get(peer) ?? { contactMs: Number.NEGATIVE_INFINITY, unrecordedMs: 0 };
      this.#seen.set(peer, seen);
      const hasResponded = lastContactMs > seen.contactMs && !this.#stalled.has(peer);
      seen.contactMs = lastContactMs;
      seen.unrecordedMs = hasResponded ? 0 : seen.unrecordedMs + elapsedMs;
      if (!hasResponded) silent.set(PREFIX + peer, this.#nextRecord(peer, seen, members.length));
    }
    // liveness/contact-revives. This also deletes the records of the leader itself and of removed nodes.
    const revived = directory.list(PREFIX).filter(({ name }) => !silent.has(name));
    const changes: DirectoryUpdate["changes"] = [
      ...revived.map(({ name }) => ({ name, bytes: undefined })),
      ...[...silent].flatMap(([name, record]) =>
        record === undefined ? [] : [{ name, bytes: stored.encode(record) }],
      ),
    ].slice(0, CHANGES_MAX);
    if (changes.length === 0) return "idle";
    const expect = changes.map(({ name }) => ({ name, version: directory.get(name)?.version ?? 0 }));
    if (!(await directory.update({ expect, changes }, { signal }))) return "idle";
    for (const { name, bytes } of changes) {
      const peer = Number(name.slice(PREFIX.length));
      const record = silent.get(name);
      if (bytes === undefined) ports.observer.observe({ type: "node-returned", level: "info", peer });
      else if (record?.isDead === true)
        ports.observer.observe({ type: "node-dead", level: "warn", peer, downMs: record.downMs });
    }
    return "idle";
  }

  /** liveness/survives-leaders. Undefined: the record stays as it is. */
  #nextRecord(node: NodeId, seen: { unrecordedMs: number }, nodeCount: number): DownRecord | undefined {
    const { directory, settings } = this.#options;
    const before = downRecord(directory, node);
    if (before?.isDead === true || seen.unrecordedMs < RECORD_MS + RECORD_MS_PER_NODE * nodeCount) return undefined;
    const downMs = (before?.downMs ?? 0) + Math.round(seen.unrecordedMs);
    seen.unrecordedMs = 0; // if the update fails, this portion is lost, which only delays the verdict
    return { downMs, isDead: downMs >= settings.get("replication.dead_node_timeout") };
  }
}
