/**
 * A cluster of complete production nodes, for the pages about transactions, sagas, files, jobs and sharding. Each page
 * supplies its client workload and its narration.
 */
import { ByteReader, BytesError } from "../../src/base/bytes.ts";
import { defaultLimits } from "../../src/config/limits.ts";
import { type NodeConfig, nodeDefaults } from "../../src/config/node-config.ts";
import { decodeRaftMessage } from "../../src/consensus/raft/messages.ts";
import { decodePeerFrame, isConnectionFrame } from "../../src/group/peers/frames.ts";
import { CALLS_GROUP, CallService } from "../../src/group/peers/node-calls.ts";
import { FIRST_TABLET } from "../../src/keyspace/tablet-map.ts";
import { AlthingNode } from "../../src/node/node.ts";
import { SERVED } from "../../src/node/tablets/tablet-call-wire.ts";
import { sentRequest } from "../../src/node/tablets/tablet-router.ts";
import type { ObservedEvent } from "../../src/ports/observer.ts";
import type { Ports } from "../../src/ports/ports.ts";
import type { Packet } from "../../src/sim/network/sim-connection.ts";
import type { CallResult, SimClient } from "../../src/sim/sim-client.ts";
import { type SimCommand, SteeredRun } from "../../src/sim/steered-run.ts";
import { memoryEngineOpener } from "../../src/storage/engine/memory-engine.ts";
import type { TabletRequest, TabletResponse } from "../../src/txn/tablet-protocol.ts";
import { tabletResponse } from "../../src/txn/tablet-wire.ts";
import { LINK } from "./group-exhibit.ts";
import { Journal } from "./journal.ts";
import {
  type Cell,
  type NodeView,
  type PacketView,
  packetView,
  type RunOptions,
  type Table,
  type Task,
} from "./system.ts";
import { TabletLogs } from "./tablet-logs.ts";

export interface ClusterNode {
  readonly node: AlthingNode;
  readonly stopped: Promise<unknown>;
  close(): Promise<void>;
}

export type ClusterClient = SimClient<ClusterNode>;

type Tuning = NonNullable<Parameters<typeof AlthingNode.open>[3]>;

export interface ClusterPlan {
  readonly tasks: readonly Task[];
  readonly tuning: (node: number) => Tuning;
  /** Loads the initial data. */
  readonly prepare: (client: ClusterClient) => Promise<void>;
  readonly request: (client: ClusterClient, what: string) => Promise<void>;
  /** Describes a message for the diagram. */
  readonly packet: (frame: Uint8Array) => PacketView | undefined;
  /** Starts a service that runs on each node, such as a saga engine. */
  readonly open?: (at: AlthingNode, ports: Ports, node: number) => Promise<{ close(): Promise<void> }>;
  readonly observe?: (node: number, event: ObservedEvent) => void;
  readonly crashed?: (node: number) => void;
}

const TIMINGS = { heartbeatMs: 100, electionMs: 500, diskStallMs: 450 };

export class Cluster {
  readonly run: SteeredRun<ClusterNode>;
  readonly journal: Journal;
  readonly #logs = new TabletLogs();
  /** The latest process of each node. That of a crashed node keeps the state in which it died. */
  readonly #processes = new Map<number, AlthingNode>();

  constructor({ seed, size, commands, host }: RunOptions, plan: ClusterPlan) {
    this.journal = new Journal(plan.tasks, () => this.run);
    this.run = new SteeredRun<ClusterNode>(
      {
        nodes: size,
        network: { link: LINK },
        mayLose: (frame) => plan.packet(frame) !== undefined,
        delivered: (frames) => this.#delivered(frames),
        factory: {
          start: async (ports, id) => {
            const node = await AlthingNode.open(ports, memoryEngineOpener(ports), configOf(id, size), plan.tuning(id));
            this.#processes.set(id, node);
            const guest = await plan.open?.(node, ports, id);
            const close = async (): Promise<void> => {
              await guest?.close();
              await node.close();
            };
            return { node, stopped: node.failed, close };
          },
        },
        client: plan.prepare,
        request: plan.request,
        observe: (node, event) => {
          if (event.type === "command") this.#onCommand(event, plan);
          plan.observe?.(node, event);
        },
      },
      { seed, host, commands },
    );
  }

  /** `describe` is called for the nodes that are running. */
  nodeViews(
    describe: (node: number, at: AlthingNode) => Pick<NodeView, "state" | "role" | "fact">,
  ): readonly NodeView[] {
    return this.run.nodes().map(({ node, state, instance }) => {
      const common = { node, name: `n${node}`, timer: undefined };
      if (instance !== undefined && state === "running") return { ...common, ...describe(node, instance.node) };
      const shown = state === "running" ? "starting" : state;
      return { ...common, state: shown, role: shown === "off" ? "down" : shown, fact: "" };
    });
  }

  /** Returns a row for each node. That of a crashed node shows its last state (lab/state-from-run). */
  nodeRows(cellsOf: (at: AlthingNode) => readonly Cell[]): Table["rows"] {
    return this.run.nodes().map(({ node, instance }) => {
      const at = this.#processes.get(node);
      return { head: `n${node}`, isOff: instance === undefined, cells: at === undefined ? [] : cellsOf(at) };
    });
  }

