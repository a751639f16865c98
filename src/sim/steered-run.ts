/**
 * An interactive simulated cluster: it runs up to a chosen time, shows the packets in flight, and accepts commands
 * (`SimCommand`) in between. The laboratory (`lab/`) is built on it. Network, disks and clocks have no faults unless a
 * command injects one.
 *
 * sim/step-independent. The same plan, seed and commands give the same run, however its time was split into steps. So
 *     there is no rewind, and none is needed: another run with the same commands reaches the same earlier state.
 *
 * Example. Node 1 leads. The command "stop node 1" comes at 2,400 ms, and node 3 wins an election at 3,120 ms. A new
 * run with this one command has the same election; a new run without it, up to 2,400 ms, is the world before the stop.
 */
import { assert } from "../base/assert.ts";
import { checkKnownOptions } from "../base/known-options.ts";
import type { Prng } from "../base/prng.ts";
import type { Kernels } from "../ports/kernels.ts";
import type { ObservedEvent } from "../ports/observer.ts";
import { type DiskOptions, defaultDisk, SimDisk } from "./disk/sim-disk.ts";
import { Governor } from "./faults/governor.ts";
import { Machine } from "./machine.ts";
import type { Packet } from "./network/sim-connection.ts";
import { defaultNetwork, type NetworkOptions, SimNetwork } from "./network/sim-network.ts";
import { defaultLink } from "./network/topology.ts";
import { hashText } from "./rolling-hash.ts";
import { SimClient } from "./sim-client.ts";
import { type NodeFactory, SimCluster, type SimNode, startMayFail } from "./sim-cluster.ts";
import { simKernels } from "./sim-kernels.ts";
import { SimProcess } from "./sim-process.ts";
import { EventKind, type SimHost, World } from "./world.ts";

/** A command to a running cluster. A link comprises both directions between two nodes. */
export type SimCommand =
  /** The machine loses power. It stays off until `start`. */
  | { readonly type: "stop" | "start"; readonly node: number }
  /** The process is suspended, as by SIGSTOP, until `resume`. */
  | { readonly type: "pause" | "resume"; readonly node: number }
  | { readonly type: "cut" | "heal"; readonly a: number; readonly b: number }
  /** Cuts or heals all links of a node. */
  | { readonly type: "isolate" | "rejoin"; readonly node: number }
  /** Delays later messages on this link by at least `forMs`. */
  | { readonly type: "hold"; readonly a: number; readonly b: number; readonly forMs: number }
  | { readonly type: "lose"; readonly packet: number }
  /** A request that the plan understands. */
  | { readonly type: "request"; readonly what: string };

export interface TimedCommand {
  /** Whole virtual milliseconds since the start of the world. */
  readonly atMs: number;
  readonly command: SimCommand;
}

export interface SteeredPlan<TNode extends SimNode> {
  readonly factory: NodeFactory<TNode>;
  /** Default 3. */
  readonly nodes?: number;
  readonly network?: Partial<NetworkOptions>;
  readonly disk?: Partial<DiskOptions>;
  readonly kernels?: Kernels;
  /** A client that runs from the start, for example to load data. */
  readonly client?: (client: SimClient<TNode>) => Promise<void>;
  /** Handles a `request` command, with its own client. */
  readonly request?: (client: SimClient<TNode>, what: string) => Promise<void>;
  /** The frames that a command may drop. Default: none. */
  readonly mayLose?: (frame: Uint8Array) => boolean;
  /** Called with the frames of each packet that arrives. */
  readonly delivered?: (frames: readonly Uint8Array[]) => void;
  /** Called with the events of nodes (`node` from 1), and with commands and their effects (`node` 0). */
  readonly observe?: (node: number, event: ObservedEvent, timeMs: number) => void;
}

export interface NodeState<TNode> {
  readonly node: number;
  readonly state: "off" | "starting" | "running" | "paused";
  /** Set while it is running or paused. */
  readonly instance: TNode | undefined;
}

/**
 * Fixed delays. Other simulated runs draw theirs with `Math.log`, whose last bit differs between JavaScript engines, so
 * a browser and Node.js would not have the same run.
 */
