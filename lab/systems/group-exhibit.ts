/**
 * One run of a replicated group, whatever its consensus engine: production nodes, a client that writes, and the logs. What happens inside a
 * core is told by a `Narrator`, one for each engine.
 */
import { BytesError, utf8 } from "../../src/base/bytes.ts";
import type { ConsensusEngine } from "../../src/config/node-config.ts";
import type { ConsensusCore, CoreFactory, Effects, Input } from "../../src/consensus/contract/core.ts";
import { type LogRecord, RecordKind } from "../../src/consensus/contract/record.ts";
import { decodePeerFrame, isConnectionFrame } from "../../src/group/peers/frames.ts";
import type { ObservedEvent } from "../../src/ports/observer.ts";
import { type GroupSimNode, replicatedGroup } from "../../src/sim/replicated-group.ts";
import type { SimClient } from "../../src/sim/sim-client.ts";
import { type NodeState, type Order, SteeredRun } from "../../src/sim/steered-run.ts";
import type { RuleName } from "../rules.ts";
import { linesOf, Notebook } from "./notebook.ts";
import { orderText } from "./order-text.ts";
import type { Cell, Exhibit, NodeView, PacketView, RunOptions, LogEvent, Table, Tone } from "./system.ts";
import { type Watched, watchedCore } from "./watched-core.ts";

export type Emit = (text: string, tone?: Tone, rule?: RuleName) => void;

/** Says what a core does, in the words of its algorithm. It belongs to one run, and may remember what it has said. */
export interface Narrator {
  readonly consensus: ConsensusEngine;
  readonly core: CoreFactory;
  /** The rule that a client meets when there is no majority. */
  readonly majority: RuleName;
  readonly roles: Readonly<Record<"leader" | "candidate" | "follower", string>>;
  readonly logs: { readonly title: string; readonly note: string };
  fact(core: ConsensusCore): string;
  /** Entries with the same number have the same colour. */
  shade(record: LogRecord): number;
  entryTitle(record: LogRecord): string;
  /** A message between two cores. */
  view(frame: Uint8Array): PacketView;
  roleChanged(node: number, event: ObservedEvent, emit: Emit): void;
  stepped(node: number, watched: Watched, step: { readonly input: Input; readonly effects: Effects }, emit: Emit): void;
}

type Node = GroupSimNode<number, undefined, readonly string[]>;

/** Slow enough for the eye, in the proportions of a real cluster: a message takes a third of a heartbeat's interval. */
const TIMINGS = { heartbeatMs: 100, electionMs: 500, diskStallMs: 450, callTimeoutMs: 3_000 };
export const LINK = { delayLeastMs: 32, delayMeanMs: 0, bytesPerMs: 125_000, lossChance: 0, retransmitMs: 200 };
/** So that a reader sees the whole log. */
const KEEP_LOG = { dirtyBytesMax: 2 ** 30, logBytesKept: 2 ** 30 };
const ENTRIES_SHOWN = 12;

export class GroupExhibit implements Exhibit {
  readonly run: SteeredRun<Node>;
  readonly log: LogEvent[] = [];
  readonly #narrator: Narrator;
  readonly #cores = new Map<number, Watched>();
  /** The world's time at the newest step of a core, whose own clock began elsewhere. */
  readonly #steppedAtMs = new WeakMap<ConsensusCore, number>();
  #written = 0;