  /** Returns the tablet logs. See `TabletLogs.table` for `heads`. */
  logs(heads?: readonly string[]): Table {
    const nodes = this.run.nodes().flatMap(({ instance }) => instance?.node ?? []);
    return this.#logs.table(nodes, heads);
  }

  #onCommand(event: ObservedEvent, plan: ClusterPlan): void {
    const isDone = event["done"] === true;
    const packet = event["packet"] as Packet | undefined;
    const view = isDone && packet !== undefined ? packetView(packet, plan) : undefined;
    if (packet === undefined || view === undefined) {
      const command = event["command"] as SimCommand;
      this.journal.command(command, isDone);
      if (isDone && command.type === "stop") plan.crashed?.(command.node);
      return;
    }
    const dropped = `You dropped a message from node ${packet.from} to node ${packet.to}: “${view.text}”`;
    if (view === LOG_ENTRY) this.journal.emit(`${dropped} The leader retransmits it.`, "plain", "commit");
    else
      this.journal.emit(
        `${dropped} The caller receives no response, so the outcome is unknown to it.`,
        "plain",
        "no-reply",
      );
  }

  #delivered(frames: readonly Uint8Array[]): void {
    for (const frame of frames) {
      const peer = isConnectionFrame(frame) ? undefined : tryDecode(() => decodePeerFrame(frame));
      if (peer?.frame.type !== "consensus" || peer.group < FIRST_TABLET) continue;
      const message = decodeRaftMessage(peer.frame.frame);
      if (message.type === "append") this.#logs.record(peer.group, message.entries);
    }
  }
}

function configOf(id: number, size: number): NodeConfig {
  const member = (number: number) => ({ id: number, name: `n${number}`, address: `n${number}:1`, clientUrls: [] });
  return {
    ...nodeDefaults,
    usesRelays: false,
    id,
    name: `n${id}`,
    peerListen: `n${id}:1`,
    clientUrls: [],
    initialMembers: Array.from({ length: size }, (_, i) => member(i + 1)),
    timings: { ...nodeDefaults.timings, ...TIMINGS },
    walSegmentBytes: 64 * 1024,
    limits: { ...defaultLimits, diskReserveBytes: 256 * 1024 },
  };
}

/** Retries a call until it succeeds. Used for setup, which runs while the cluster is starting. */
export async function callUntilSuccess<T>(
  client: ClusterClient,
  node: number,
  work: (at: AlthingNode) => Promise<T>,
): Promise<T> {
  for (;;) {
    const call = await client.call(node, ({ node: at }) => work(at));
    if (call.type === "response") return call.value;
    await client.sleep(50);
  }
}

/**
 * Tries each node until one responds. If a node fails during the call, the call may have taken effect, so it is retried
 * only if `isIdempotent`.
 */
export async function callAnyNode<T>(
  client: ClusterClient,
  { isIdempotent }: { readonly isIdempotent: boolean },
  work: (at: AlthingNode) => Promise<T>,
): Promise<CallResult<T>> {
  let last: CallResult<T> = { type: "rejected" };
  for (let node = 1; node <= client.nodes; node++) {
    last = await client.call(node, ({ node: at }) => work(at));
    if (last.type === "response" || (last.type !== "rejected" && !isIdempotent)) return last;
  }
  return last;
}

const LOG_ENTRY: PacketView = { tone: "quiet", label: "", text: "A log entry for a replica." };

/** A shorter call to the blob service carries no blob data. */
const BLOB_CALL_BYTES = 1_000;

/** Describes a message between nodes. Heartbeats are omitted, because every tablet sends its own. */
export function clusterPacket(
  frame: Uint8Array,
  tablets: {
    readonly request: (request: TabletRequest) => PacketView | undefined;
    readonly answer: (answer: TabletResponse) => PacketView | undefined;
    /** A call that carries blobs of files. */
    readonly blobs?: PacketView;
  },
): PacketView | undefined {
  if (isConnectionFrame(frame)) return undefined;
  return tryDecode(() => {
    const peer = decodePeerFrame(frame);
    if (peer === undefined) return undefined;
    const { group, frame: inner } = peer;
    if (inner.type === "consensus") {
      const message = decodeRaftMessage(inner.frame);
      const isCopy = message.type === "append" && message.entries.length > 0;
      return isCopy ? LOG_ENTRY : undefined;
    }
    if (group !== CALLS_GROUP) return undefined;
    if (inner.type === "call") {
      const input = new ByteReader(inner.request);
      const service = input.varint();
      if (service === CallService.blobs && inner.request.length > BLOB_CALL_BYTES) return tablets.blobs;
      if (service !== CallService.tablets) return undefined;
      return tablets.request(sentRequest.read(input).request);
    }
    const isAnswer = inner.type === "reply" && inner.ok && inner.body[0] === SERVED;
    return isAnswer ? tablets.answer(tabletResponse.decode(inner.body.subarray(1))) : undefined;
  });
}

/** Returns undefined for frames that do not decode: handshakes and responses of other services. */
function tryDecode<T>(decode: () => T): T | undefined {
  try {
    return decode();
  } catch (error) {
    if (error instanceof BytesError) return undefined;
    throw error;
  }
}
