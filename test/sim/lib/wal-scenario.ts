/**
 * The write-ahead log alone on simulated disks, on three machines with one log each. Clients write entries that replace
 * others, slots and votes, trim groups, and pause, while processes crash and disks fail. `wal-oracle.ts` says what must
 * hold.
 */
import { hasCode } from "../../../src/base/errors.ts";
import { type GroupId, logIndex } from "../../../src/base/ids.ts";
import { Prng } from "../../../src/base/prng.ts";
import { type LogRecord, RecordKind } from "../../../src/consensus/contract/record.ts";
import type { Ports } from "../../../src/ports/ports.ts";
import { PAGE_BYTES } from "../../../src/sim/disk/disk-image.ts";
import type { Fault, FaultPlan } from "../../../src/sim/faults/faults.ts";
import type { SimClient } from "../../../src/sim/sim-client.ts";
import { runSimulation, type SimulationResult } from "../../../src/sim/simulate.ts";
import { nodeSimHost } from "../../../src/sim/testing/sim-host.ts";
import { Wal } from "../../../src/storage/wal/wal.ts";
import { entryGroups, slotGroups, WalOracle, walGroups } from "./wal-oracle.ts";

/**
 * - `crash`: power failures and killed processes;
 * - `errors`: syncs fail, and disks are full;
 * - `kill`: a kill at each kind of write;
 * - `rot`: bits flip;
 * - `rest`: bits flip in logs that are mostly idle, so that each log knows that all its records are durable;
 * - `votes`: half of all records are votes, and everything else is trimmed at any time, so segments with copies of
 *   votes come and go;
 * - `brim`: for a while the disk has space for only part of a batch. There are only entries: without votes a segment
 *   begins without copies, so the records of each attempt get exactly the same numbers again.
 */
export const walKinds = ["crash", "errors", "kill", "rot", "rest", "votes", "brim"] as const;
export type WalKind = (typeof walKinds)[number];

interface Load {
  /** Drawn by the simulator, or by this file. */
  readonly faults: Pick<FaultPlan, "kinds" | "meanGapMs"> | ((prng: Prng) => readonly Fault[]);
  /** The typical duration of a lasting fault; half of the draws are longer. Default 100. */
  readonly spanMs?: number;
  /** The seed chooses one of these. Default: all. */
  readonly segmentBytes?: readonly number[];
  /** How often a vote or promise is written, and how often a slot instead of an entry. Default 0.12 and 0.25. */
  readonly votes?: number;
  readonly slots?: number;
  /** The size limit of most bodies in bytes, and the share of larger ones. Default 900 and 0.05. */
  readonly bodyBytes?: number;
  readonly bulk?: number;
  /** How often a group is trimmed after an acknowledgement. Default 0.3. */
  readonly trims?: number;
  /** The average time after which all groups are trimmed to their ends, whatever is being written. Default: never. */
  readonly checkpointMs?: number;
  /** True: all clients of a log write for a moment, and then none does for a long time. */
  readonly rests?: boolean;
}

const loads: Readonly<Record<WalKind, Load>> = {
  crash: { faults: { kinds: ["crash", "pause", "slow-disk", "stalled-disk"], meanGapMs: 100 } },
  errors: { faults: { kinds: ["crash", "sync-error", "full-disk", "stalled-disk"], meanGapMs: 120 } },
  kill: { faults: { kinds: ["kill-at-write", "crash", "full-disk"], meanGapMs: 60 } },
  rot: { faults: { kinds: ["rot", "crash"], meanGapMs: 250 } },
  rest: {
    faults: { kinds: ["rot", "rot", "crash"], meanGapMs: 150 },
    bodyBytes: 100,
    bulk: 0,
    trims: 0.01,
    checkpointMs: 20,
    rests: true,
  },
  votes: {
    faults: { kinds: ["kill-at-write", "crash", "stalled-disk"], meanGapMs: 40 },
    spanMs: 20,
    votes: 0.5,
    checkpointMs: 2,
  },
  brim: {
    faults: drawBrim,
    segmentBytes: [16_384, 24_576],
    votes: 0,
    slots: 0, // if a crash interrupts the second write of a batch, an older record may come last
    bodyBytes: 2_500,
    bulk: 0.2,
    trims: 0.01,
    checkpointMs: 1_500,
  },
};

