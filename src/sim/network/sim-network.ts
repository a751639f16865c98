/**
 * The simulated network: listeners, dialling, and broken connections. Machines survive their processes. When a process
 * is killed, its kernel closes its sockets. A machine that loses power sends nothing: its peers have half-open
 * connections until they write and the machine, up again, responds with a reset.
 *
 * By default frames travel as a stream. Datagram mode also drops, duplicates and reorders single frames. The port
 * itself promises that this never happens, but the contract of the consensus engines does not rely on it
 * (`consensus/contract/core.ts`, duty 3), and this mode tests that. It never affects the first frames of a connection,
 * its handshake.
 */
import { assert } from "../../base/assert.ts";
import { Deferred } from "../../base/deferred.ts";
import { AlthingError } from "../../base/errors.ts";
import type { Prng } from "../../base/prng.ts";
import type { Connection, DialOptions, Listener, Network, NodeIdentity } from "../../ports/network.ts";
import { hashText } from "../rolling-hash.ts";
import type { SimProcess } from "../sim-process.ts";
import { EventKind, type World } from "../world.ts";
import { type Fabric, type Packet, SimConnection } from "./sim-connection.ts";
import { defaultLink, type LinkOptions, Topology } from "./topology.ts";

export interface DatagramOptions {
  readonly dropChance: number;
  readonly duplicateChance: number;
  readonly reorderChance: number;
  /** The frames that datagram mode may affect. Default: all after the handshake. */
  readonly applies?: (frame: Uint8Array) => boolean;
}

export interface NetworkOptions {
  readonly link: LinkOptions;
  /** The chance for each segment that the connection is reset in the middle of it. */
  readonly resetChance: number;
  /** The chance that a byte of a segment is flipped. The receiver's checksum detects it and closes the connection. */
  readonly corruptChance: number;
  readonly datagram: DatagramOptions | undefined;
  /** The number of first frames in each direction that datagram mode does not affect. */
  readonly reliableFrames: number;
  readonly windowBytes: number;
  /** When a link heals, connections that waited for longer than this are reset; the others continue. */
  readonly stalledMsMax: number;
}

export const defaultNetwork: NetworkOptions = {
  link: defaultLink,
  resetChance: 0,
  corruptChance: 0,
  datagram: undefined,
  reliableFrames: 2,
  windowBytes: 512 * 1024,
  stalledMsMax: 3_000,
};

const DIAL_TIMEOUT_MS = 5_000;
const SYN_RETRY_MS = 1_000;
const FIRST_FREE_PORT = 49_152;

interface Listening {
  readonly as: NodeIdentity | undefined;
  readonly process: SimProcess;
  readonly onConnection: (connection: Connection) => void;
}

export class SimNetwork {
  readonly topology: Topology;
  readonly #world: World;
  readonly #prng: Prng;
  readonly #fabric: Fabric;
  #options: NetworkOptions;
  readonly #listeners = new Map<string, Listening>();
  /** The node that used an address last. A dial to a dead node needs it to know which machine to reach. */
  readonly #owners = new Map<string, number>();
  readonly #ends = new Set<SimConnection>();
  /** The machines with power; their kernels respond. */
  readonly #up = new Set<number>();
  /** Ends that wrote to a dead peer and wait for a reset. */
  readonly #orphans = new Set<SimConnection>();
  /** By node. */
  readonly #killPoints = new Map<number, { sendsLeft: number; readonly kill: () => void }>();
  #packets = 0;

  constructor(world: World, options: NetworkOptions) {
    this.#world = world;
    this.#options = options;
    this.#prng = world.prng.fork();
    this.topology = new Topology(world.prng.fork(), options.link);
    this.topology.onHealed((from, to) => this.#healed(from, to));
    this.#fabric = this.#createFabric();
  }

  /** Ends random failures. `topology.healAll` ends cuts and clogs. */
  calm(): void {
    this.#options = { ...this.#options, resetChance: 0, corruptChance: 0, datagram: undefined };
    this.#killPoints.clear();
  }

  /** Kills a node after the given number of sends. */
  killAt(node: number, point: { readonly sendsLeft: number; readonly kill: () => void }): void {
    this.#killPoints.set(node, { ...point });
  }

  #sent(process: SimProcess): void {
    const point = this.#killPoints.get(process.node);
    if (point === undefined || --point.sendsLeft > 0) return;
    this.#killPoints.delete(process.node);
    // Not within the event-loop iteration that sends
    this.#world.schedule(undefined, 0, EventKind.fault, 0, point.kill);
  }

