/**
 * One simulated run from start to end: start the cluster, run clients while faults happen, end the faults, check that
 * the cluster serves again, check what the clients saw, and close. A failure is a `SimulationFailure` that names the
 * seed.
 *
 * sim/deterministic. The same scenario and seed give the same run: hash, events and results (`checkReplay` proves it
 *     for a seed).
 * sim/errors-fail-run. An assertion, an unhandled rejection or an event of level `error` on any node fails the run.
 * sim/heals-in-time. After the faults have ended, the cluster must be complete and serve again within `healWithinMs` of
 *     virtual time.
 */
import { AssertionError, assert } from "../base/assert.ts";
import type { AlthingError } from "../base/errors.ts";
import type { Kernels } from "../ports/kernels.ts";
import type { ObservedEvent } from "../ports/observer.ts";
import { type DiskOptions, SimDisk } from "./disk/sim-disk.ts";
import { FaultInjector } from "./faults/fault-injector.ts";
import { positionsText } from "./faults/fault-positions.ts";
import { drawFaults, type Fault, type FaultPlan, faultKinds } from "./faults/faults.ts";
import { Governor, type VoterSets } from "./faults/governor.ts";
import { drawClock, drawDisk, drawNetwork } from "./faults/swarm.ts";
import { Machine } from "./machine.ts";
import { type NetworkOptions, SimNetwork } from "./network/sim-network.ts";
import { type FailedRun, type ReplayKey, SimulationFailure, Trace } from "./report/trace.ts";
import { hashText } from "./rolling-hash.ts";
import { type ClientOptions, SimClient } from "./sim-client.ts";
import type { ClockSettings } from "./sim-clock.ts";
import { type NodeFactory, SimCluster, type SimNode, startMayFail } from "./sim-cluster.ts";
import { simKernels } from "./sim-kernels.ts";
import { SimProcess } from "./sim-process.ts";
import { EventKind, type SimHost, World } from "./world.ts";

/** Everything about a run except its seed: the nodes, what clients do, what fails, and what must hold. */
export interface SimulationPlan<TNode extends SimNode> {
  readonly factory: NodeFactory<TNode>;
  /** The number of nodes. Default 3. */
  readonly nodes?: number;
  /** How long clients run while faults happen, in virtual milliseconds. */
  readonly durationMs: number;
  /** The number of concurrent clients. Default 0. */
  readonly clients?: number;
  /** Runs one client, which loops until `client.stopping`. A rejection fails the run. */
  readonly client?: (client: SimClient<TNode>) => Promise<void>;
  readonly clientOptions?: Partial<ClientOptions>;
  /** `"none"`, a schedule, or changes to the default plan, from which the seed draws a schedule. */
  readonly faults?: "none" | readonly Fault[] | Partial<FaultPlan>;
  /** Values given here replace those drawn from the seed. `datagram: undefined` turns datagram mode off. */
  readonly network?: Partial<NetworkOptions>;
  readonly disk?: Partial<DiskOptions>;
  /** Pure functions. Native kernels with equal results make runs faster. */
  readonly kernels?: Kernels;
  /**
   * Returns true if the cluster serves. Called before the clients start, and after the faults have ended. Default:
   * all nodes have started.
   */
  readonly isReady?: (nodes: readonly TNode[]) => boolean;
  readonly readyWithinMs?: number;
  readonly healWithinMs?: number;
  /** The time that clients have to end after `client.stopping` is set. Default one minute. */
  readonly clientsEndWithinMs?: number;
  /** True if a damaged node has all its data again, so that another one may be damaged. Default: never. */
  readonly isRepaired?: (node: number, instance: TNode) => boolean;
  /** The voters as far as the running nodes know. A majority of them stays undamaged. Default: all nodes. */
  readonly currentVoters?: (nodes: readonly TNode[]) => VoterSets;
  /** Called after the clients have ended and before the nodes close. Throws if a rule is violated. */
  readonly check?: (run: { readonly nodes: readonly TNode[]; readonly trace: Trace }) => void | Promise<void>;
  readonly observe?: (node: number, event: ObservedEvent, timeMs: number) => void;
  /** True for events of level `error` that this run explains. Default: those of a node with disk errors. */
  readonly tolerates?: (event: ObservedEvent, node: number) => boolean;
  readonly startMayFail?: (error: AlthingError, node: number) => boolean;
  /** The positions, from 0, of the faults to inject. The others are omitted. Default: all. */
  readonly keepFaults?: readonly number[];
  /** Text that the replay command shows after the seed. */
  readonly replayOptions?: string;
  /** Returns the whole replay command, for runs other than `althing sim`. */
  readonly replay?: (key: ReplayKey) => string;
  /** How many of the newest events the trace keeps. Default 2,000. */
  readonly maxTraceEntries?: number;
  /** Also traces messages between nodes, and client calls with their responses. This does not change the run. */
  readonly traceMessages?: boolean;
  /** Describes a message in the trace; undefined omits it. Default: its size. */
  readonly describeFrame?: (frame: Uint8Array) => string | undefined;
}

