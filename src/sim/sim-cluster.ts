/**
 * The nodes under test: starts them on their machines, and restarts those that crashed or stopped. The factory decides
 * what a node is. In Althing's own runs it creates the production nodes of `node/`.
 *
 * sim/stop-after-failed-sync. If a sync fails with DISK_FAILED, the node stops within `STOP_GRACE_MS`, or the run
 *     fails.
 * sim/explained-start-failure. A node may fail to start only for reasons that its faults explain (`startMayFail`).
 */
import { AssertionError, assert } from "../base/assert.ts";
import { AlthingError, type ErrorCode, hasCode, isCoreError } from "../base/errors.ts";
import type { Prng } from "../base/prng.ts";
import type { Ports } from "../ports/ports.ts";
import type { Governor } from "./faults/governor.ts";
import type { KillMode, Machine } from "./machine.ts";
import type { SimProcess } from "./sim-process.ts";
import { EventKind, type World } from "./world.ts";

export interface SimNode {
  /** Shuts the node down gracefully. */
  close(): Promise<void>;
  /** Settles when the node stops on its own, as it must after a failed sync. If absent, the simulator stops it. */
  readonly stopped?: Promise<unknown>;
}

export interface NodeFactory<TNode extends SimNode> {
  /** Starts node `node`, counted from 1. `restarts` is the number of earlier processes on the machine. */
  start(ports: Ports, node: number, restarts: number): Promise<TNode>;
}

export interface Running<TNode> {
  readonly process: SimProcess;
  readonly instance: TNode;
}

export interface ClusterParts<TNode extends SimNode> {
  readonly world: World;
  readonly factory: NodeFactory<TNode>;
  readonly machines: readonly Machine[];
  readonly governor: Governor;
  readonly prng: Prng;
  readonly startMayFail: (error: AlthingError, node: number) => boolean;
  readonly emit: (node: number, event: { readonly type: string; readonly [field: string]: unknown }) => void;
}

const STOP_GRACE_MS = 2_000;
const RESTART_MS = 200;

const startFailures: ReadonlySet<ErrorCode> = new Set([
  "DISK_FAILED",
  "DISK_FULL",
  "UNREACHABLE",
  "TIMEOUT",
  "GROUP_NO_LEADER",
  "CLOSED",
]);

/** The default of sim/explained-start-failure: the disk was broken or full, or the other nodes were unreachable. */
export function startMayFail(error: AlthingError): boolean {
  return isCoreError(error) && startFailures.has(error.code);
}

export class SimCluster<TNode extends SimNode> {
  readonly #parts: ClusterParts<TNode>;
  readonly #running = new Map<number, Running<TNode>>();
  readonly #downMs = new Map<number, number>();
  #restarting = true;
  #closing = false;

