/**
 * One run of a replicated group with either consensus engine: production nodes, a writing client, and the logs. A
 * `Narrator` for each engine describes what the cores do.
 */
import { BytesError, utf8 } from "../../src/base/bytes.ts";
import type { ConsensusEngine } from "../../src/config/node-config.ts";
import type { ConsensusCore, CoreFactory, Effects, Input } from "../../src/consensus/contract/core.ts";
import { type LogRecord, RecordKind } from "../../src/consensus/contract/record.ts";
import { decodePeerFrame, isConnectionFrame } from "../../src/group/peers/frames.ts";
import type { ObservedEvent } from "../../src/ports/observer.ts";
import { type GroupSimNode, replicatedGroup } from "../../src/sim/replicated-group.ts";
import type { SimClient } from "../../src/sim/sim-client.ts";
import { type NodeState, type SimCommand, SteeredRun } from "../../src/sim/steered-run.ts";
import type { RuleName } from "../rules.ts";
import { type Emit, Journal } from "./journal.ts";
import { linesOf, Notebook } from "./notebook.ts";
import type { Cell, Exhibit, NodeView, PacketView, RunOptions, Table, Task } from "./system.ts";
import { type Watched, watchedCore } from "./watched-core.ts";

/** Describes a core's actions in the terms of its algorithm. Each run has its own narrator, which may keep state. */
export interface Narrator {
  readonly consensus: ConsensusEngine;
  readonly core: CoreFactory;
  /** The rule cited when a write fails for lack of a quorum. */
  readonly majority: RuleName;
  readonly roles: Readonly<Record<"leader" | "candidate" | "follower", string>>;
  readonly logs: { readonly title: string; readonly note: string };
  fact(core: ConsensusCore): string;
  /** Returns a color index for the entry. */
  shade(record: LogRecord): number;
  entryTitle(record: LogRecord): string;
  /** Describes a message between two cores. */
  view(frame: Uint8Array): PacketView;
  roleChanged(node: number, event: ObservedEvent, emit: Emit): void;
  stepped(node: number, watched: Watched, step: { readonly input: Input; readonly effects: Effects }, emit: Emit): void;
}

type Node = GroupSimNode<number, undefined, readonly string[]>;

/** Slow enough to watch, with realistic proportions: a message takes a third of the heartbeat interval. */
const TIMINGS = { heartbeatMs: 100, electionMs: 500, diskStallMs: 450, callTimeoutMs: 3_000 };
export const LINK = { delayMinMs: 32, delayMeanMs: 0, bytesPerMs: 125_000, lossChance: 0, retransmitMs: 200 };
/** Disables log compaction, so that the whole log stays visible. */
const KEEP_LOG = { dirtyBytesMax: 2 ** 30, logRetentionBytes: 2 ** 30 };
const ENTRIES_SHOWN = 12;

export class GroupExhibit implements Exhibit {
  readonly run: SteeredRun<Node>;
  readonly journal: Journal;
  readonly #narrator: Narrator;
  readonly #cores = new Map<number, Watched>();
  /** The simulation time of each core's latest step. A core's own clock has a different origin. */
  readonly #steppedAtMs = new WeakMap<ConsensusCore, number>();
  #written = 0;
  #leader = 0;