const SEGMENT_BYTES = [4_096, 8_192, 16_384];
const NODES = 3;
/** Two, so that a batch can grow while another one is being written or waits for space. */
const CLIENTS_A_NODE = 2;
const DURATION_MS = 8_000;
/** For idle logs: a watermark is written long before the work begins again. */
const WORK_MS = 20;
const REST_MS = 400;

class LogNode {
  readonly wal: Wal;
  readonly stopped: Promise<unknown>;
  readonly next: Map<GroupId, number>;
  #stop: (why: unknown) => void = () => undefined;

  private constructor(wal: Wal, oracle: WalOracle) {
    this.wal = wal;
    this.next = new Map(entryGroups.map((group) => [group, oracle.durableIndex(group) + 1]));
    this.stopped = new Promise((resolve) => {
      this.#stop = resolve;
    });
  }

  static async start(ports: Ports, oracle: WalOracle, segmentBytes: number): Promise<LogNode> {
    const { wal, recovery } = await Wal.open(ports, { directory: "wal", salt: 1, segmentBytes, diskReserveBytes: 0 });
    oracle.check(recovery);
    const node = new LogNode(wal, oracle);
    for (const group of walGroups) {
      // From here on a checkpoint contains what is lost, as in a group that has repaired its log.
      if (recovery.damage.length > 0) oracle.trim(group, oracle.durableIndex(group));
      wal.trim(group, logIndex(oracle.trimOf(group)));
      if (recovery.damage.length > 0) wal.repaired(group);
    }
    return node;
  }

  /** Returns true if the records are durable, false if the log was closed meanwhile. */
  async flush(): Promise<boolean> {
    try {
      await this.wal.flush();
      return true;
    } catch (error) {
      if (!hasCode(error, "DISK_FULL") && !hasCode(error, "CLOSED")) this.#stop(error);
      return false;
    }
  }

  close(): Promise<void> {
    return this.wal.close();
  }
}

/** Draws some records for one group, and notifies the oracle. */
function draw(
  node: LogNode,
  oracle: WalOracle,
  { random }: SimClient<LogNode>,
  { votes = 0.12, slots = 0.25, bodyBytes = 900, bulk = 0.05 }: Load,
): readonly [GroupId, readonly LogRecord[]] {
  const bytes = (): number => (random.chance(bulk) ? random.below(6_000) : random.below(bodyBytes));
  if (random.chance(votes)) {
    const isVote = random.chance(0.5);
    const group = random.pick(isVote ? entryGroups : slotGroups);
    return [group, [oracle.append(group, isVote ? RecordKind.vote : RecordKind.promise, 0, 12)]];
  }
  if (random.chance(slots)) {
    const group = random.pick(slotGroups);
    const base = oracle.trimOf(group) + 1;
    const kinds = [RecordKind.acceptedCommand, RecordKind.acceptedNoop] as const;
    const count = random.between(1, 3);
    const records = Array.from({ length: count }, () =>
      oracle.append(group, random.pick(kinds), base + random.below(12), bytes()),
    );
    return [group, records];
  }
  const group = random.pick(entryGroups);
  let next = node.next.get(group) ?? 1;
  // Sometimes a leader replaces the end of the log.
  const least = oracle.trimOf(group) + 1;
  if (random.chance(0.06)) next = Math.max(least, next - random.between(1, 4));
  const records = Array.from({ length: random.between(1, 3) }, () =>
    oracle.append(group, RecordKind.command, next++, bytes()),
  );
  node.next.set(group, next);
  return [group, records];
}

/** All logs are idle at the same time, so that all clients of a log are. */
const isResting = ({ rests }: Load, nowMs: number): boolean => rests === true && nowMs % (WORK_MS + REST_MS) > WORK_MS;