/** A plan with its seed and the real host. */
export interface Scenario<TNode extends SimNode> extends SimulationPlan<TNode> {
  /** Values given here replace those drawn from the seed, on every node. */
  readonly clock?: Partial<ClockSettings>;
  readonly seed: number;
  readonly host: SimHost;
}

export interface SimulationResult {
  readonly seed: number;
  readonly hash: string;
  readonly events: number;
  readonly virtualMs: number;
  /** The fault schedule of the run. With the same seed, and this schedule as `faults`, the run is the same again. */
  readonly faults: readonly Fault[];
  /** The changes of each node's disk, node 1 first, when the faults ended. `kill-at-write` counts these. */
  readonly writes: readonly number[];
  readonly trace: Trace;
}

const READY_WITHIN_MS = 30_000;
const HEAL_WITHIN_MS = 30_000;
const CLIENTS_END_WITHIN_MS = 60_000;
const CLOSE_WITHIN_MS = 30_000;
const REPAIR_POLL_MS = 250;
/** All clients are on one extra machine, whose number is above those of all nodes. */
const CLIENT_NODE = 0xffff;

const defaultFaultPlan: Omit<FaultPlan, "nodes" | "durationMs"> = {
  meanGapMs: 2_000,
  electionMs: 1_000,
  rotPrefix: "",
  directories: [],
  kinds: faultKinds,
  swarm: true,
};

/** Runs a scenario once. Throws `SimulationFailure`. */
export function runSimulation<TNode extends SimNode>(scenario: Scenario<TNode>): Promise<SimulationResult> {
  return new Simulation(scenario).run();
}

/** Runs a scenario twice, and fails if the runs differ. Clients have state, so each run calls `make`. */
export async function checkReplay<TNode extends SimNode>(make: () => Scenario<TNode>): Promise<SimulationResult> {
  const first = await runSimulation(make());
  const second = await runSimulation(make());
  assertSameRun(first, second);
  return second;
}

export function assertSameRun(first: SimulationResult, second: SimulationResult): void {
  assert(
    first.hash === second.hash && first.events === second.events,
    "sim/deterministic: the same seed must give the same run; here some code reads a clock, a random number or another input outside of the ports",
    { seed: first.seed, first: first.hash, second: second.hash, events: [first.events, second.events] },
  );
}

