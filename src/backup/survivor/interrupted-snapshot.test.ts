/** The directory of a node that was killed while it installed a snapshot of the meta group. */
import { expect, test } from "vitest";
import { concatBytes, utf8 } from "../../base/bytes.ts";
import { PutRequest } from "../../coordination/messages.ts";
import { RecordReader, RecordWriter } from "../../group/snapshots/checkpoint-file.ts";
import { type FakeDisk, fakePorts } from "../../sim/testing/fake-ports.ts";
import { configOf } from "../../sim/testing/group-scenario.ts";
import { copyOf, recovered, World } from "../testing/recovery-world.ts";

const INCOMING = "meta/snapshot.in";
const KEYS = 40;
const config = configOf(3, 3);

/** Has a complete snapshot and a log, but no checkpoint. The other nodes are stopped. */
async function interrupted(world: World): Promise<FakeDisk> {
  const start = (id: number) => world.start(configOf(id, 3));
  const [one, two, three] = await Promise.all([start(1), start(2), start(3)]);
  await world.clock.advance(2_000);
  await world.stop(three);
  for (let i = 0; i < KEYS; i++) {
    const request = PutRequest.make({ key: utf8(`key ${i}`), value: new Uint8Array(1_000) });
    await world.settled(one.node.coordination.kv.put(request));
  }
  await world.settled(one.node.group.checkpoint());
  await world.settled(two.node.group.checkpoint());
  const { disk } = three;
  const remove = disk.remove.bind(disk);
  const installed = new Promise<FakeDisk>((resolve) => {
    disk.remove = async (path) => {
      if (path === INCOMING) resolve(copyOf(disk));
      await remove(path);
    };
  });
  const back = await world.start(config, disk);
  const directory = await world.settled(installed);
  await world.settled(Promise.all([one, two, back].map(({ node }) => node.close())));
  for (const [path, bytes] of directory.files) {
    if (path.startsWith("meta/engine/")) directory.files.delete(path);
    // A fake file is not extended to the length of a segment, so the log would count as truncated.
    if (path.startsWith("wal/"))
      directory.files.set(path, concatBytes([bytes, new Uint8Array(config.walSegmentBytes - bytes.length)]));
  }
  return directory;
}

test("recover/snapshot-first: it is recovered only after a start has installed the snapshot", async () => {
  const world = new World(1);
  const directory = await interrupted(world);
  const before = copyOf(directory);
  await expect(recovered(directory)).rejects.toThrow("start the node once");
  expect(directory.files).toEqual(before.files);
  await world.stop(await world.start(config, directory));
  const alone = await world.start(config, (await recovered(directory)).disk);
  expect(alone.node.store.keyCount).toBe(KEYS);
  await world.stop(alone);
});

test("transfer/install-repeatable: the node starts without a state if its store rejects the snapshot", async () => {
  const world = new World(1);
  const directory = await interrupted(world);
  const { kernels } = fakePorts({ disk: directory });
  const file = await directory.open(INCOMING, { create: false });
  if (file === undefined) throw new Error("the snapshot exists");
  const reader = new RecordReader(file, kernels);
  await reader.header();
  const meta = (await reader.next()) ?? new Uint8Array(0);
  await file.truncate(0);
  const writer = new RecordWriter(file, kernels);
  await writer.header();
  for (const record of [meta, utf8("damaged on the sender")]) await writer.record(record);
  await writer.end();
  await file.close();

  const site = await world.start(config, directory);
  expect([site.node.store.keyCount, directory.files.has(INCOMING)]).toEqual([0, false]);
  await world.stop(site);
});