  constructor(narrator: Narrator, tasks: readonly Task[], { seed, size, commands, host }: RunOptions) {
    this.#narrator = narrator;
    this.journal = new Journal(tasks, () => this.run);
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
        request: (client) => this.#write(client),
        observe: (node, event) => this.#observed(node, event),
      },
      { seed, host, commands },
    );
  }

  nodeViews(): readonly NodeView[] {
    return this.run.nodes().map((state) => this.#view(state));
  }

  #view({ node, state }: NodeState<Node>): NodeView {
    const name = `n${node}`;
    const watched = this.#cores.get(node);
    if (state === "off" || state === "starting" || watched === undefined) {
      // While a node is recovering from disk, `watched` is still its previous incarnation's core.
      const shown = state === "off" ? "off" : "starting";
      return { node, name, state: shown, role: shown === "off" ? "down" : shown, fact: "", timer: undefined };
    }
    const { core } = watched;
    const fact = this.#narrator.fact(core);
    if (state === "paused") return { node, name, state, role: "paused", fact, timer: undefined };
    const role = core.role === "leader" ? "leader" : /candidate/.test(core.role) ? "candidate" : "follower";
    const timer = role === "leader" ? undefined : this.#timer(watched);
    return { node, name, state: role, role: this.#narrator.roles[role], fact, timer };
  }

  /** Returns the remaining fraction of the election timeout. */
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
        cells.push(watched === undefined || record === undefined ? NOTHING : this.#cell(record, watched));
      }
      return { head: `n${node}`, isOff: state === "off", cells };
    });
    return [{ ...this.#narrator.logs, rows }];
  }

  #cell(record: LogRecord, { core, log }: Watched): Cell {
    const text = textOf(record);
    const isRetry = firstIndexOf(record, log) < record.index;
    return {
      text: text === "" ? `${record.index}` : `${record.index} ${text}${isRetry ? " (retry)" : ""}`,
      shade: this.#narrator.shade(record),
      isOpen: record.index > core.commit,
      title: `${this.#narrator.entryTitle(record)}: ${text === "" ? whatIs(record) : text}`,
    };
  }

  /** Adds the previous leader to an election. */
  readonly #emit: Emit = (text, tone, rule, fact) => {
    const previous = this.#leader;
    if (fact?.type === "elected") this.#leader = fact.node ?? 0;
    this.journal.emit(text, tone, rule, fact && { previous, ...fact });
  };

  #observed(node: number, event: ObservedEvent): void {
    if (event.type === "role") this.#narrator.roleChanged(node, event, this.#emit);
    else if (event.type === "majority-lost") {
      this.#emit(
        `Node ${node} cannot reach a majority and rejects writes until it can.`,
        "no",
        this.#narrator.majority,
      );
    } else if (event.type === "command") this.journal.command(event["command"] as SimCommand, event["done"] === true);
  }

  /** Sends a write, trying each node until one responds. */
  async #write(client: SimClient<Node>): Promise<void> {
    const text = `x = ${++this.#written}`;
    const first = client.anyNode();
    for (let i = 0; i < client.nodes; i++) {
      const node = ((first - 1 + i) % client.nodes) + 1;
      const prefix = i === 0 ? "A client asks" : "That node is unreachable, so the client asks";
      this.#emit(`${prefix} node ${node} to write “${text}”.`, "data");
      const call = await client.call(node, ({ group }) => group.propose(utf8(text)));
      if (call.type === "rejected") continue;
      const outcome = call.type === "response" ? call.value : undefined;
      if (outcome?.type === "committed")
        this.#emit(`The write is acknowledged: “${text}” is stored.`, "yes", undefined, { type: "stored" });
      else if (outcome?.type === "rejected") {
        const why = outcome.reason === "no-leader" ? "there is no leader" : outcome.reason;
        this.#emit(`Node ${node} rejects “${text}”: ${why}. It is not stored.`, "no", this.#narrator.majority, FAILED);
      } else
        this.#emit(`The client gets no response. Whether “${text}” is stored is unknown.`, "no", undefined, FAILED);
      return;
    }
    this.#emit(`No node is reachable. “${text}” is not stored.`, "no", undefined, FAILED);
  }
}

const FAILED = { type: "not-stored" } as const;

/** The cell for an index at which a node has no entry. */
const NOTHING: Cell = { text: "", shade: undefined, isOpen: false, title: "No entry" };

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

/** Returns the client commands in an entry, or an empty string for an internal entry. */
export function textOf({ kind, body }: LogRecord): string {
  return kind === RecordKind.command || kind === RecordKind.acceptedCommand ? linesOf(body).join(", ") : "";
}

/** Returns the index of the first entry with the same write. Each write has its own text. */
function firstIndexOf(record: LogRecord, log: Watched["log"]): number {
  const [write] = textOf(record).split(", ");
  if (write === "") return record.index;
  const same = [...log.values()].filter((other) =>
    textOf(other)
      .split(", ")
      .includes(write ?? ""),
  );
  return Math.min(record.index, ...same.map(({ index }) => index));
}

/** Explains a committed entry whose write is in the log twice. `noun`: the algorithm's word for a place in the log. */
export function explainRetry(record: LogRecord, { log }: Watched, noun: string, emit: Emit): void {
  const first = firstIndexOf(record, log);
  if (first === record.index) return;
  emit(
    `The write in ${noun} ${record.index} is a retry: its node did not know that it had reached ${noun} ${first}. It is applied only once.`,
    "plain",
    "at-most-once",
  );
}

function whatIs({ kind }: LogRecord): string {
  if (kind === RecordKind.noop || kind === RecordKind.acceptedNoop) return "the no-op entry of a new leader";
  if (kind === RecordKind.configuration || kind === RecordKind.acceptedConfiguration) return "the group's membership";
  return "a session registration";
}
