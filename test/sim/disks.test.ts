/**
 * Whole nodes with several disks each, while disks of one node fail. `lib/files-scenario.ts` checks that nothing
 * acknowledged is lost, and that in the end each node has all its replicas and nothing else.
 */
import { expect, test } from "vitest";
import { Prng } from "../../src/base/prng.ts";
import { diskFaults, FaultyDirectory } from "../../src/node/files/disks/testing/faulty-directory.ts";
import { drawFaults, type Fault } from "../../src/sim/faults/faults.ts";
import type { SimClient } from "../../src/sim/sim-client.ts";
import { runSimulation } from "../../src/sim/simulate.ts";
import { type FilesNode, type FilesRunOptions, filesScenario, startNode } from "./lib/files-scenario.ts";
import { testSeeds } from "./lib/seeds.ts";

const isLong = process.env["ALTHING_LONG"] === "1";
const DURATION_MS = 3_000;

interface Run {
  /** The further disks of node 1. The other nodes have one each. */
  readonly disks: readonly FaultyDirectory[];
  readonly faults?: readonly Fault[];
  readonly disturb: (client: SimClient<FilesNode>) => Promise<void>;
}

/** Returns how often node 1 has started, and the number of blobs on each disk when it failed. */
async function run(seed: number, { disks, faults = [], disturb }: Run) {
  const consensus = seed % 2 === 1 ? "raft" : "paxos";
  const options: FilesRunOptions = { consensus, durationMs: DURATION_MS, clients: 3, bytesMax: 120_000, faults };
  const scenario = filesScenario(seed, options);
  const byNode = [disks, [new FaultyDirectory("disk")], [new FaultyDirectory("disk")]];
  const result = { starts: 0, lost: [] as number[] };
  await runSimulation({
    ...scenario,
    factory: {
      start: (ports, node) => {
        if (node === 1) result.starts++;
        const further = (byNode[node - 1] ?? []).map((disk, at) => disk.at(`/disk-${at}`, ports.disk));
        return startNode(ports, node, 3, options, {
          ...{ blobBytes: 100 * 1024, upkeep: { checkMs: 1_500, restShare: 1 }, store: { segmentBytes: 16 * 1024 } },
          ...{ directories: { data: { path: "/data", fileSystem: "data" }, further }, diskTickMs: 200 },
        });
      },
    },
    client: async (client) => {
      await Promise.all([scenario.client?.(client), client.number === 1 ? disturb(client) : undefined]);
    },
    observe: (_, event) => {
      if (event.type === "blob-disk-failed") result.lost.push(Number(event["blobs"]));
    },
    tolerates: () => false,
    check: ({ nodes }) => {
      for (const { files } of nodes) expect(files.local.disks.length).toBeGreaterThan(1);
    },
  });
  return result;
}

testSeeds("disks fail, return and are replaced at random", { usual: 2, long: 200 }, async (seed) => {
  const prng = new Prng(seed);
  const disks = [0, 1, 2, 3].map((at) => new FaultyDirectory(`disk-${at}`));
  const plan = { meanGapMs: 1_200, electionMs: 1_000, directories: [], rotPrefix: "", swarm: false };
  const kinds = ["crash", "partition", "slow-disk"] as const;
  const faults = seed % 2 === 1 ? [] : drawFaults(prng, { ...plan, nodes: 3, durationMs: DURATION_MS, kinds });
  const disturb = async (client: SimClient<FilesNode>): Promise<void> => {
    const one = async (disk: FaultyDirectory, at: number): Promise<void> => {
      await client.sleep(prng.between(500, 2_000));
      disk.fault = diskFaults[at];
      await client.sleep(prng.between(300, 900));
      const fate = prng.pick(["stays", "returns", "is replaced"]);
      if (fate === "returns") disk.fault = undefined;
      if (fate === "is replaced") disk.replace();
    };
    await Promise.all(disks.map(one));
  };
  const { starts, lost } = await run(seed, { disks, faults, disturb });
  if (faults.length === 0) expect([starts, lost.length > 1]).toEqual([1, true]);
});

/** A put that starts a segment and seals the previous one makes ten changes. */
const WRITES = 10;

test.each<"before" | "after">(isLong ? ["before", "after"] : ["after"])(
  "a disk fails %s each write of a put",
  async (when) => {
    const disks = Array.from({ length: WRITES }, (_, at) => new FaultyDirectory(`disk-${at}`));
    const bytes = new Uint8Array(20_000);
    const disturb = async (client: SimClient<FilesNode>): Promise<void> => {
      await client.sleep(1_000);
      for (const [at, disk] of disks.entries()) disk.failAt = { changesLeft: at + 1, when };
      // The clients alone might not reach every disk often enough.
      for (let key = 0; disks.some(({ fault }) => fault === undefined) && key < 300; key++) {
        await client.call(1, async ({ objects }) => {
          const writer = objects.contents.write();
          await writer.write(bytes);
          const about = { etag: "", headers: {}, metadata: {}, tags: {} };
          await objects.put({ bucket: "bucket", key: `filler ${key}`, content: await writer.finish(), ...about });
        });
      }
    };
    const { starts, lost } = await run(when === "before" ? 1 : 2, { disks, disturb });
    expect([starts, lost.length, lost.some((blobs) => blobs > 0)]).toEqual([1, WRITES, true]);
  },
);
