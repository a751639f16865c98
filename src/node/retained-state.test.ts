/** The move to `retained/`, with a crash at each step. With whole nodes: `backup/recovered-node.test.ts`. */
import { expect, test } from "vitest";
import { fromUtf8, utf8 } from "../base/bytes.ts";
import { Prng } from "../base/prng.ts";
import type { Disk } from "../ports/disk.ts";
import { defaultDisk, SimDisk } from "../sim/disk/sim-disk.ts";
import { SimProcess } from "../sim/sim-process.ts";
import { fakePorts } from "../sim/testing/fake-ports.ts";
import { nodeSimHost } from "../sim/testing/sim-host.ts";
import { EventKind, World } from "../sim/world.ts";
import type { EngineOpener } from "../storage/engine/engine.ts";
import { memoryEngineOpener } from "../storage/engine/memory-engine.ts";
import { segmentName } from "../storage/wal/segment-files.ts";
import { completeMove, currentPaths, findStates, retainState, type StatePaths } from "./retained-state.ts";
import { readSmallFile, replaceFile } from "./small-files.ts";

const filesOf = ({ wal, groups, meta, tablets }: StatePaths): readonly string[] => [
  `${wal}/${segmentName(1)}`,
  `${wal}/${segmentName(2)}`,
  groups,
  `${meta}/engine.log`,
  `${tablets}/engine.log`,
];

function machine(seed: number) {
  const world = new World(seed, nodeSimHost);
  const disk = new SimDisk(world, new Prng(seed), { ...defaultDisk, scatteredNames: true });
  /** Runs `work` in a new process, which is killed after `changes` changes. Returns false if it was. */
  const run = async (work: (port: Disk, engines: EngineOpener) => Promise<void>, changes = 1_000): Promise<boolean> => {
    const port = disk.port(new SimProcess(1, 0));
    let [isKilled, isDone] = [false, false];
    disk.killAt({ changesLeft: changes, when: "after", kill: () => (isKilled = true) });
    let result = Promise.resolve();
    world.schedule(undefined, 0, EventKind.call, 0, () => {
      result = work(port, memoryEngineOpener(fakePorts({ disk: port })));
      void result.catch(() => undefined).then(() => (isDone = true));
    });
    await world.run({ untilMs: world.nowMs + 60_000, until: () => isKilled || isDone });
    disk.calm();
    disk.processDied();
    if (!isKilled) await result;
    return !isKilled;
  };
  return { disk, run };
}

async function fill(disk: Disk): Promise<void> {
  for (const directory of [currentPaths.wal, currentPaths.meta, currentPaths.tablets])
    await disk.makeDirectory(directory);
  for (const directory of ["", "meta", "tablets"]) await disk.syncDirectory(directory);
  for (const path of filesOf(currentPaths)) await replaceFile(disk, path, utf8(path));
}

/** What a node does that finds its log lost. */
async function start(disk: Disk, engines: EngineOpener): Promise<void> {
  await completeMove(disk, engines);
  await retainState(disk, engines);
  await replaceFile(disk, `${currentPaths.wal}/${segmentName(1)}`, utf8("the new log"));
}

async function expectRetained(disk: Disk): Promise<void> {
  const [, retained] = await findStates(disk);
  if (retained === undefined) throw new Error("nothing is retained");
  const contents = await Promise.all(filesOf(retained).map((path) => readSmallFile(disk, path, 100)));
  expect(contents.map((bytes) => bytes && fromUtf8(bytes))).toEqual(filesOf(currentPaths));
}

test("retained-state/move-resumes after a kill at any step, and a power failure during the next start", async () => {
  let seed = 0;
  for (let first = 1, isOver = false; !isOver; first++) {
    for (let second = 0; second < 12; second++) {
      for (let repeats = 0; repeats < 3; repeats++) {
        const { disk, run } = machine(++seed);
        await run(fill);
        isOver = await run(start, first);
        if (second > 0) await run(start, second);
        disk.powerLost();
        await run(start);
        await run(expectRetained);
      }
    }
  }
  expect(seed).toBeGreaterThan(500);
}, 60_000);