  constructor(narrator: Narrator, { seed, size, orders, host }: RunOptions) {
    this.#narrator = narrator;
    const group = replicatedGroup({
      nodes: size,
      machine: () => new Notebook(),
      consensus: narrator.consensus,
      timings: TIMINGS,
      limits: KEEP_LOG,
      core: (node) =>
        watchedCore(narrator.core, {
          started: (watched) => void this.#cores.set(node, watched),
          stepped: (watched, input, effects) => {
            this.#steppedAtMs.set(watched.core, this.run.nowMs);
            narrator.stepped(node, watched, { input, effects }, this.#emit);
          },
        }),
    });
    this.run = new SteeredRun<Node>(
      {
        factory: group.factory,
        nodes: size,
        network: { link: LINK },
        mayLose: (frame) => consensusFrame(frame) !== undefined,
        ask: (client) => this.#write(client),
        observe: (node, event) => this.#observed(node, event),
      },
      { seed, host, orders },
    );
  }

  nodeViews(): readonly NodeView[] {
    return this.run.nodes().map((state) => this.#view(state));
  }

  #view({ node, state }: NodeState<Node>): NodeView {
    const name = `n${node}`;
    const watched = this.#cores.get(node);
    if (state === "off" || state === "starting" || watched === undefined) {
      // While a node reads its disk, `watched` is still the core of its last life.
      const role = state === "off" ? "off" : "starting";
      return { node, name, state: role, role, fact: "", timer: undefined };
    }
    const { core } = watched;
    const fact = this.#narrator.fact(core);
    if (state === "paused") return { node, name, state, role: "paused", fact, timer: undefined };
    const role = core.role === "leader" ? "leader" : /candidate/.test(core.role) ? "candidate" : "follower";
    const timer = role === "leader" ? undefined : this.#timer(watched);
    return { node, name, state: role, role: this.#narrator.roles[role], fact, timer };
  }

  /** The part of the timeout that is left. */
  #timer({ core, timeoutSinceMs, steppedMs }: Watched): number | undefined {
    const wholeMs = core.deadlineMs - timeoutSinceMs;
    if (!Number.isFinite(wholeMs) || wholeMs <= 0) return undefined;
    const sinceStepMs = this.run.nowMs - (this.#steppedAtMs.get(core) ?? this.run.nowMs);
    return Math.min(1, Math.max(0, (core.deadlineMs - steppedMs - sinceStepMs) / wholeMs));
  }

  packet(frame: Uint8Array): PacketView | undefined {
    const consensus = consensusFrame(frame);
    return consensus === undefined ? undefined : this.#narrator.view(consensus);
  }

  tables(): readonly Table[] {
    const newest = Math.max(0, ...[...this.#cores.values()].map(({ log }) => Math.max(0, ...log.keys())));
    const from = Math.max(1, newest - ENTRIES_SHOWN + 1);
    const rows = this.run.nodes().map(({ node, state }) => {
      const watched = this.#cores.get(node);
      const cells: Cell[] = [];
      for (let index = from; index <= newest; index++) {
        const record = watched?.log.get(index);
        cells.push(record === undefined ? NOTHING : this.#cell(record, index <= (watched?.core.commit ?? 0)));
      }
      return { head: `n${node}`, isOff: state === "off", cells };
    });
    return [{ ...this.#narrator.logs, rows }];
  }

  #cell(record: LogRecord, isCommitted: boolean): Cell {
    const text = textOf(record);
    return {
      text: text === "" ? `${record.index}` : `${record.index} ${text}`,
      shade: this.#narrator.shade(record),
      isOpen: !isCommitted,
      title: `${this.#narrator.entryTitle(record)}: ${text === "" ? whatIs(record) : text}`,
    };
  }

  readonly #emit: Emit = (text, tone = "plain", rule) => {
    this.log.push({ atMs: this.run.nowMs, text, tone, rule });
  };

  #observed(node: number, event: ObservedEvent): void {
    if (event.type === "role") this.#narrator.roleChanged(node, event, this.#emit);
    else if (event.type === "majority-lost") {
      this.#emit(
        `Node ${node} cannot reach a majority. It accepts no writes until it can.`,
        "no",
        this.#narrator.majority,
      );
    } else if (event.type === "order") {
      const text = orderText(event["order"] as Order, event["done"] === true);
      if (text !== undefined) this.#emit(text);
    }
  }

  /** A client goes from node to node until one answers. */
  async #write(client: SimClient<Node>): Promise<void> {
    const text = `x = ${++this.#written}`;
    const first = client.anyNode();
    for (let i = 0; i < client.nodes; i++) {
      const node = ((first - 1 + i) % client.nodes) + 1;
      const requests = i === 0 ? "A client asks" : "That node does not answer, so the client asks";
      this.#emit(`${requests} node ${node} to write “${text}”.`, "data");
      const call = await client.call(node, ({ group }) => group.propose(utf8(text)));
      if (call.type === "refused") continue;
      const outcome = call.type === "answer" ? call.value : undefined;
      if (outcome?.type === "committed") this.#emit(`The client has its answer: “${text}” is stored.`, "yes");
      else if (outcome?.type === "rejected") {
        const why = outcome.reason === "no-leader" ? "there is no leader" : outcome.reason;
        this.#emit(`Node ${node} refuses “${text}”: ${why}. It is not stored.`, "no", this.#narrator.majority);
      } else this.#emit(`The client gets no answer. “${text}” may be stored, or not: it has to ask.`, "no");
      return;
    }
    this.#emit(`Nobody answers the client. “${text}” is not stored.`, "no");
  }
}

/** A slot that a node has nothing in. */
const NOTHING: Cell = { text: "", shade: undefined, isOpen: false, title: "Nothing here" };

function consensusFrame(frame: Uint8Array): Uint8Array | undefined {
  if (isConnectionFrame(frame)) return undefined;
  try {
    const peer = decodePeerFrame(frame)?.frame;
    return peer?.type === "consensus" ? peer.frame : undefined;
  } catch (error) {
    if (error instanceof BytesError) return undefined; // a handshake
    throw error;
  }
}

/** What a client wrote there; empty for entries of the group itself. */
export function textOf({ kind, body }: LogRecord): string {
  return kind === RecordKind.command || kind === RecordKind.acceptedCommand ? linesOf(body).join(", ") : "";
}

function whatIs({ kind }: LogRecord): string {
  if (kind === RecordKind.noop || kind === RecordKind.acceptedNoop) return "an empty entry, with which a leader begins";
  if (kind === RecordKind.configuration || kind === RecordKind.acceptedConfiguration) return "the members of the group";
  return "a node opens its session";
}
