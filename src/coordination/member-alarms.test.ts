import { expect, test } from "vitest";
import { utf8 } from "../base/bytes.ts";
import { simKernels } from "../sim/sim-kernels.ts";
import { AlarmRequest, DeleteRangeRequest, type RequestOpInput, TxnRequest } from "./messages.ts";
import { AlarmTable } from "./store/store-state.ts";
import { Fixture } from "./testing/fixture.ts";

const b = utf8;
const open = () => new Fixture(simKernels);
const put = (key: string): RequestOpInput => ({ request: { type: "requestPut", value: { key: b(key) } } });
const remove = (key: string): RequestOpInput => ({ request: { type: "requestDeleteRange", value: { key: b(key) } } });

test("an alarm of a negative type is rejected, because no checkpoint could store it", async () => {
  const { maintenance } = open().coordination;
  const raised = maintenance.alarm(AlarmRequest.make({ action: 1, alarm: -1 }));
  await expect(raised).rejects.toMatchObject({ code: "REQUEST_MALFORMED" });
  expect((await maintenance.alarm(AlarmRequest.make())).alarms).toEqual([]);
});

test("a full disk raises NOSPACE: puts fail, the status shows it, and it clears automatically", async () => {
  const f = open();
  await f.put("k", "v");
  // The alarm itself still fits into the log, because the WAL keeps a reserve.
  const status = f.group.status.bind(f.group);
  let full = true;
  f.group.status = () => ({ ...status(), diskFull: full });
  await f.clock.advance(1_100);
  await expect(f.put("k", "w")).rejects.toMatchObject({
    grpc: 8,
    message: "etcdserver: mvcc: database space exceeded",
  });
  expect(await f.values("k")).toEqual(["v"]);
  expect((await f.coordination.maintenance.status()).errors).toEqual(["memberID:1 alarm:NOSPACE "]);
  const get = AlarmRequest.make({ action: 0 });
  expect((await f.coordination.maintenance.alarm(get)).alarms).toEqual([{ memberId: 1n, alarm: 1 }]);
  full = false;
  await f.clock.advance(1_100);
  expect((await f.coordination.maintenance.alarm(get)).alarms).toEqual([]);
  await f.put("k", "w");
});

test("deletions still work on a full disk, also in transactions", async () => {
  const f = open();
  for (const key of ["a", "b", "c"]) await f.put(key, key);
  f.group.diskFull = true;
  const txn = (...success: RequestOpInput[]) => f.coordination.kv.txn(TxnRequest.make({ success }));
  await f.coordination.kv.deleteRange(DeleteRangeRequest.make({ key: b("a") }));
  await txn(remove("b"));
  await expect(txn(remove("c"), put("d"))).rejects.toMatchObject({ code: "NO_SPACE" });
  f.group.diskFull = false;
  expect(await f.values("b")).toEqual([]);
  expect(await f.values("c")).toEqual(["c"]);
});

test("the leader clears the alarm of a member that was removed", async () => {
  const f = open();
  await f.coordination.maintenance.alarm(AlarmRequest.make({ action: 1, alarm: 1, memberId: 77n }));
  expect(f.store.alarms.length).toBe(1);
  await f.clock.advance(1_100);
  expect(f.store.alarms).toEqual([]);
});

test("AlarmTable keeps its order, ignores a duplicate, and reports whether it has cleared an alarm", () => {
  const table = new AlarmTable();
  table.raise(2, 5n);
  table.raise(1, 9n);
  table.raise(1, 3n);
  table.raise(1, 3n);
  expect(table.all.map((one) => `${one.alarm}.${one.memberId}`)).toEqual(["1.3", "1.9", "2.5"]);
  expect(table.clear(1, 9n)).toBe(true);
  expect(table.clear(1, 9n)).toBe(false);
  expect(table.has(1) && table.has(2) && !table.has(3)).toBe(true);
});
