/**
 * Injects a schedule of faults into a running world, each at its time, and ends those that have a duration. A fault is
 * skipped if the governor does not allow it, or if it does not apply at that moment, like the crash of a node that is
 * down. The trace records this.
 */
import type { Prng } from "../../base/prng.ts";
import type { KillMode, Machine } from "../machine.ts";
import type { SimNetwork } from "../network/sim-network.ts";
import { hashText } from "../rolling-hash.ts";
import { EventKind, type World } from "../world.ts";
import type { Fault } from "./faults.ts";
import type { Governor } from "./governor.ts";

export interface InjectorParts {
  readonly world: World;
  readonly network: SimNetwork;
  readonly governor: Governor;
  readonly prng: Prng;
  machine(node: number): Machine;
  /** Kills the node's process and restarts it after `downMs`; `whileDown` is called in between. */
  crash(node: number, mode: KillMode, downMs: number, reason: string, whileDown?: () => void): void;
  /** Sets how long a node stays down when it next stops on its own. */
  downAfterStop(node: number, downMs: number): void;
  emit(event: { readonly type: string; readonly [field: string]: unknown }): void;
}

export class FaultInjector {
  readonly #parts: InjectorParts;
  #stopped = false;

  constructor(parts: InjectorParts) {
    this.#parts = parts;
  }

  /** Schedules all faults; their times count from now. */
  start(faults: readonly Fault[]): void {
    for (const fault of faults)
      if (!isFromFirstBoot(fault)) this.#at(fault.atMs, fault.type, () => this.#inject(fault));
  }

  /** Injects the faults that must be active before the first node starts. Called before `start`. */
  prepare(faults: readonly Fault[]): void {
    for (const fault of faults) if (isFromFirstBoot(fault)) this.#inject(fault);
  }

  /** Starts no further fault, and ends all active ones. Nodes that are down restart automatically. */
  stop(): void {
    this.#stopped = true;
  }

  #at(delayMs: number, what: string, run: () => void): void {
    this.#parts.world.schedule(undefined, delayMs, EventKind.fault, hashText(what), () => {
      if (!this.#stopped) run();
    });
  }

  #inject(fault: Fault): void {
    const done = this.#apply(fault);
    this.#parts.emit({ ...fault, type: done ? `fault-${fault.type}` : "fault-skipped", fault: fault.type });
  }

  /** Returns false if the fault was skipped. */
  #apply(fault: Fault): boolean {
    const { network, governor, world } = this.#parts;
    switch (fault.type) {
      case "crash":
        if (!this.#parts.machine(fault.node).isUp) return false;
        this.#parts.crash(fault.node, fault.mode, fault.downMs, "fault");
        return true;
      case "pause":
        return this.#pause(fault.node, fault.forMs);
      case "partition":
        if (fault.cuts.length === 0) return false;
        for (const [from, to] of fault.cuts) {
          network.topology.cut(from, to);
          if (fault.breaks === true) network.resetBetween(from, to);
        }
        this.#at(fault.forMs, "heal", () => {
          for (const [from, to] of fault.cuts) network.topology.heal(from, to);
          this.#parts.emit({ type: "fault-ended", fault: fault.type, shape: fault.shape });
        });
        return true;
      case "clog":
        network.topology.clog(fault.from, fault.to, world.nowMs + fault.forMs);
        return true;
      case "reset":
        network.resetBetween(fault.a, fault.b);
        return true;
      case "clock-jump":
        this.#parts.machine(fault.node).clock.wallOffsetMs += fault.byMs;
        return true;
      case "slow-disk":
        this.#parts.machine(fault.node).disk.slowDown(fault.factor);
        this.#at(fault.forMs, "disk-well", () => this.#parts.machine(fault.node).disk.slowDown(1));
        return true;
      case "stalled-disk":
        this.#parts.machine(fault.node).disk.stallUntil(world.nowMs + fault.forMs);
        return true;
      case "sync-error":
        if (!this.#parts.machine(fault.node).isUp) return false;
        this.#parts.downAfterStop(fault.node, fault.downMs);
        this.#parts.machine(fault.node).disk.failSyncs(1);
        return true;
      case "full-disk":
        this.#parts.machine(fault.node).disk.limitFree(fault.freeBytes);
        this.#at(fault.forMs, "disk-room", () => this.#parts.machine(fault.node).disk.limitFree(undefined));
        return true;
      case "rot":
        if (!this.#parts.machine(fault.node).isUp || !governor.mayDamage(fault.node)) return false;
        this.#parts.crash(fault.node, "power", fault.downMs, "fault: rot", () => this.#rot(fault.node, fault.prefix));
        return true;
      case "wipe":
        if (!this.#parts.machine(fault.node).isUp || !governor.mayDamage(fault.node)) return false;
        governor.damage(fault.node);
        this.#parts.crash(fault.node, "power", fault.downMs, "fault: lost disk", () =>
          this.#parts.machine(fault.node).disk.wipe(),
        );
        return true;
      case "lost-directory":
        return this.#loseDirectory(fault.node, fault.directory, fault.downMs);
      case "kill-at-write": {
        const { node, mode, downMs, when, write, directory } = fault;
        const kill = (): void => this.#parts.crash(node, mode, downMs, `fault: ${when} write ${write}`);
        return this.#parts.machine(node).disk.killAt({ changesLeft: write, when, directory, kill });
      }
      case "kill-at-send": {
        const { node, mode, downMs, send } = fault;
        if (!this.#parts.machine(node).isUp) return false;
        const kill = (): void => {
          if (this.#parts.machine(node).isUp) this.#parts.crash(node, mode, downMs, `fault: after send ${send}`);
        };
        network.killAt(node, { sendsLeft: send, kill });
        return true;
      }
    }
  }

  #pause(node: number, forMs: number): boolean {
    const machine = this.#parts.machine(node);
    const { process } = machine;
    if (process === undefined || process.paused) return false;
    const pause = (): void => {
      if (this.#stopped || machine.process !== process || process.paused) return;
      machine.pause();
      this.#at(forMs, "resume", () => {
        if (machine.process === process) machine.resume();
        this.#parts.emit({ type: "fault-ended", fault: "pause", node });
      });
    };
    // Half of the pauses hit the process mid-work. A random draw here would shift the draws of all later faults.
    if (Math.floor(forMs) % 2 === 0) pause();
    else this.#parts.world.pauseInTurn(process, pause);
    return true;
  }

  #loseDirectory(node: number, directory: string, downMs: number): boolean {
    const machine = this.#parts.machine(node);
    const { governor } = this.#parts;
    if (!machine.isUp || !governor.mayDamage(node) || !machine.disk.hasDirectory(directory)) return false;
    governor.damage(node);
    this.#parts.crash(node, "power", downMs, `fault: lost directory ${directory}`, () =>
      machine.disk.loseDirectory(directory),
    );
    return true;
  }

  #rot(node: number, prefix: string): void {
    const machine = this.#parts.machine(node);
    const { governor } = this.#parts;
    if (!governor.mayDamage(node)) return;
    const where = machine.disk.rot(prefix, this.#parts.prng);
    if (where === undefined) return;
    machine.disk.dropCaches(); // the machine is down, so its next reads come from the disk
    governor.damage(node);
    this.#parts.emit({ type: "rotted", node, ...where });
  }
}

/** True for kill points that count a node's changes from its first start. */
function isFromFirstBoot(fault: Fault): boolean {
  return fault.type === "kill-at-write" && fault.atMs === 0;
}
