/** Whole nodes with simulated ports, and their recovery. */
import { Prng } from "../../base/prng.ts";
import type { NodeConfig } from "../../config/node-config.ts";
import { AlthingNode } from "../../node/node.ts";
import { FakeDisk, FakeNetwork, fakePorts, fakeRandom } from "../../sim/testing/fake-ports.ts";
import { ManualClock } from "../../sim/testing/manual-clock.ts";
import { memoryEngineOpener } from "../../storage/engine/memory-engine.ts";
import { recoverNode } from "../recovered-node.ts";
import { openSurvivingNode } from "../survivor/surviving-node.ts";

export interface Site {
  readonly node: AlthingNode;
  readonly disk: FakeDisk;
  readonly config: NodeConfig;
}

/** The directory as a killed process would leave it. */
export function copyOf(disk: FakeDisk): FakeDisk {
  const copy = new FakeDisk();
  for (const [path, bytes] of disk.files) copy.files.set(path, bytes.slice());
  copy.spaceBytes = 1_000_000_000;
  return copy;
}

export class World {
  readonly clock = new ManualClock();
  readonly network = new FakeNetwork();
  readonly prng: Prng;
  #starts = 0;

  constructor(seed: number) {
    this.prng = new Prng(seed);
  }

  async start(config: NodeConfig, disk: FakeDisk = copyOf(new FakeDisk())): Promise<Site> {
    const { clock, network } = this;
    const ports = fakePorts({
      clock,
      network,
      disk,
      random: fakeRandom(1 + 100 * this.prng.below(1000) + this.#starts++),
    });
    return { node: await AlthingNode.open(ports, memoryEngineOpener(ports), config), disk, config };
  }

  /** Moves time on until the promise has settled. */
  async settled<T>(promise: Promise<T>): Promise<T> {
    let isDone = false;
    const end = (): void => {
      isDone = true;
    };
    promise.then(end, end);
    for (let steps = 0; !isDone && steps < 5_000; steps++) await this.clock.advance(10);
    if (!isDone) throw new Error("nothing came for 50 s of simulated time");
    return await promise;
  }

  async stop({ node }: Site): Promise<void> {
    await this.settled(node.close());
  }
}

/** Opens a copy, because the directory must still be usable afterwards. */
export async function recovered(disk: FakeDisk, cluster = "althing") {
  const from = fakePorts({ disk });
  const survivor = await openSurvivingNode(from, memoryEngineOpener(from));
  if (survivor === undefined) throw new Error("the directory of a node");
  const target = copyOf(new FakeDisk());
  const to = fakePorts({ disk: target, random: fakeRandom(77) });
  try {
    const made = await recoverNode(survivor, {
      directory: "",
      cluster,
      ports: to,
      open: async () => ({ ports: to, engines: memoryEngineOpener(to) }),
      keepRevisions: true, // to compare it
    });
    const { groups, lostKeys, hasMovedKeys, keyspace, members } = survivor;
    return { disk: target, made, groups, lostKeys, hasMovedKeys, unfinished: keyspace.unfinished, members };
  } finally {
    await survivor.close();
  }
}
