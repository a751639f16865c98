/**
 * Supervises a local cluster with one process per node: starts, monitors, kills and restarts them. It has no user
 * interface; `commands/dev.ts` builds one from its events.
 *
 * dev-cluster/one-process. A node has at most one process at a time.
 * dev-cluster/close-ends-all. Closing terminates every process, even one that is still starting, and starts no other.
 * dev-cluster/restart-policy. A node that was stopped by `kill` stays down until `startNode`. If a node that has been
 *     ready exits in any other way, it is restarted as often as the policy allows. Each exit and each start is
 *     reported.
 */
import { mkdir } from "node:fs/promises";
import path from "node:path";
import { Deferred } from "../../base/deferred.ts";
import { messageOf } from "../../base/errors.ts";
import { CliFailure } from "../failure.ts";
import type { ProfileNode } from "../profile.ts";
import { LeaderViews } from "./leader-views.ts";
import type { NodeAction, NodeEvent } from "./node-events.ts";
import { type NodeCommand, type NodeExit, NodeProcess } from "./node-process.ts";
import { type ClusterPlan, directoryOf } from "./plan.ts";
import { type RestartPolicy, Restarts } from "./restarts.ts";

export type ClusterEvent =
  | { readonly type: "node-started"; readonly id: number; readonly pid: number }
  | { readonly type: "node-ready"; readonly id: number; readonly pid: number; readonly port: number }
  | { readonly type: "node-exited"; readonly id: number; readonly expected: boolean; readonly exit: NodeExit }
  /** The node exited unexpectedly, and will be restarted after `inMs` milliseconds. */
  | {
      readonly type: "node-restarts";
      readonly id: number;
      readonly attempt: number;
      readonly maxAttempts: number;
      readonly inMs: number;
    }
  /** The system could not create the process. */
  | { readonly type: "node-not-started"; readonly id: number; readonly reason: string }
  /** The node exited after each of `attempts` consecutive starts, and now stays down. */
  | { readonly type: "node-restarts-exhausted"; readonly id: number; readonly attempts: number; readonly log: string }
  | { readonly type: "leader-changed"; readonly leader: number; readonly term: number }
  /** The console requested an action on the node. The owner of the cluster decides whether to perform it. */
  | { readonly type: "action-requested"; readonly action: NodeAction; readonly id: number };

export interface DevClusterOptions {
  readonly plan: ClusterPlan;
  /** The command line that runs a node. */
  readonly command: (node: ProfileNode) => NodeCommand;
  readonly onEvent: (event: ClusterEvent) => void;
  /** True if the console shows node controls, whose events the owner of the cluster handles. Default false. */
  readonly hasControls?: boolean;
  /** How long a node may take to shut down before it is killed. */
  readonly graceMs?: number;
  /** If absent, a node that exits stays down. */
  readonly restarts?: RestartPolicy;
}

/** The state of one node. A state holds a process exactly when there is one. */
type NodeState =
  | { readonly type: "stopped" }
  | { readonly type: "spawning" }
  | { readonly type: "waiting"; readonly timer: NodeJS.Timeout }
  | { readonly type: "starting"; readonly process: NodeProcess; readonly ready: Deferred<void> }
  | { readonly type: "ready"; readonly process: NodeProcess; readonly sinceMs: number }
  | { readonly type: "ending"; readonly process: NodeProcess };

export interface NodeView {
  readonly node: ProfileNode;
  /** `waiting`: the node has exited and will be restarted. */
  readonly state: "stopped" | "waiting" | "starting" | "ready" | "ending";
  readonly pid: number | undefined;
}

const GRACE_MS = 10_000;

export class DevCluster {
  readonly plan: ClusterPlan;
  readonly #command: (node: ProfileNode) => NodeCommand;
  readonly #onEvent: (event: ClusterEvent) => void;
  readonly #graceMs: number;
  readonly #hasControls: boolean;
  readonly #restarts: Restarts | undefined;
  readonly #states = new Map<number, NodeState>();
  readonly #leaders = new LeaderViews();
  /** Settled and replaced whenever the leader changes; rejected when the cluster closes. */
  #leaderChange = new Deferred<void>();
  #closing = false;
  /** Contains only nodes that have a process. */
  readonly #paused = new Set<number>();
  readonly #partitioned = new Set<number>();

  constructor(options: DevClusterOptions) {
    this.plan = options.plan;
    this.#command = options.command;
    this.#onEvent = options.onEvent;
    this.#graceMs = options.graceMs ?? GRACE_MS;
    this.#hasControls = options.hasControls === true;
    this.#restarts = options.restarts === undefined ? undefined : new Restarts(options.restarts);
    for (const node of options.plan.nodes) this.#states.set(node.id, { type: "stopped" });
  }

  /** 0: no leader is known. */
  get leader(): number {
    return this.#leaders.current.id;
  }

  get term(): number {
    return this.#leaders.current.term;
  }

