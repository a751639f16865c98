/**
 * A follower that was away gets large snapshots over a link with a limited bandwidth, while clients write. Measures how
 * long the transfer takes, and what it does to writes: those of the same groups, and those that another group makes on
 * the follower itself, whose entries cross the same link.
 */
import { crc32 } from "node:zlib";
import { groupId } from "../../../src/base/ids.ts";
import type { ConsensusEngine } from "../../../src/config/node-config.ts";
import type { GroupHandle } from "../../../src/group/handle.ts";
import type { MachineSnapshot } from "../../../src/group/state-machine.ts";
import { NodeRuntime } from "../../../src/node/node-runtime.ts";
import type { Ports } from "../../../src/ports/ports.ts";
import { simKernels } from "../../../src/sim/sim-kernels.ts";
import { runSimulation } from "../../../src/sim/simulate.ts";
import { type Appended, AppendMachine, appendCommand } from "../../../src/sim/testing/append-machine.ts";
import { configOf } from "../../../src/sim/testing/group-scenario.ts";
import { nodeSimHost } from "../../../src/sim/testing/sim-host.ts";

/** As large as `MachineSnapshot` allows. */
const CHUNK_BYTES = 256 * 1024;
const ballast = new Uint8Array(CHUNK_BYTES).fill(7);
const NODES = 3;
const STARTING_MS = 500;
const AWAY_MS = { from: 500, for: 3_000 };

/** Lists, and data that only make the snapshots large. */
class LargeMachine extends AppendMachine {
  readonly #chunkCount: number;

  constructor(chunkCount: number) {
    super();
    this.#chunkCount = chunkCount;
  }

  override snapshot(): MachineSnapshot {
    const lists = super.snapshot();
    const count = this.#chunkCount;
    return {
      async *chunks() {
        for (let i = 0; i < count; i++) yield ballast;
        yield* lists.chunks();
      },
      close: () => lists.close(),
    };
  }

  override restore(chunks: AsyncIterable<Uint8Array>): Promise<void> {
    const count = this.#chunkCount;
    async function* withoutBallast(): AsyncGenerator<Uint8Array> {
      let at = 0;
      for await (const chunk of chunks) {
        if (at++ >= count) yield chunk;
        else if (chunk.length !== CHUNK_BYTES || chunk[at] !== 7) throw new Error(`chunk ${at} is damaged`);
      }
    }
    return super.restore(withoutBallast());
  }
}

export interface LargeSnapshotOptions {
  readonly consensus: ConsensusEngine;
  readonly snapshotBytes: number;
  /** Bandwidth of each link. */
  readonly bytesPerMs: number;
  readonly durationMs: number;
  /** Groups that have such a snapshot. Default 1. */
  readonly largeGroups?: number;
  /** False: nodes send to each other as to nodes of a version without streams. */
  readonly hasStreams?: boolean;
}

export interface LargeSnapshotRun {
  /** From the first offer until the last large snapshot is installed; undefined: not all were. */
  readonly installMs: number | undefined;
  /** Transfers that failed, apart from those that the follower rejected because it did not know its leader yet. */
  readonly failures: number;
  /** The latencies of the first group's writes during the transfer, sorted. */
  readonly putMs: readonly number[];
  /** Those of the small group's writes on the follower. */
  readonly followerPutMs: readonly number[];
  /** Leaders that were elected during the transfer. */
  readonly elections: number;
}

async function startNode(ports: Ports, node: number, options: LargeSnapshotOptions) {
  const { consensus, snapshotBytes, largeGroups = 1, hasStreams = true } = options;
  const limits = { logRetentionBytes: 1_000, dirtyBytesMax: 64 * 1024 };
  const runtime = await NodeRuntime.open(ports, {
    ...configOf(node, NODES, { consensus, limits }),
    priority: node === 1 ? 9 : 0, // the leaders are usually on one node, so that one link carries all snapshots
  });
  if (!hasStreams) runtime.peers.openStream = () => undefined;
  const groups: GroupHandle<Appended, number, readonly number[]>[] = [];
  const closing: (() => Promise<void>)[] = [];
  for (let number = 1; number <= largeGroups + 1; number++) {
    const isSmall = number > largeGroups;
    const machine = isSmall ? new AppendMachine() : new LargeMachine(Math.ceil(snapshotBytes / CHUNK_BYTES));
    const group = await runtime.openGroup(groupId(number), { directory: `group-${number}`, machine });
    groups.push(group);
    closing.push(() => group.close());
  }
  return {
    groups,
    stopped: runtime.failed,
    async close() {
      for (const close of closing) await close();
      await runtime.close();
    },
  };
}

