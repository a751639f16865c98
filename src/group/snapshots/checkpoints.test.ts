/** The order of a checkpoint and the trimming of the log, with a scripted core. */
import { expect, test } from "vitest";
import { Deferred } from "../../base/deferred.ts";
import { settle } from "../../sim/testing/manual-clock.ts";
import { command, Rig } from "../testing/group-rig.ts";
import { RETAINED_ENTRIES_MAX } from "./checkpoints.ts";

test("checkpoint/only-applied: the log is trimmed only after the checkpoint is durable", async () => {
  const rig = await new Rig().open({ limits: { logRetentionBytes: 0 } });
  const { disk } = rig;
  const rename = disk.rename.bind(disk);
  const durable = new Deferred<void>();
  disk.rename = async (from, to) => {
    await durable.promise;
    await rename(from, to);
  };
  await rig.commit(command(1, 10), command(2, 20), command(3, 30));
  const written = rig.group.checkpoint();
  await settle();
  expect(Math.max(0, ...rig.wal.trims)).toBe(0);
  durable.resolve();
  await written;
  expect(rig.wal.trims.at(-1)).toBe(2);
  await rig.group.close();
});

test("a log of small entries is trimmed long before it reaches logRetentionBytes", async () => {
  const rig = await new Rig().open();
  await rig.commit(...Array.from({ length: RETAINED_ENTRIES_MAX + 100 }, (_, i) => command(i + 1, 1)));
  await rig.group.checkpoint();
  expect(rig.wal.trims.at(-1)).toBe(99);
  await rig.group.close();
});