async function work(client: SimClient<LogNode>, at: number, oracle: WalOracle, load: Load): Promise<void> {
  const { random } = client;
  while (!client.stopping) {
    if (isResting(load, client.nowMs)) {
      await client.sleep(50);
      await client.call(at, async () => oracle.alive(client.nowMs));
      continue;
    }
    await client.call(at, async (node) => {
      oracle.alive(client.nowMs);
      for (let i = random.below(4); i >= 0; i--) node.wal.append(...draw(node, oracle, client, load));
      const upTo = oracle.position;
      const life = oracle.recoveries;
      const flushed = node.flush();
      // Records that arrive after a batch without space must not overtake it.
      if (random.chance(0.5)) node.wal.append(...draw(node, oracle, client, load));
      if (!(await flushed) || oracle.recoveries !== life) return;
      oracle.acknowledge(upTo, client.nowMs);
      oracle.alive(client.nowMs);
      if (!random.chance(load.trims ?? 0.3)) return;
      const group = random.pick(walGroups);
      oracle.trim(group, oracle.durableIndex(group) - random.below(5));
      node.wal.trim(group, logIndex(oracle.trimOf(group)));
    });
    if (random.chance(0.05)) {
      await client.sleep(random.between(350, 600)); // long enough for a watermark
      await client.call(at, async () => oracle.alive(client.nowMs));
    } else if (random.chance(0.3)) {
      await client.sleep(random.below(60));
    }
  }
}

/** Trims like a checkpoint, without regard to what is being written. */
async function checkpoint(client: SimClient<LogNode>, at: number, oracle: WalOracle, load: Load): Promise<void> {
  while (!client.stopping) {
    await client.sleep(client.random.unit() * 2 * (load.checkpointMs ?? 0));
    if (isResting(load, client.nowMs)) continue;
    await client.call(at, async (node) => {
      for (const group of walGroups) {
        oracle.trim(group, oracle.durableIndex(group));
        node.wal.trim(group, logIndex(oracle.trimOf(group)));
      }
    });
  }
}

/** Sometimes a disk has space for only a few pages, and the machine fails during this time or soon after. */
function drawBrim(prng: Prng): readonly Fault[] {
  const faults: Fault[] = [];
  for (let node = 1; node <= NODES; node++) {
    for (let atMs = prng.between(50, 500); atMs < DURATION_MS; atMs += prng.between(200, 700)) {
      const forMs = prng.between(20, 400);
      faults.push({ type: "full-disk", atMs, node, freeBytes: PAGE_BYTES * prng.between(1, 4), forMs });
      const mode = prng.chance(0.5) ? "power" : "process";
      faults.push({ type: "crash", atMs: atMs + prng.below(forMs + 600), node, mode, downMs: prng.between(5, 50) });
    }
  }
  return faults;
}

export interface WalRun {
  readonly result: SimulationResult;
  readonly oracles: readonly WalOracle[];
}

/**
 * Makes one run from a seed. Rejects if a log violated a guarantee.
 * `wrap` changes the ports of the logs, to test this test.
 */
export async function runWal(
  kind: WalKind,
  seed: number,
  wrap: (ports: Ports) => Ports = (ports) => ports,
): Promise<WalRun> {
  const load = loads[kind];
  const { faults, checkpointMs, spanMs = 100, segmentBytes: sizes = SEGMENT_BYTES } = load;
  const workers = CLIENTS_A_NODE * NODES;
  const mayDamage = typeof faults === "object" && faults.kinds.includes("rot");
  const oracles = Array.from({ length: NODES }, () => new WalOracle({ mayDamage }));
  const of = (node: number): WalOracle => oracles[node - 1] ?? new WalOracle({ mayDamage: false });
  const segmentBytes = sizes[seed % sizes.length] ?? 4_096;
  const result = await runSimulation<LogNode>({
    seed,
    nodes: NODES,
    host: nodeSimHost,
    factory: { start: (ports, node) => LogNode.start(wrap(ports), of(node), segmentBytes) },
    durationMs: DURATION_MS,
    clients: workers + (checkpointMs === undefined ? 0 : NODES),
    client: (client) => {
      const node = 1 + (client.number % NODES);
      return client.number <= workers ? work(client, node, of(node), load) : checkpoint(client, node, of(node), load);
    },
    faults:
      typeof faults === "function"
        ? faults(new Prng(seed))
        : { ...faults, electionMs: spanMs, rotPrefix: "wal/", swarm: false },
    disk: { rotsNewest: true }, // the oracle accepts what the log cannot decide in this case
    startMayFail: (error) => error.code === "DISK_FAILED" || error.code === "DISK_FULL",
    isRepaired: (_, node) => !node.wal.isDamaged,
  });
  return { result, oracles };
}