  /** Calls back with each arrived frame before it is handled. Only one listener, for traces. */
  onDelivered(listener: NonNullable<Fabric["delivered"]>): void {
    this.#fabric.delivered = listener;
  }

  /** All packets in flight between machines, by the time of sending. */
  packets(): readonly Packet[] {
    const all = [...this.#ends].flatMap((end) => end.packets());
    return all.filter(({ from, to }) => from !== to).sort((a, b) => a.number - b.number);
  }

  /** Drops the frames of an in-flight packet that `mayLose` allows. False: there are none, or it has arrived. */
  losePacket(number: number, mayLose: (frame: Uint8Array) => boolean): boolean {
    return [...this.#ends].some((end) => end.lose(number, mayLose));
  }

  /** The Network port of one process. */
  port(process: SimProcess): Network {
    return {
      listen: (address, onConnection, options) => this.#listen(address, { process, onConnection, as: options?.as }),
      dial: (address, options = {}) => this.#dial(process, address, options),
    };
  }

  /** A machine has power again: it responds to data for connections that died with it. */
  powerOn(node: number): void {
    this.#up.add(node);
    for (const end of [...this.#orphans]) if (end.peerNode === node) this.#resetOrphan(end);
  }

  /** The process is dead. `powerLost`: so is the machine, so no peer is informed. */
  processDied(process: SimProcess, powerLost: boolean): void {
    assert(!process.alive, "the process is dead");
    if (powerLost) this.#up.delete(process.node);
    for (const [address, listening] of this.#listeners) {
      if (listening.process === process) this.#listeners.delete(address);
    }
    for (const end of [...this.#ends]) {
      if (end.process === process) end.abandon();
      else if (end.isPeerDead && end.isOpen && end.peerNode === process.node && !powerLost) this.#wroteToDeadPeer(end);
    }
  }

  /** Breaks every connection between two nodes. */
  resetBetween(a: number, b: number, reason = "reset by the network"): void {
    for (const end of [...this.#ends]) {
      if (end.process.node === a && end.peerNode === b && end.isOpen) end.reset(reason);
    }
  }

  async #listen(address: string, listening: Listening): Promise<Listener> {
    const { process } = listening;
    const bound = this.#bind(address);
    const busy = this.#listeners.get(bound);
    if (busy?.process.alive === true) {
      throw new AlthingError("ADDRESS_IN_USE", `Cannot listen on ${bound}: the address is in use`);
    }
    if (process.alive) {
      this.#listeners.set(bound, listening);
      this.#owners.set(bound, process.node);
      this.#up.add(process.node);
    }
    return {
      address: bound,
      close: () => {
        if (this.#listeners.get(bound) === listening) this.#listeners.delete(bound);
        return Promise.resolve();
      },
    };
  }

  #bind(address: string): string {
    const colon = address.lastIndexOf(":");
    assert(colon > 0, "an address must be host:port", { address });
    if (address.slice(colon + 1) !== "0") return address;
    const host = address.slice(0, colon);
    for (let port = FIRST_FREE_PORT; ; port++) {
      const candidate = `${host}:${port}`;
      if (this.#listeners.get(candidate)?.process.alive !== true) return candidate;
    }
  }

  #dial(process: SimProcess, address: string, options: DialOptions): Promise<Connection> {
    const result = new Deferred<Connection>();
    if (!process.alive) return result.promise;
    const { signal } = options;
    if (signal?.aborted === true) return Promise.reject(signal.reason);
    const world = this.#world;
    const payload = hashText(address);
    const deadline = world.nowMs + (options.timeoutMs ?? DIAL_TIMEOUT_MS);
    let settled = false;
    const settle = (): boolean => {
      if (settled) return false;
      settled = true;
      signal?.removeEventListener("abort", onAbort);
      timeout.run = undefined;
      return true;
    };
    const fail = (cause: string): void => {
      if (settle()) result.reject(new AlthingError("UNREACHABLE", `Cannot connect to ${address}: ${cause}`));
    };
    const onAbort = (): void => {
      if (settle()) result.reject(signal?.reason);
    };
    signal?.addEventListener("abort", onAbort, { once: true });
    const timeout = world.schedule(process, deadline - world.nowMs, EventKind.connected, payload, () =>
      fail("timed out"),
    );
    const local = process.node;
    const attempt = (): void => {
      if (settled || !process.alive) return;
      const owner = this.#owners.get(address);
      if (owner === undefined) {
        world.schedule(process, 0.5, EventKind.connected, payload, () => fail("connection refused"));
        return;
      }
      const remote = this.#listeners.get(address);
      const reachable =
        local === owner ||
        (this.#up.has(owner) && !this.topology.isCut(local, owner) && !this.topology.isCut(owner, local));
      if (!reachable) {
        world.schedule(undefined, SYN_RETRY_MS, EventKind.kernel, payload, attempt, true); // the SYN was lost
        return;
      }
      const back = this.topology.delayMs(owner, local, 0, world.nowMs);
      if (remote?.process.alive !== true) {
        world.schedule(process, back, EventKind.connected, payload, () => fail("connection refused"));
        return;
      }
      const [near, far] = SimConnection.pair(this.#fabric, process, remote.process);
      near.certified = remote.as;
      far.certified = options.as;
      this.#ends.add(near);
      this.#ends.add(far);
      world.schedule(remote.process, 0, EventKind.accept, payload, () => remote.onConnection(far));
      world.schedule(process, back, EventKind.connected, payload, () => {
        if (settle()) result.resolve(near);
        else near.close();
      });
    };
    const owner = this.#owners.get(address) ?? local;
    world.schedule(
      undefined,
      this.topology.delayMs(local, owner, 0, world.nowMs),
      EventKind.kernel,
      payload,
      attempt,
      true,
    );
    return result.promise;
  }

  #createFabric(): Fabric {
    const { topology } = this;
    return {
      world: this.#world,
      isCut: (from, to) => topology.isCut(from, to),
      delayMs: (from, to, bytes) => topology.delayMs(from, to, bytes, this.#world.nowMs),
      drawSegment: () => {
        const { resetChance, corruptChance } = this.#options;
        if (this.#prng.chance(resetChance)) return "reset";
        return this.#prng.chance(corruptChance) ? "corrupt" : "pass";
      },
      drawFrame: (frame) => this.#drawFrame(frame),
      windowBytes: this.#options.windowBytes,
      reliableFrames: this.#options.reliableFrames,
      below: (bound) => this.#prng.below(bound),
      sent: (process) => this.#sent(process),
      nextPacket: () => ++this.#packets,
      wroteToDeadPeer: (end) => this.#wroteToDeadPeer(end),
      closed: (end) => {
        this.#ends.delete(end);
        this.#orphans.delete(end);
      },
    };
  }

  #drawFrame(frame: Uint8Array): "pass" | "drop" | "duplicate" | "reorder" {
    const { datagram } = this.#options;
    if (datagram === undefined) return "pass";
    let draw = this.#prng.unit();
    if (draw >= datagram.dropChance + datagram.duplicateChance + datagram.reorderChance) return "pass";
    if (datagram.applies?.(frame) === false) return "pass";
    if (draw < datagram.dropChance) return "drop";
    draw -= datagram.dropChance;
    return draw < datagram.duplicateChance ? "duplicate" : "reorder";
  }

  /** The end has sent bytes to a dead process. A reset comes as soon as its machine can be reached. */
  #wroteToDeadPeer(end: SimConnection): void {
    this.#orphans.add(end);
    if (this.#up.has(end.peerNode)) this.#resetOrphan(end);
  }

  #resetOrphan(end: SimConnection): void {
    const local = end.process.node;
    const remote = end.peerNode;
    if (this.topology.isCut(local, remote) || this.topology.isCut(remote, local)) return; // retried when the link heals
    this.#orphans.delete(end);
    const { nowMs } = this.#world;
    end.break(
      "reset by peer",
      this.topology.delayMs(local, remote, 0, nowMs) + this.topology.delayMs(remote, local, 0, nowMs),
    );
  }

  #healed(from: number, to: number): void {
    for (const end of [...this.#ends]) {
      if (end.process.node !== to || end.peerNode !== from) continue;
      const since = end.stalledSinceMs;
      if (since === undefined) continue;
      if (this.#world.nowMs - since > this.#options.stalledMsMax) end.reset("timed out");
      else end.resumeStalled();
    }
    for (const end of [...this.#orphans]) {
      const local = end.process.node;
      if ((local === from && end.peerNode === to) || (local === to && end.peerNode === from)) {
        if (this.#up.has(end.peerNode)) this.#resetOrphan(end);
      }
    }
  }
}
