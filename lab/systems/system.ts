/**
 * What a page of the laboratory shows: a system (Raft, Paxos …), and one run of it. Everything here is data without a DOM, so that tests
 * run the same systems on Node.js and compare the hashes.
 */
import type { Packet } from "../../src/sim/network/sim-connection.ts";
import type { SimNode } from "../../src/sim/sim-cluster.ts";
import type { SteeredRun, TimedOrder } from "../../src/sim/steered-run.ts";
import type { SimHost } from "../../src/sim/world.ts";
import type { RuleName } from "../rules.ts";

/** The part of a steered run that pages use, whatever its nodes are. */
export type Run = Pick<
  SteeredRun<SimNode>,
  "nowMs" | "hash" | "events" | "orders" | "nodes" | "isCut" | "packets" | "give" | "advance"
>;

export interface RunOptions {
  readonly seed: number;
  readonly size: number;
  readonly orders: readonly TimedOrder[];
  readonly host: SimHost;
}

/** The colour of something: what it means, not how it nodeViews. */
export type Tone = "plain" | "ask" | "yes" | "no" | "data" | "quiet";

export interface NodeView {
  readonly node: number;
  readonly name: string;
  readonly state: "off" | "starting" | "paused" | "leader" | "candidate" | "follower";
  /** A word under the name: "leader", "acceptor". */
  readonly role: string;
  /** A short fact: "term 3". */
  readonly fact: string;
  /** The part of a running timeout that is left, from 1 to 0. */
  readonly timer: number | undefined;
}

export interface PacketView {
  readonly tone: Tone;
  /** Two words at most; empty for what happens all the time, such as heartbeats. */
  readonly label: string;
  /** The whole message in words. */
  readonly text: string;
}

/** What has happened, and the rule that it followed. */
export interface LogEvent {
  readonly atMs: number;
  readonly text: string;
  readonly tone: Tone;
  readonly rule: RuleName | undefined;
}

export interface Cell {
  readonly text: string;
  /** Cells with the same number have the same colour: the term of an entry, for example. */
  readonly shade: number | undefined;
  /** Not final yet. */
  readonly isOpen: boolean;
  readonly title: string;
}

export interface Table {
  readonly title: string;
  readonly note: string;
  readonly rows: readonly { readonly head: string; readonly isOff: boolean; readonly cells: readonly Cell[] }[];
}

/** One run of a system, with what a reader sees of it at this moment. */
export interface Exhibit {
  readonly run: Run;
  readonly log: readonly LogEvent[];
  nodeViews(): readonly NodeView[];
  /** Undefined: not worth a dot. */
  packet(frame: Uint8Array): PacketView | undefined;
  tables(): readonly Table[];
}

/** Frames that were sent together are one dot, which nodeViews like the most telling of them. */
export function packetView({ frames }: Packet, exhibit: Pick<Exhibit, "packet">): PacketView | undefined {
  const nodeViews = frames.map((frame) => exhibit.packet(frame)).filter((view) => view !== undefined);
  return nodeViews.find(({ tone }) => tone !== "quiet") ?? nodeViews[0];
}

/** A thing to try. `isDone` is asked after every step, from the moment when the task before it was done. */
export interface Task {
  readonly text: string;
  readonly isDone: (exhibit: Exhibit) => boolean;
  readonly lesson: string;
}

/** A request of a client that a button sends. */
export interface ClientRequest {
  readonly what: string;
  readonly label: string;
  readonly key: string;
}

export const speeds = [25, 50, 100, 200, 500, 1_000, 2_000] as const;
export type Speed = (typeof speeds)[number];

export interface System {
  /** Its name in addresses. */
  readonly id: string;
  readonly name: string;
  readonly summary: string;
  /** How many nodes a reader can choose; the first one is the default. */
  readonly sizes: readonly number[];
  /** Where a new reader begins: the nodes have found each other. */
  readonly beginsAtMs: number;
  /** Virtual milliseconds in a real second, at first. */
  readonly speed: Speed;
  /** False: nodes only come and go, and there is nothing between them. */
  readonly hasNetwork: boolean;
  readonly requests: readonly ClientRequest[];
  /** For readers who are new to it: the words and signs of its page, and what they mean. */
  readonly words?: readonly (readonly [word: string, meaning: string])[];
  tasks(size: number): readonly Task[];
  open(options: RunOptions): Exhibit;
}