  constructor(parts: ClusterParts<TNode>) {
    this.#parts = parts;
    for (const machine of parts.machines) {
      machine.disk.onSyncFailed((process) => this.#expectStop(machine, process));
    }
  }

  get size(): number {
    return this.#parts.machines.length;
  }

  machine(node: number): Machine {
    const machine = this.#parts.machines[node - 1];
    assert(machine !== undefined, "no such node", { node });
    return machine;
  }

  /** The node, from the completion of its start until its process ends. */
  running(node: number): Running<TNode> | undefined {
    return this.#running.get(node);
  }

  /** All started nodes, by number. */
  instances(): readonly TNode[] {
    return [...this.#running].sort(([a], [b]) => a - b).map(([, running]) => running.instance);
  }

  get allRunning(): boolean {
    return this.#running.size === this.size;
  }

  /** Starts every node that is down. */
  startAll(): void {
    for (const machine of this.#parts.machines) this.start(machine.node);
  }

  /** Starts a node. Does nothing if its machine is up. */
  start(node: number): void {
    if (!this.machine(node).isUp) this.#boot(node);
  }

  downAfterStop(node: number, downMs: number): void {
    this.#downMs.set(node, downMs);
  }

  /** Kills the node's process, and restarts it after `downMs`; with Infinity only `start` does. */
  crash(node: number, mode: KillMode, downMs: number, why: string, whileDown?: () => void): void {
    const machine = this.machine(node);
    if (!machine.isUp) return;
    machine.kill(mode);
    this.#running.delete(node);
    this.#parts.emit(node, { type: "killed", mode, why });
    whileDown?.();
    this.#parts.world.schedule(undefined, downMs, EventKind.boot, node, () => {
      if (!machine.isUp && this.#restarting) this.#boot(node);
    });
  }

  /** Closes all nodes in order. Resolves when the last one has closed. No node is started afterwards. */
  async closeAll(): Promise<void> {
    this.#restarting = false;
    this.#closing = true;
    const closes: Promise<void>[] = [];
    for (const [, { process, instance }] of [...this.#running].sort(([a], [b]) => a - b)) {
      closes.push(
        new Promise((resolve, reject) => {
          this.#parts.world.schedule(process, 0, EventKind.boot, 1, () => {
            instance.close().then(resolve, reject);
          });
        }),
      );
    }
    await Promise.all(closes);
  }

  #boot(node: number): void {
    const machine = this.machine(node);
    const { process, ports } = machine.boot();
    this.#parts.emit(node, { type: "booted", life: process.life });
    this.#parts.world.schedule(process, 0, EventKind.boot, node, () => {
      this.#parts.factory.start(ports, node, process.life).then(
        (instance) => this.#started(machine, process, instance),
        (error: unknown) => this.#notStarted(machine, process, error),
      );
    });
  }

  #started(machine: Machine, process: SimProcess, instance: TNode): void {
    if (!process.alive) return;
    this.#running.set(machine.node, { process, instance });
    this.#parts.emit(machine.node, { type: "started", life: process.life });
    const stopped = (why: unknown): void => this.#stoppedItself(machine, process, why);
    instance.stopped?.then(stopped, stopped);
  }

  #stoppedItself(machine: Machine, process: SimProcess, why: unknown): void {
    if (why instanceof AssertionError) this.#parts.world.fail(why, machine.node);
    if (!process.alive || machine.process !== process || this.#closing) return;
    this.#end(machine, `stopped unexpectedly: ${why instanceof Error ? why.message : "no reason given"}`);
  }

  #notStarted(machine: Machine, process: SimProcess, error: unknown): void {
    if (!process.alive) return;
    const { world, governor } = this.#parts;
    const { node } = machine;
    const damaged = governor.damaged.has(node) && hasCode(error, "DATA_CORRUPT");
    const explained = error instanceof AlthingError && this.#parts.startMayFail(error, node);
    if (!damaged && !explained) {
      world.fail(error, node); // sim/explained-start-failure
      return;
    }
    this.#end(machine, `did not start: ${error instanceof Error ? error.message : "unknown"}`);
    if (damaged) machine.disk.wipe(); // as an operator does with a data directory that cannot be repaired
  }

  #end(machine: Machine, why: string): void {
    const downMs = this.#downMs.get(machine.node) ?? RESTART_MS;
    this.#downMs.delete(machine.node);
    this.crash(machine.node, this.#parts.prng.chance(0.5) ? "power" : "process", downMs, why);
  }

  /** sim/stop-after-failed-sync. A node without `stopped` cannot report that it has stopped, so it is ended here. */
  #expectStop(machine: Machine, process: SimProcess): void {
    this.#parts.emit(machine.node, { type: "sync-failed" });
    const check = (): void => {
      if (machine.process !== process) return;
      if (process.paused) {
        this.#parts.world.schedule(undefined, STOP_GRACE_MS, EventKind.kernel, 0, check, true);
        return;
      }
      const running = this.#running.get(machine.node);
      if (running?.instance.stopped === undefined || this.#closing) this.#end(machine, "a sync failed");
      else {
        const error = new AssertionError("sim/stop-after-failed-sync: the node continued after a failed sync", {
          node: machine.node,
        });
        this.#parts.world.fail(error, machine.node);
      }
    };
    this.#parts.world.schedule(undefined, STOP_GRACE_MS, EventKind.kernel, 0, check);
  }
}
