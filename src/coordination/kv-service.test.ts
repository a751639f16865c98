// Responses that may be large. What the methods do is tested in `coordination.test.ts`.
import { expect, test } from "vitest";
import { concatBytes, utf8 } from "../base/bytes.ts";
import { simKernels } from "../sim/sim-kernels.ts";
import { ManualClock } from "../sim/testing/manual-clock.ts";
import type { Responder } from "./kv-service.ts";
import {
  CompactionRequest,
  DeleteRangeRequest,
  DeleteRangeResponse,
  HashKVRequest,
  RangeRequest,
  type RequestOpInput,
  TxnRequest,
  TxnResponse,
} from "./messages.ts";
import { storeResultCodec } from "./store/store-result.ts";
import { Fixture } from "./testing/fixture.ts";

const keys = { key: utf8("k"), rangeEnd: utf8("l") };
const list: RequestOpInput = { request: { type: "requestRange", value: keys } };
const put: RequestOpInput = { request: { type: "requestPut", value: { key: utf8("a"), prevKv: true } } };

async function filled(): Promise<Fixture> {
  const clock = new ManualClock();
  clock.sliceUnits = 20_000;
  const f = new Fixture(simKernels, { clock });
  for (let i = 0; i < 100; i++) await f.put(`k${i}`, "v".repeat(2_000));
  return f;
}

/** A client with space for one large response, which it never takes. */
function lazy(): Responder & { readonly answers: Uint8Array[] } {
  const answers: Uint8Array[] = [];
  return {
    answers,
    headroom: 5,
    admit: (answer) => answer === "small" || answers.length === 0,
    reply: (first, more) => answers.push(concatBytes([first.subarray(5), ...more])),
  };
}

test("txnBytes() and deleteRangeBytes() give in pieces what the messages encode in one step", async () => {
  const [one, other] = [await filled(), await filled()];
  const deletion = DeleteRangeRequest.make({ key: utf8("k5"), rangeEnd: utf8("l"), prevKv: true });
  const deleting: RequestOpInput = { request: { type: "requestDeleteRange", value: { ...keys, prevKv: true } } };
  const nested: RequestOpInput = { request: { type: "requestTxn", value: { success: [list] } } };
  const same = async (success: readonly RequestOpInput[]): Promise<void> => {
    const client = lazy();
    const request = TxnRequest.make({ success });
    await one.coordination.kv.txnBytes(request, {}, client);
    const expected = TxnResponse.encode(await other.coordination.kv.txn(request));
    expect(client.answers.map(simKernels.latin1)).toEqual([simKernels.latin1(expected)]);
  };
  await same([list, nested]);
  await same([put]);
  const client = lazy();
  await one.coordination.kv.deleteRangeBytes(deletion, {}, client);
  const expected = DeleteRangeResponse.encode(await other.coordination.kv.deleteRange(deletion));
  expect(client.answers.map(simKernels.latin1)).toEqual([simKernels.latin1(expected)]);
  await same([put, nested, deleting, list]);
});

const singles = Array.from({ length: 100 }, (_, i): RequestOpInput => {
  return { request: { type: "requestRange", value: { key: utf8(`k${i}`) } } };
});

test.each([
  ["a list", [list], 0],
  ["many single keys", singles, 0],
  ["a list and a write", [list, put], 1],
  ["many single keys and a write", [...singles, put], 1],
])("of ten transactions with %s, only those are executed whose responses have space", async (_, success, writes) => {
  const f = await filled();
  const before = f.store.revision;
  const client = lazy();
  const request = TxnRequest.make({ success });
  await Promise.allSettled(Array.from({ length: 10 }, () => f.coordination.kv.txnBytes(request, {}, client)));
  expect([client.answers.length, f.store.revision - before]).toEqual([1, writes]);
});

test("a short list is served while there is no space for large responses", async () => {
  const f = await filled();
  const failureOf = (limit: number): Promise<unknown> =>
    new Promise((resolve) => {
      f.coordination.kv.rangeBytes(RangeRequest.encode({ ...keys, limit }), resolve, 0, (answer) => answer === "small");
    });
  expect(await failureOf(2)).toBeUndefined();
  expect(await failureOf(0)).toMatchObject({ code: "ABORTED" });
});

test("a checksum that waits for a compaction does not block the read for which the compaction waits", async () => {
  const f = await filled();
  const turns: (() => void)[] = [];
  f.clock.laterIteration = (callback) => void turns.push(callback);
  const take = async (count: number): Promise<void> => {
    for (let i = 0; i < count; i++) {
      await f.clock.advance(1);
      turns.shift()?.();
    }
  };
  const { kv, maintenance } = f.coordination;
  const release = f.store.mvcc.hold(1); // an earlier read
  await kv.compact(CompactionRequest.make({ revision: 50 }));
  const ended: string[] = [];
  void maintenance.hashKv(HashKVRequest.make({})).then(() => ended.push("checksum"));
  await take(10);
  void kv.range(RangeRequest.make(keys)).then(() => ended.push("list"));
  await take(2);
  await kv.compact(CompactionRequest.make({ revision: await f.put("a") }));
  release();
  await take(200);
  expect(ended).toEqual(["list", "checksum"]);
});

test("a result is known to be too large for a checkpoint without being encoded", async () => {
  const f = await filled();
  const response = await f.coordination.kv.txn(TxnRequest.make({ success: [list] }));
  const result = { type: "txn", revision: 1, response } as const;
  const { length } = storeResultCodec.encode(result);
  expect([length / 2, length].map((bytes) => storeResultCodec.isOver?.(result, bytes))).toEqual([true, false]);
});
