import { expect, test } from "vitest";
import { simKernels } from "../sim/sim-kernels.ts";
import { AlarmRequest, AlarmType, CompactionRequest, DeleteRangeRequest } from "./messages.ts";
import { Fixture } from "./testing/fixture.ts";

const NO_SPACE = { message: "etcdserver: mvcc: database space exceeded" };

test.each<[string, (f: Fixture, i: number) => Promise<unknown>, number]>([
  ["long keys", (f, i) => f.put(String(i).padEnd(2_000, "k")), 5],
  ["revisions of one key", (f) => f.put("k"), 409],
  ["leases", (f) => f.coordination.leases.grant({ id: 0n, ttl: 3_600 }), 20],
])("index-quota/alarm: %s raise NOSPACE, until they are deleted and compacted", async (_, write, count) => {
  const f = new Fixture(simKernels, { limits: { etcdIndexBytesMax: 10_000 } });
  const { kv, leases, maintenance, quota } = f.coordination;
  const alarms = async (): Promise<unknown> => {
    await f.clock.advance(1_000);
    return (await maintenance.alarm(AlarmRequest.make())).alarms;
  };
  for (let i = 0; i < count; i++) await write(f, i);
  const rejected = expect(write(f, count)).rejects.toMatchObject(NO_SPACE);
  expect(await alarms()).toEqual([{ memberId: 1n, alarm: AlarmType.NOSPACE }]);
  await rejected;

  await kv.deleteRange(DeleteRangeRequest.make({ key: Uint8Array.of(0), rangeEnd: Uint8Array.of(0) }));
  for (const { id } of f.store.leases.all()) await leases.revoke({ id });
  await kv.compact(CompactionRequest.make({ revision: f.store.revision, physical: true }));
  expect([await alarms(), quota.used < 1_000]).toEqual([[], true]);
  await write(f, 0);
  await f.put("last");
  await kv.compact(CompactionRequest.make({ revision: f.store.revision, physical: true }));
  expect(f.store.mvcc.footprint).toMatchObject({ keys: f.store.keyCount, records: f.store.mvcc.recordCount });
});