  nodes(): readonly NodeView[] {
    return this.plan.nodes.map((node) => {
      const state = this.#state(node.id);
      const pid = "process" in state ? state.process.pid : undefined;
      return { node, state: state.type === "spawning" ? "starting" : state.type, pid };
    });
  }

  logFile(id: number): string {
    return path.join(this.plan.directory, `node-${id}.log`);
  }

  /** Resolves when all nodes listen and one leads. If a node fails to start, the others are stopped. */
  async start(): Promise<void> {
    await mkdir(this.plan.directory, { recursive: true, mode: 0o700 });
    const starts = this.plan.nodes.map((node) => this.startNode(node.id));
    try {
      await Promise.all(starts);
      await this.awaitLeader();
    } catch (error) {
      await Promise.allSettled([this.close(), ...starts]);
      throw error;
    }
  }

  /** Resolves with the leader's id as soon as one is known; fails when the cluster closes. */
  async awaitLeader(): Promise<number> {
    while (this.leader === 0) await this.#leaderChange.promise;
    return this.leader;
  }

  /** Fails if there is no such node, and names the existing ones. */
  requireNode(id: number): void {
    this.#node(id);
  }

  /** Starts a stopped node. Resolves when it listens; fails if it exits before that. */
  async startNode(id: number): Promise<void> {
    this.#restarts?.reset(id);
    const ready = await this.#spawn(id);
    await ready.promise;
  }

  /** Creates the process. The returned promise resolves when the node listens. Fails if no process could be created. */
  async #spawn(id: number): Promise<Deferred<void>> {
    const node = this.#node(id);
    if (this.#closing) throw new CliFailure("failure", `Cannot start node ${id}: the cluster is shutting down`);
    const state = this.#state(id);
    if (state.type === "waiting") clearTimeout(state.timer);
    else if (state.type !== "stopped") throw new CliFailure("conflict", `Cannot start node ${id}: it is running`);
    this.#states.set(id, { type: "spawning" });
    const ready = new Deferred<void>();
    let process: NodeProcess;
    try {
      await mkdir(directoryOf(this.plan, node), { recursive: true, mode: 0o700 });
      process = await NodeProcess.spawn(this.#command(node), {
        logFile: this.logFile(id),
        onEvent: (event) => this.#onNodeEvent(node, event),
      });
    } catch (error) {
      this.#states.set(id, { type: "stopped" });
      throw error;
    }
    this.#states.set(id, { type: "starting", process, ready });
    this.#onEvent({ type: "node-started", id, pid: process.pid });
    void process.exited.then((exit) => this.#onExit(node, exit, ready));
    if (this.#closing) process.kill("SIGKILL"); // dev-cluster/close-ends-all
    return ready;
  }

  /** Sends SIGKILL and waits for the exit. False if the node had no process. Fails for an unknown node. */
  async kill(id: number): Promise<boolean> {
    const state = this.#state(this.#node(id).id);
    this.#restarts?.reset(id);
    if (state.type === "waiting") {
      clearTimeout(state.timer);
      this.#states.set(id, { type: "stopped" });
    }
    if (!("process" in state)) return false;
    this.#states.set(id, { type: "ending", process: state.process });
    state.process.kill("SIGKILL");
    await state.process.exited;
    return true;
  }

  /** Suspends or resumes the process. To the other nodes, a suspended node looks like a machine that hangs. */
  pause(id: number, isPaused: boolean): void {
    const doing = isPaused ? "pause" : "resume";
    if (process.platform === "win32") {
      const next = "cut the node off from the others, or kill it";
      throw new CliFailure("conflict", `Cannot ${doing} node ${id}: Windows has no signal that suspends a process`, {
        next,
      });
    }
    this.#runningProcess(doing, id).kill(isPaused ? "SIGSTOP" : "SIGCONT");
    this.#mark(this.#paused, id, isPaused);
  }

  /** Partitions the node from its peers, or heals the partition. Clients can still reach it. */
  cut(id: number, isCut: boolean): void {
    this.#runningProcess(isCut ? "partition" : "reconnect", id);
    this.#mark(this.#partitioned, id, isCut);
  }

  #mark(marks: Set<number>, id: number, isMarked: boolean): void {
    if (isMarked) marks.add(id);
    else marks.delete(id);
    this.#broadcastStates();
  }