class Simulation<TNode extends SimNode> {
  readonly #scenario: Scenario<TNode>;
  readonly #world: World;
  readonly #network: SimNetwork;
  readonly #trace: Trace;
  readonly #machines: Machine[] = [];
  readonly #governor: Governor;
  readonly #cluster: SimCluster<TNode>;
  readonly #injector: FaultInjector;
  readonly #faults: readonly Fault[];
  readonly #control = {
    stopping: false,
    progressed: 0,
    progress: (): void => {
      this.#control.progressed++;
    },
  };
  #clientsLeft = 0;
  /** The last voters that any node reported. */
  #voters: VoterSets = [];
  #writes: readonly number[] = [];

  constructor(scenario: Scenario<TNode>) {
    this.#scenario = scenario;
    const nodes = scenario.nodes ?? 3;
    this.#trace = new Trace(scenario.maxTraceEntries);
    const world = new World(scenario.seed, scenario.host);
    this.#world = world;
    // A seed gives the same run only as long as the order of these forks stays the same.
    const swarm = world.prng.fork();
    this.#network = new SimNetwork(world, { ...drawNetwork(swarm), ...scenario.network });
    this.#governor = new Governor(nodes, () => this.#currentVoters());
    for (let node = 1; node <= nodes; node++) {
      const prng = world.prng.fork();
      const machine = new Machine(node, {
        world,
        network: this.#network,
        disk: new SimDisk(world, prng.fork(), { ...drawDisk(swarm), ...scenario.disk }),
        clock: { ...drawClock(swarm), ...scenario.clock },
        kernels: scenario.kernels ?? simKernels,
        prng,
        observe: (from, event) => this.#observe(from, event),
      });
      this.#machines.push(machine);
    }
    this.#cluster = new SimCluster({
      world,
      factory: scenario.factory,
      machines: this.#machines,
      governor: this.#governor,
      prng: world.prng.fork(),
      startMayFail: scenario.startMayFail ?? startMayFail,
      emit: (node, event) => this.#trace.record(world.nowMs, node, event),
    });
    this.#faults = this.#drawFaults(nodes);
    this.#injector = new FaultInjector({
      world,
      network: this.#network,
      governor: this.#governor,
      prng: world.prng.fork(),
      machine: (node) => this.#cluster.machine(node),
      crash: (node, mode, downMs, why, whileDown) => this.#cluster.crash(node, mode, downMs, why, whileDown),
      downAfterStop: (node, downMs) => this.#cluster.downAfterStop(node, downMs),
      emit: (event) => this.#trace.record(world.nowMs, 0, event),
    });
    if (scenario.traceMessages === true) this.#traceMessages();
    world.onFail((error, node) => {
      this.#trace.record(world.nowMs, node ?? 0, { type: "failed", level: "error", error: describe(error) });
    });
  }

  async run(): Promise<SimulationResult> {
    const world = this.#world;
    try {
      await this.#start();
      await this.#load();
      await this.#heal();
      await this.#finish();
    } catch (error) {
      throw new SimulationFailure(describe(error), {
        seed: world.seed,
        timeMs: world.nowMs,
        node: world.failure?.node,
        trace: this.#trace,
        hash: world.hash,
        events: world.eventCount,
        faults: this.#faults,
        ...this.#replay(),
        cause: error,
      });
    }
    return {
      seed: world.seed,
      hash: world.hash,
      events: world.eventCount,
      virtualMs: world.nowMs,
      faults: this.#faults,
      writes: this.#writes,
      trace: this.#trace,
    };
  }

  #replay(): Pick<FailedRun, "keepFaults" | "replay"> {
    const { keepFaults, replay, replayOptions = "" } = this.#scenario;
    const options = replayOptions === "" ? "" : ` ${replayOptions}`;
    const command = ({ seed, keepFaults: keep }: ReplayKey): string =>
      `npx althing sim --seed ${seed}${options}${keep === undefined ? "" : ` --faults ${positionsText(keep)}`}`;
    return { replay: replay ?? command, ...(keepFaults === undefined ? {} : { keepFaults }) };
  }

  async #start(): Promise<void> {
    this.#injector.prepare(this.#faults);
    this.#cluster.startAll();
    const within = this.#scenario.readyWithinMs ?? READY_WITHIN_MS;
    await this.#until("the cluster to be ready", within, () => this.#isReady());
  }

  async #load(): Promise<void> {
    this.#injector.start(this.#faults);
    this.#startClients();
    this.#pollRepairs();
    await this.#world.run({ untilMs: this.#world.nowMs + this.#scenario.durationMs });
  }

  /** Ends all faults and starts all nodes: from now on the cluster must make progress (sim/heals-in-time). */
  async #heal(): Promise<void> {
    this.#injector.stop();
    this.#writes = this.#machines.map(({ disk }) => disk.changeCount);
    this.#network.calm();
    this.#network.topology.healAll();
    for (const machine of this.#machines) {
      machine.disk.calm();
      machine.resume();
    }
    this.#cluster.startAll();
    this.#trace.record(this.#world.nowMs, 0, { type: "healing" });
    const before = this.#control.progressed;
    const within = this.#scenario.healWithinMs ?? HEAL_WITHIN_MS;
    const began = this.#world.nowMs;
    await this.#until("the cluster to recover", within, () => this.#isReady());
    const mustProgress = before > 0 && this.#clientsLeft > 0;
    const left = Math.max(1, within - (this.#world.nowMs - began));
    if (mustProgress) await this.#until("a client to succeed again", left, () => this.#control.progressed > before);
    this.#trace.record(this.#world.nowMs, 0, { type: "healed" });
  }

  async #finish(): Promise<void> {
    this.#control.stopping = true;
    const { clientsEndWithinMs = CLIENTS_END_WITHIN_MS } = this.#scenario;
    await this.#until("the clients to end", clientsEndWithinMs, () => this.#clientsLeft === 0);
    await this.#scenario.check?.({ nodes: this.#cluster.instances(), trace: this.#trace });
    let closed = false;
    this.#cluster.closeAll().then(
      () => {
        closed = true;
      },
      (error: unknown) => this.#world.fail(error, undefined),
    );
    await this.#until("the nodes to close", CLOSE_WITHIN_MS, () => closed);
  }

  async #until(what: string, withinMs: number, until: () => boolean): Promise<void> {
    const reason = await this.#world.run({ untilMs: this.#world.nowMs + withinMs, until });
    assert(reason === "condition" || until(), `sim/heals-in-time: waited ${withinMs} ms for ${what}`);
  }

  #isReady(): boolean {
    if (!this.#cluster.allRunning) return false;
    return this.#scenario.isReady?.(this.#cluster.instances()) ?? true;
  }

  #startClients(): void {
    const { client } = this.#scenario;
    if (client === undefined) return;
    const process = new SimProcess(CLIENT_NODE, 0);
    const options = { network: { meanMs: 0.2 }, timeoutMs: 5_000, ...this.#scenario.clientOptions };
    for (let number = 1; number <= (this.#scenario.clients ?? 0); number++) {
      const context = new SimClient<TNode>(number, {
        world: this.#world,
        cluster: this.#cluster,
        process,
        random: this.#world.prng.fork(),
        options,
        control: this.#control,
        ...(this.#scenario.traceMessages === true
          ? { emit: (event: ObservedEvent) => this.#trace.record(this.#world.nowMs, 0, event) }
          : {}),
      });
      this.#clientsLeft++;
      this.#world.schedule(process, 0, EventKind.call, number, () => {
        client(context).then(
          () => {
            this.#clientsLeft--;
          },
          (error: unknown) => this.#world.fail(error, undefined),
        );
      });
    }
  }

  /** Reports repaired nodes to the governor. */
  #pollRepairs(): void {
    const { isRepaired } = this.#scenario;
    if (isRepaired === undefined) return;
    const poll = (): void => {
      for (const node of [...this.#governor.damaged]) {
        const running = this.#cluster.running(node);
        if (running !== undefined && isRepaired(node, running.instance)) this.#governor.repaired(node);
      }
      if (!this.#control.stopping) this.#world.schedule(undefined, REPAIR_POLL_MS, EventKind.kernel, 0, poll);
    };
    poll();
  }

  #currentVoters(): VoterSets {
    const sets = this.#scenario.currentVoters?.(this.#cluster.instances()) ?? [];
    if (sets.length > 0) this.#voters = sets;
    return this.#voters;
  }

  #drawFaults(nodes: number): readonly Fault[] {
    const prng = this.#world.prng.fork();
    const { faults, durationMs, keepFaults } = this.#scenario;
    if (faults === "none") return [];
    const schedule = isSchedule(faults)
      ? faults
      : drawFaults(prng, { ...defaultFaultPlan, nodes, durationMs, ...faults });
    return keepFaults === undefined ? schedule : schedule.filter((_, position) => keepFaults.includes(position));
  }

  #traceMessages(): void {
    const { describeFrame } = this.#scenario;
    this.#network.onDelivered((from, to, frames, sentMs) => {
      for (const frame of frames) {
        const what = describeFrame === undefined ? `${frame.length} bytes` : describeFrame(frame);
        if (what === undefined) continue;
        this.#trace.record(this.#world.nowMs, to, { type: "message", from, to, what, sentMs });
      }
    });
  }

  #observe(node: number, event: ObservedEvent): void {
    const world = this.#world;
    this.#trace.record(world.nowMs, node, event);
    world.note(node, hashText(event.type));
    this.#scenario.observe?.(node, event, world.nowMs);
    if (event.level !== "error" || this.#tolerates(event, node)) return;
    world.fail(new AssertionError("sim/errors-fail-run: the node reported an error", event), node);
  }

  #tolerates(event: ObservedEvent, node: number): boolean {
    const { tolerates } = this.#scenario;
    if (tolerates !== undefined) return tolerates(event, node);
    return this.#cluster.machine(node).disk.faultCount > 0;
  }
}

function isSchedule(faults: readonly Fault[] | Partial<FaultPlan> | undefined): faults is readonly Fault[] {
  return Array.isArray(faults);
}

function describe(error: unknown): string {
  return error instanceof Error ? (error.stack ?? `${error.name}: ${error.message}`) : String(error);
}
