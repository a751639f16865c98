/**
 * The model behind a laboratory page: a system, such as Raft, and one run of it. It does not use the DOM, so tests can
 * run the same systems on Node.js and compare hashes.
 */
import type { Packet } from "../../src/sim/network/sim-connection.ts";
import type { SimNode } from "../../src/sim/sim-cluster.ts";
import type { SteeredRun, TimedCommand } from "../../src/sim/steered-run.ts";
import type { SimHost } from "../../src/sim/world.ts";
import type { RuleName } from "../rules.ts";

/** The subset of `SteeredRun` that pages use, independent of the node type. */
export type Run = Pick<
  SteeredRun<SimNode>,
  "nowMs" | "hash" | "events" | "commands" | "nodes" | "isCut" | "packets" | "submit" | "advance"
>;

export interface RunOptions {
  readonly seed: number;
  readonly size: number;
  readonly commands: readonly TimedCommand[];
  readonly host: SimHost;
}

/** A semantic color. */
export type Tone = "plain" | "ask" | "yes" | "no" | "data" | "quiet";

export interface NodeView {
  readonly node: number;
  readonly name: string;
  readonly state: "off" | "starting" | "paused" | "leader" | "candidate" | "follower";
  /** The label under the node, such as "leader". */
  readonly role: string;
  /** A short detail, such as "term 3". */
  readonly fact: string;
  /** The remaining fraction of the node's timeout, from 1 to 0. */
  readonly timer: number | undefined;
}

export interface PacketView {
  readonly tone: Tone;
  /** At most two words. Empty for routine messages such as heartbeats. */
  readonly label: string;
  /** A full description of the message. */
  readonly text: string;
}

/** An entry of the event log, with the rule that explains it. */
export interface LogEvent {
  readonly atMs: number;
  readonly text: string;
  readonly tone: Tone;
  readonly rule: RuleName | undefined;
}

export interface Cell {
  readonly text: string;
  /** A color index, such as the term of a log entry. */
  readonly shade: number | undefined;
  /** True if the content is not final, such as an uncommitted entry. */
  readonly isOpen: boolean;
  readonly title: string;
}

export interface Table {
  readonly title: string;
  readonly note: string;
  readonly rows: readonly { readonly head: string; readonly isOff: boolean; readonly cells: readonly Cell[] }[];
}

/** One run of a system, and its current state for display. */
export interface Exhibit {
  readonly run: Run;
  readonly journal: { readonly log: readonly LogEvent[]; readonly tasksDone: number };
  nodeViews(): readonly NodeView[];
  /** Describes a frame. Returns undefined for frames that are not drawn. */
  packet(frame: Uint8Array): PacketView | undefined;
  tables(): readonly Table[];
}

/** Describes a packet by its most significant frame. */
export function packetView({ frames }: Packet, exhibit: Pick<Exhibit, "packet">): PacketView | undefined {
  const nodeViews = frames.map((frame) => exhibit.packet(frame)).filter((view) => view !== undefined);
  return nodeViews.find(({ tone }) => tone !== "quiet") ?? nodeViews[0];
}

/** What an event means for a tour. */
export interface Fact {
  readonly type:
    | ("stop" | "start" | "added")
    | ("elected" | "stepped-down" | "follows")
    | ("stored" | "not-stored" | "read")
    | ("learned" | "adopted")
    | ("in-doubt" | "recovering")
    | ("compensated" | "resumed")
    | ("repaired" | "rebuilt" | "split")
    | ("backup" | "rerun" | "job-done");
  readonly node?: number;
  /** The node that had this role or work before. */
  readonly previous?: number;
  readonly job?: number;
}

/** A fact, and the faults at its time. A number that does not apply is 0. */
export interface SeenFact extends Required<Fact> {
  readonly off: readonly number[];
  readonly isolated: readonly number[];
}

/** A task of the guided tour. */
export interface Task {
  /** `testing/follow-tour.ts` carries out each sentence. */
  readonly text: string;
  /** True if the lesson has happened. `facts` are those since the previous task was done. */
  readonly isDone: (facts: readonly SeenFact[], all: readonly SeenFact[]) => boolean;
  readonly lesson: string;
}

/** A client request that the user sends with a button. */
export interface ClientRequest {
  readonly what: string;
  readonly label: string;
  readonly key: string;
}

export const speeds = [25, 50, 100, 200, 500, 1_000, 2_000] as const;
export type Speed = (typeof speeds)[number];

export interface System {
  /** The system's name in permalinks. */
  readonly id: string;
  readonly name: string;
  readonly summary: string;
  /** The supported node counts. The first is the default. */
  readonly sizes: readonly number[];
  /** The node count up to which the user can add nodes to a run. Default: none can be added. */
  readonly nodesMax?: number;
  /** The time at which a new run is first shown, after the nodes have connected. */
  readonly beginsAtMs: number;
  /** The initial speed, in simulated milliseconds per real second. */
  readonly speed: Speed;
  /** False if nodes only join and leave, and exchange no messages. */
  readonly hasNetwork: boolean;
  readonly requests: readonly ClientRequest[];
  /** A glossary of the page's terms and symbols. */
  readonly words?: readonly (readonly [word: string, meaning: string])[];
  tasks(size: number): readonly Task[];
  open(options: RunOptions): Exhibit;
}