const steadyDisk: DiskOptions = { ...defaultDisk, syncMinMs: 1, syncMeanMs: 0, accessMeanMs: 0 };
const steadyNetwork: NetworkOptions = { ...defaultNetwork, link: { ...defaultLink, delayMeanMs: 0 } };

/** All clients are on one machine, whose number is above those of all nodes. */
const CLIENT_NODE = 0xffff;
const CLIENT_OPTIONS = { network: { meanMs: 0 }, timeoutMs: 10_000 };

export class SteeredRun<TNode extends SimNode> {
  readonly #plan: SteeredPlan<TNode>;
  readonly #world: World;
  readonly #network: SimNetwork;
  readonly #cluster: SimCluster<TNode>;
  readonly #clients = new SimProcess(CLIENT_NODE, 0);
  readonly #random: Prng;
  readonly #commands: TimedCommand[];
  #done = 0;
  #clientCount = 0;
  #isRunning = false;
  #isStarted = false;

  /** `commands`: the scheduled commands, in ascending order of time. */
  constructor(
    plan: SteeredPlan<TNode>,
    {
      seed,
      host,
      commands = [],
    }: { readonly seed: number; readonly host: SimHost; readonly commands?: readonly TimedCommand[] },
  ) {
    checkKnownOptions("start the run", plan, [
      "factory",
      "nodes",
      "network",
      "disk",
      "kernels",
      "client",
      "request",
      "mayLose",
      "delivered",
      "observe",
    ]);
    this.#plan = plan;
    this.#commands = [...commands];
    const world = new World(seed, host);
    this.#world = world;
    this.#network = new SimNetwork(world, { ...steadyNetwork, ...plan.network });
    if (plan.delivered !== undefined) this.#network.onDelivered((_from, _to, frames) => plan.delivered?.(frames));
    const machines = Array.from({ length: plan.nodes ?? 3 }, (_, i) => {
      const prng = world.prng.fork();
      return new Machine(i + 1, {
        world,
        network: this.#network,
        disk: new SimDisk(world, prng.fork(), { ...steadyDisk, ...plan.disk }),
        clock: { driftPpm: 0, wallOffsetMs: 0, timerLatenessMs: 0.1 },
        kernels: plan.kernels ?? simKernels,
        prng,
        observe: (node, event) => {
          world.note(node, hashText(event.type));
          plan.observe?.(node, event, world.nowMs);
        },
      });
    });
    this.#cluster = new SimCluster({
      world,
      factory: plan.factory,
      machines,
      governor: new Governor(machines.length),
      prng: world.prng.fork(),
      startMayFail,
      emit: (node, event) => plan.observe?.(node, event, world.nowMs),
    });
    this.#random = world.prng.fork();
  }

  get nowMs(): number {
    return this.#world.nowMs;
  }

  /** The rolling hash of everything that has happened (`World.hash`). */
  get hash(): string {
    return this.#world.hash;
  }

  get events(): number {
    return this.#world.eventCount;
  }

  /** All commands, including future ones. */
  get commands(): readonly TimedCommand[] {
    return this.#commands;
  }

  nodes(): readonly NodeState<TNode>[] {
    return Array.from({ length: this.#cluster.size }, (_, i) => {
      const node = i + 1;
      const { process } = this.#cluster.machine(node);
      const instance = this.#cluster.running(node)?.instance;
      if (process === undefined) return { node, state: "off", instance: undefined };
      const state = process.paused ? "paused" : instance === undefined ? "starting" : "running";
      return { node, state, instance };
    });
  }

  isCut(from: number, to: number): boolean {
    return this.#network.topology.isCut(from, to);
  }

  /** Returns the packets that are in flight between nodes. */
  packets(): readonly Packet[] {
    return this.#network.packets();
  }

  /** Schedules a command for the next whole millisecond. Drops later commands, because the run diverges here. */
  submit(command: SimCommand): TimedCommand {
    const atMs = Math.max(Math.floor(this.#world.nowMs) + 1, this.#commands[this.#done - 1]?.atMs ?? 0);
    while ((this.#commands.at(-1)?.atMs ?? 0) > atMs) this.#commands.pop();
    const timed: TimedCommand = { atMs, command };
    this.#commands.push(timed);
    return timed;
  }

  /** Runs up to `untilMs`, or until `until` is true. Rejects if a node fails an assertion. One call at a time. */
  async advance(untilMs: number, until?: () => boolean): Promise<void> {
    assert(!this.#isRunning, "a run advances for one caller at a time");
    this.#isRunning = true;
    if (!this.#isStarted) this.#start();
    try {
      for (;;) {
        const next = this.#commands[this.#done];
        const isDue = next !== undefined && next.atMs <= untilMs;
        const reason = await this.#world.run({ untilMs: isDue ? next.atMs : untilMs, ...(until && { until }) });
        if (!isDue || reason === "condition") return;
        this.#done++;
        this.#execute(next.command);
      }
    } finally {
      this.#isRunning = false;
    }
  }

  /** Not in the constructor, because an observer may need to access the run. */
  #start(): void {
    this.#isStarted = true;
    this.#cluster.startAll();
    if (this.#plan.client !== undefined) this.#startClient(this.#plan.client);
  }

  #execute(command: SimCommand): void {
    const packet = command.type === "lose" ? this.packets().find(({ number }) => number === command.packet) : undefined;
    const done = this.#apply(command);
    this.#world.note(0, hashText(JSON.stringify(command)));
    this.#plan.observe?.(0, { type: "command", command, done, packet }, this.#world.nowMs);
  }

  /** Returns false if there was nothing to do, for example because the node is already off. */
  #apply(command: SimCommand): boolean {
    const { topology } = this.#network;
    switch (command.type) {
      case "stop":
        if (!this.#cluster.machine(command.node).isUp) return false;
        this.#cluster.crash(command.node, "power", Number.POSITIVE_INFINITY, "switched off");
        return true;
      case "start":
        if (this.#cluster.machine(command.node).isUp) return false;
        this.#cluster.start(command.node);
        return true;
      case "pause":
        this.#cluster.machine(command.node).pause();
        return true;
      case "resume":
        this.#cluster.machine(command.node).resume();
        return true;
      case "cut":
      case "heal":
        return this.#setLink(command.type, command.a, command.b);
      case "isolate":
      case "rejoin": {
        const type = command.type === "isolate" ? "cut" : "heal";
        const others = this.nodes().filter(({ node }) => node !== command.node);
        return others.filter(({ node }) => this.#setLink(type, command.node, node)).length > 0;
      }
      case "hold": {
        const untilMs = this.#world.nowMs + command.forMs;
        topology.clog(command.a, command.b, untilMs);
        topology.clog(command.b, command.a, untilMs);
        return true;
      }
      case "lose":
        return this.#network.losePacket(command.packet, this.#plan.mayLose ?? (() => false));
      case "request":
        return this.#request(command.what);
    }
  }

  /** Changes both directions. Returns false if the link was already in that state. */
  #setLink(type: "cut" | "heal", a: number, b: number): boolean {
    const { topology } = this.#network;
    if (topology.isCut(a, b) === (type === "cut")) return false;
    topology[type](a, b);
    topology[type](b, a);
    return true;
  }

  #request(what: string): boolean {
    const { request } = this.#plan;
    if (request === undefined) return false;
    this.#startClient((client) => request(client, what));
    return true;
  }

  #startClient(work: (client: SimClient<TNode>) => Promise<void>): void {
    const world = this.#world;
    const number = ++this.#clientCount;
    const client = new SimClient<TNode>(number, {
      world,
      cluster: this.#cluster,
      process: this.#clients,
      random: this.#random.fork(),
      options: CLIENT_OPTIONS,
      control: { stopping: false, progress: () => undefined },
      emit: (event) => this.#plan.observe?.(0, event, world.nowMs),
    });
    world.schedule(this.#clients, 0, EventKind.call, number, () => {
      work(client).catch((error: unknown) => world.fail(error, undefined));
    });
  }
}