export async function runLargeSnapshot(options: LargeSnapshotOptions): Promise<LargeSnapshotRun> {
  const link = {
    delayMinMs: 0.5,
    delayMeanMs: 0.2,
    bytesPerMs: options.bytesPerMs,
    lossChance: 0,
    retransmitMs: 200,
  };
  const { largeGroups = 1 } = options;
  const puts: { readonly client: number; readonly atMs: number; readonly tookMs: number }[] = [];
  const events: { readonly type: string; readonly atMs: number }[] = [];
  await runSimulation({
    nodes: NODES,
    factory: { start: (ports, node) => startNode(ports, node, options) },
    isReady: (running) =>
      Array.from({ length: largeGroups + 1 }, (_, i) => running.some(({ groups }) => groups[i]?.isReadyLeader)).every(
        (hasLeader) => hasLeader,
      ),
    seed: 1,
    host: nodeSimHost,
    kernels: { ...simKernels, crc32: (bytes: Uint8Array, start?: number): number => crc32(bytes, start) },
    faults: [{ type: "crash", atMs: AWAY_MS.from, node: 3, mode: "process", downMs: AWAY_MS.for }],
    network: { datagram: undefined, resetChance: 0, corruptChance: 0, link },
    disk: {},
    durationMs: options.durationMs,
    clients: largeGroups + 1,
    client: async (c) => {
      const isSmall = c.number > largeGroups;
      for (let value = 1; !c.stopping; value++) {
        const [client, atMs] = [c.number, c.nowMs];
        const command = appendCommand(0, value, isSmall ? 4_000 : 400);
        const call = await c.call(isSmall ? 3 : 1, async ({ groups }) => groups[client - 1]?.propose(command));
        const isCommitted = call.type === "response" && call.value?.type === "committed";
        if (isCommitted) puts.push({ client, atMs, tookMs: c.nowMs - atMs });
        await c.sleep(10);
      }
    },
    observe: (_, event, atMs) => {
      const isLarge = event["group"] === undefined || Number(event["group"]) <= largeGroups;
      if (!isLarge) return;
      const detail = event["role"] ?? event["ok"];
      events.push({ type: detail === undefined ? event.type : `${event.type} ${JSON.stringify(detail)}`, atMs });
    },
  });
  const timesOf = (type: string): readonly number[] =>
    events.filter((event) => event.type === type).map(({ atMs }) => atMs);
  const [fromMs = Number.POSITIVE_INFINITY] = timesOf("snapshot-sending");
  const installedMs = timesOf("snapshot-installed")[largeGroups - 1];
  const toMs = installedMs ?? Number.POSITIVE_INFINITY;
  const latencies = (of: number, sinceMs: number, untilMs: number): readonly number[] =>
    puts
      .filter(({ client, atMs, tookMs }) => client === of && atMs >= sinceMs && atMs + tookMs < untilMs)
      .map(({ tookMs }) => tookMs)
      .sort((a, b) => a - b);
  return {
    installMs: installedMs === undefined ? undefined : installedMs - fromMs,
    failures: timesOf("snapshot-sent false").filter((atMs) => atMs > fromMs + STARTING_MS && atMs <= toMs).length,
    putMs: latencies(1, fromMs, toMs),
    followerPutMs: latencies(largeGroups + 1, fromMs + STARTING_MS, toMs),
    elections: timesOf('role "leader"').filter((atMs) => atMs >= fromMs && atMs <= toMs).length,
  };
}