  #runningProcess(doing: string, id: number): NodeProcess {
    const state = this.#state(this.#node(id).id);
    if (state.type === "ready") return state.process;
    throw new CliFailure("conflict", `Cannot ${doing} node ${id}: it is not running`, { next: "r restarts it" });
  }

  /** Sends the process states to the nodes, which show them in the console. */
  #broadcastStates(): void {
    if (!this.#hasControls) return;
    const states = Object.fromEntries(this.plan.nodes.map(({ id }) => [id, this.#displayState(id)]));
    for (const [id, state] of this.#states) {
      if (state.type === "ready") state.process.send(JSON.stringify({ states, isCut: this.#partitioned.has(id) }));
    }
  }

  #displayState(id: number): string {
    const { type } = this.#state(id);
    if (type !== "ready") return type === "waiting" || type === "spawning" ? "starting" : type;
    return this.#paused.has(id) ? "paused" : this.#partitioned.has(id) ? "cut off" : "running";
  }

  /** Shuts down every node. A second call during the shutdown kills those that still run. */
  async close(): Promise<void> {
    const again = this.#closing;
    this.#closing = true;
    this.#leaderChange.reject(new CliFailure("interrupted", "Cannot continue: the cluster is shutting down"));
    const ends: Promise<unknown>[] = [];
    for (const [id, state] of this.#states) {
      if (state.type === "waiting") {
        clearTimeout(state.timer);
        this.#states.set(id, { type: "stopped" });
      }
      if (!("process" in state)) continue;
      this.#states.set(id, { type: "ending", process: state.process });
      if (again) state.process.kill("SIGKILL");
      ends.push(again ? state.process.exited : state.process.stop(this.#graceMs));
    }
    await Promise.all(ends);
  }

  #onNodeEvent(node: ProfileNode, event: NodeEvent): void {
    switch (event.event) {
      case "ready": {
        const state = this.#state(node.id);
        if (state.type !== "starting") return;
        this.#states.set(node.id, { type: "ready", process: state.process, sinceMs: performance.now() });
        this.#broadcastStates();
        this.#onEvent({ type: "node-ready", id: node.id, pid: state.process.pid, port: node.port });
        state.ready.resolve();
        return;
      }
      case "leader-changed":
        if (this.#leaders.report(node.id, { id: event.leader, term: event.term })) this.#announceLeader();
        return;
      case "action-requested":
        this.#onEvent({ type: "action-requested", action: event.action, id: event.node });
        return;
      case "draining":
      case "failed": // `#onExit` reports it together with the exit
        return;
    }
  }

  #announceLeader(): void {
    const { id, term } = this.#leaders.current;
    if (!this.#closing) {
      this.#leaderChange.resolve();
      this.#leaderChange = new Deferred<void>();
    }
    this.#onEvent({ type: "leader-changed", leader: id, term });
  }

  #onExit(node: ProfileNode, exit: NodeExit, ready: Deferred<void>): void {
    const state = this.#state(node.id);
    const expected = state.type === "ending";
    this.#states.set(node.id, { type: "stopped" });
    this.#paused.delete(node.id);
    this.#partitioned.delete(node.id);
    this.#broadcastStates();
    this.#onEvent({ type: "node-exited", id: node.id, expected, exit });
    if (this.#leaders.ended(node.id)) this.#announceLeader();
    const how =
      exit.reason ?? (exit.signal === null ? `it exited with code ${exit.code}` : `it was killed by ${exit.signal}`);
    ready.reject(
      new CliFailure("failure", exit.reason ?? `Cannot start node ${node.id}: ${how}`, {
        next: exit.next ?? `read ${this.logFile(node.id)}`,
      }),
    );
    // When a first start fails, the caller of `startNode` gets the error and decides.
    if (state.type === "ready") this.#restartLater(node.id, performance.now() - state.sinceMs);
    else if (state.type === "starting" && this.#restarts?.isRestarting(node.id) === true)
      this.#restartLater(node.id, 0);
  }

  /** dev-cluster/restart-policy. */
  #restartLater(id: number, uptimeMs: number): void {
    const restarts = this.#restarts;
    if (restarts === undefined || this.#closing) return;
    const next = restarts.next(id, uptimeMs);
    if (next === undefined) {
      this.#onEvent({ type: "node-restarts-exhausted", id, attempts: restarts.maxAttempts, log: this.logFile(id) });
      return;
    }
    const timer = setTimeout(() => void this.#restart(id), next.inMs);
    this.#states.set(id, { type: "waiting", timer });
    this.#onEvent({ type: "node-restarts", id, maxAttempts: restarts.maxAttempts, ...next });
  }

  async #restart(id: number): Promise<void> {
    try {
      await this.#spawn(id); // if it exits again, even before it is ready, `#onExit` schedules the next restart
    } catch (error) {
      if (this.#closing || this.#restarts?.isRestarting(id) !== true) return;
      this.#onEvent({ type: "node-not-started", id, reason: messageOf(error) });
      this.#restartLater(id, 0);
    }
  }

  #node(id: number): ProfileNode {
    const node = this.plan.nodes.find((candidate) => candidate.id === id);
    if (node === undefined) throw new CliFailure("notFound", `Cannot find node ${id}: ${this.#names()}`);
    return node;
  }

  #names(): string {
    const { nodes } = this.plan;
    return nodes.length === 1 ? "the cluster has node 1 only" : `the cluster has nodes 1 to ${nodes.length}`;
  }

  #state(id: number): NodeState {
    return this.#states.get(id) ?? { type: "stopped" };
  }
}
