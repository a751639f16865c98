import { expect, test } from "vitest";
import { Fixture } from "../coordination/testing/fixture.ts";
import { workerTimings } from "../saga/engine/engine-options.ts";
import { journalRows, key } from "../saga/journals/journal-rows.ts";
import { RESTORE_MARK } from "../saga/journals/restore-mark.ts";
import { saga } from "../saga/saga.ts";
import { SagaRig } from "../saga/testing/saga-rig.ts";
import { simKernels } from "../sim/sim-kernels.ts";
import { FakeObserver } from "../sim/testing/fake-ports.ts";
import { holdChanges, releaseRestoreHold } from "./restore-hold.ts";

test("restore-hold/until-released: deadlines and the retention wait until the setting is reset", async () => {
  const rig = new SagaRig("database");
  const database = rig.cluster?.db ?? expect.unreachable();
  const { directory, settings } = new Fixture(simKernels).coordination;
  const order = saga("order", { deadlineMs: 20_000 }, (ctx) => ctx.signal("paid"));
  const mail = saga("mail", () => Promise.resolve());
  const options = { retentionMs: 10_000, timings: { ...workerTimings, purgeMs: 1_000 } };
  const runs = async (): Promise<readonly string[]> =>
    (await rig.until(rig.openJournal().list({ limit: 9 }))).map(({ id, status }) => `${id} ${status}`);

  const before = await rig.engine([order, mail], options);
  await rig.until(before.start(order, undefined, { id: "old" }));
  await rig.until((await rig.until(before.start(mail, undefined, { id: "ended" }))).result());
  await rig.until(before.close());
  await rig.clock.advance(30_000);
  const restored = await runs();
  await rig.until(journalRows(database, "default").put(key(RESTORE_MARK), String(rig.clock.wallMs())));
  await directory.update({ expect: [], changes: holdChanges(["default"], true) });
  const observer = new FakeObserver();
  const task = releaseRestoreHold({ ports: { clock: rig.clock, observer }, directory, settings, database });

  const engine = await rig.engine([order, mail], { ...options, retentionMs: 1e9 });
  const late = await rig.until(engine.start(order, undefined, { id: "new" }));
  await rig.clock.advance(70_000);
  await expect(rig.until(late.result())).rejects.toThrow("deadline");
  expect((await runs()).filter((run) => !run.startsWith("new"))).toEqual(restored);
  expect(observer.of("restore-held")).toHaveLength(1);

  await settings.reset("restore.hold");
  await rig.clock.advance(70_000);
  expect(await runs()).toEqual(["new aborted", "old aborted"]);
  expect(directory.list("restore-hold/")).toEqual([]);
  await rig.until(Promise.all([engine.close(), task.close()]));
});
