/** The order of a checkpoint and the trimming of the log, with a scripted core. */
import { expect, test, vi } from "vitest";
import { Deferred } from "../../base/deferred.ts";
import { settle } from "../../sim/testing/manual-clock.ts";
import { Peers } from "../peers/peers.ts";
import { Quiescence } from "../quiescence.ts";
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

test.each([
  { who: "a node with followers", count: 300, isTrimmed: false },
  { who: "a lone node", count: 300, isTrimmed: true, spy: () => vi.spyOn(Peers.prototype, "isAlone", "get") },
  { who: "a lone node", count: 3, isTrimmed: false, spy: () => vi.spyOn(Peers.prototype, "isAlone", "get") },
  {
    who: "an idle group",
    count: 300,
    isTrimmed: true,
    spy: () => vi.spyOn(Quiescence.prototype, "isUnanimous", "get"),
  },
])("checkpoint/retained-if-useful: $who after $count entries", async ({ count, isTrimmed, spy }) => {
  const rig = await new Rig().open({ limits: { logRetentionBytes: 500 } });
  await rig.commit(...Array.from({ length: count }, (_, i) => command(i + 1, 1)));
  using _ = spy?.().mockReturnValue(true);
  await rig.group.checkpoint();
  expect(rig.wal.trims.at(-1) === count - 1).toBe(isTrimmed);
  await rig.group.close();
});

test("a log that was retained at the last checkpoint leaves memory afterwards, without another write", async () => {
  let isRetained = true;
  const rig = await new Rig().open({ limits: { logRetentionBytes: 0 }, retainsLog: () => isRetained });
  const step = vi.spyOn(rig.core, "step");
  const trims = (): number[] => step.mock.calls.flatMap(([input]) => (input.type === "trim" ? input.start.index : []));
  await rig.commit(command(1, 10), command(2, 20), command(3, 30));
  await rig.group.checkpoint();
  await rig.clock.advance(1_000);
  expect(trims()).toEqual([]);
  isRetained = false;
  await rig.clock.advance(1_000);
  expect(trims()).toEqual([3]);
  await rig.group.close();
});
