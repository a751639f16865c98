// @slow
// The services as the etcd protocol calls them: etcd's error codes and messages, members and maintenance.
import { describe, expect, test } from "vitest";
import { BytesError, concatBytes, utf8 } from "../base/bytes.ts";
import { nodeId } from "../base/ids.ts";
import type { Outcome } from "../group/outcome.ts";
import { simKernels } from "../sim/sim-kernels.ts";
import { ManualClock, settle } from "../sim/testing/manual-clock.ts";
import { EtcdError, etcdErrors } from "./etcd-error.ts";
import { decodeLeaderCall, decodeLeaderReply, encodeLeaderCall, encodeLeaderReply } from "./leader-call.ts";
import {
  CompactionRequest,
  DeleteRangeRequest,
  HashKVRequest,
  MemberAddRequest,
  MemberListRequest,
  MemberPromoteRequest,
  MemberRemoveRequest,
  MemberUpdateRequest,
  MoveLeaderRequest,
  PutRequest,
  PutResponse,
  RangeRequest,
  RangeResponse,
  type RequestOpInput,
  TxnRequest,
} from "./messages.ts";
import { checkTxn } from "./request-check.ts";
import { snapshotContent } from "./snapshot-file.ts";
import { Store } from "./store/store.ts";
import type { StoreResult } from "./store/store-result.ts";
import { storeResultCodec } from "./store/store-result.ts";
import { Fixture, type FixtureOptions } from "./testing/fixture.ts";
import { MapEngine } from "./testing/map-engine.ts";

const b = utf8;
const open = (options?: FixtureOptions) => new Fixture(simKernels, options);
const put = (key: string): RequestOpInput => ({ request: { type: "requestPut", value: { key: b(key) } } });
const remove = (key: string, end = ""): RequestOpInput => ({
  request: { type: "requestDeleteRange", value: { key: b(key), rangeEnd: b(end) } },
});
const nest = (success: RequestOpInput[], failure: RequestOpInput[] = []): RequestOpInput => ({
  request: { type: "requestTxn", value: { success, failure } },
});

describe("errors", () => {
  const cases: readonly (readonly [string, (f: Fixture) => Promise<unknown>, number, string])[] = [
    ["a put without key", (f) => f.put(""), 3, "etcdserver: key is not provided"],
    ["a range without key", (f) => f.coordination.kv.range(RangeRequest.make()), 3, "etcdserver: key is not provided"],
    [
      "a value together with ignore_value",
      (f) => f.put("k", "v", { ignoreValue: true }),
      3,
      "etcdserver: value is provided",
    ],
    [
      "a lease beside ignore_lease",
      (f) => f.put("k", "", { ignoreLease: true, lease: 1n }),
      3,
      "etcdserver: lease is provided",
    ],
    ["ignore_value for a missing key", (f) => f.put("k", "", { ignoreValue: true }), 3, "etcdserver: key not found"],
    ["a lease that does not exist", (f) => f.put("k", "", { lease: 9n }), 5, "etcdserver: requested lease not found"],
    [
      "129 operations",
      (f) => f.coordination.kv.txn(TxnRequest.make({ success: Array.from({ length: 129 }, (_, i) => put(`${i}`)) })),
      3,
      "etcdserver: too many operations in txn request",
    ],
    [
      "129 operations over two levels",
      (f) =>
        f.coordination.kv.txn(TxnRequest.make({ success: [nest(Array.from({ length: 128 }, (_, i) => put(`${i}`)))] })),
      3,
      "etcdserver: too many operations in txn request",
    ],
    [
      "two puts of a key",
      (f) => f.coordination.kv.txn(TxnRequest.make({ success: [put("a"), put("a")] })),
      3,
      "etcdserver: duplicate key given in txn request",
    ],
    [
      "a put inside a deleted range",
      (f) => f.coordination.kv.txn(TxnRequest.make({ failure: [put("b"), remove("a", "c")] })),
      3,
      "etcdserver: duplicate key given in txn request",
    ],
    [
      "a put of what a nested transaction puts",
      (f) => f.coordination.kv.txn(TxnRequest.make({ success: [nest([], [put("a")]), put("a")] })),
      3,
      "etcdserver: duplicate key given in txn request",
    ],
    [
      "two nested transactions that may put the same key",
      (f) => f.coordination.kv.txn(TxnRequest.make({ success: [nest([put("a")]), nest([], [put("a")])] })),
      3,
      "etcdserver: duplicate key given in txn request",
    ],
    [
      "an operation that is none",
      (f) => f.coordination.kv.txn(TxnRequest.make({ success: [{}] })),
      3,
      "etcdserver: key not found",
    ],
    [
      "a comparison without key",
      (f) => f.coordination.kv.txn(TxnRequest.make({ compare: [{}] })),
      3,
      "etcdserver: key is not provided",
    ],
    [
      "a value of 1.6 MiB",
      (f) => f.coordination.kv.put(PutRequest.make({ key: b("k"), value: new Uint8Array(1_677_721) })),
      3,
      "etcdserver: request is too large",
    ],
    [
      "a revision to come",
      (f) => f.coordination.kv.range(RangeRequest.make({ key: b("k"), revision: 2 })),
      11,
      "etcdserver: mvcc: required revision is a future revision",
    ],
    [
      "a compaction to come",
      (f) => f.coordination.kv.compact(CompactionRequest.make({ revision: 2 })),
      11,
      "etcdserver: mvcc: required revision is a future revision",
    ],
  ];
  for (const [what, call, grpc, message] of cases) {
    test(`${what} fails as in etcd`, async () => {
      const f = open();
      await expect(call(f)).rejects.toMatchObject({ name: "EtcdError", grpc, message });
      expect(f.store.revision).toBe(1);
    });
  }

  test("a transaction may put a key in both branches of a nested one, and its deletions may overlap", async () => {
    const f = open();
    const txn = (success: RequestOpInput[]) => f.coordination.kv.txn(TxnRequest.make({ success }));
    await txn([nest([put("a")], [put("a")])]);
    await txn([remove("a", "c"), remove("b", "d")]);
    await txn([remove("a"), put("b")]);
    for (const key of ["b", "c", "d"]) {
      const twice = txn([remove("d", "e"), remove("a", "c"), nest([remove("b", "d")]), put(key)]);
      await expect(twice, key).rejects.toMatchObject({ code: "DUPLICATE_KEY" });
    }
    expect(f.store.revision).toBe(4); // a put, its deletion, the other put
  });

  test("the result of every accepted nesting can be decoded, as a checkpoint requires", async () => {
    const f = open();
    await f.put("a");
    let success = [put("a"), { request: { type: "requestRange", value: { key: b("a") } } } as const];
    for (let depth = 1; depth <= 50; depth++, success = [nest(success)]) {
      const outcome = f.coordination.kv.txn(TxnRequest.make({ success }));
      if (depth > 40) await expect(outcome).rejects.toMatchObject({ code: "TOO_MANY_OPS" });
      else {
        const stored = storeResultCodec.encode({ type: "txn", revision: 1, response: await outcome });
        expect(storeResultCodec.decode(stored).type).toBe("txn");
      }
    }
  });

  test("the largest transaction is checked quickly", async () => {
    let names = 0;
    const ops = (depth: number): RequestOpInput[] =>
      Array.from({ length: 42 }, (_, i) => {
        if (depth > 1) return nest(ops(depth - 1));
        const name = String.fromCharCode(33 + (names % 90), 33 + (Math.floor(names / 90) % 90), 33 + names++ / 8_100);
        return i % 2 === 0 ? put(name) : remove(name);
      });
    const request = TxnRequest.make({ success: ops(3) }); // 74 088 operations, within the limits of number and size
    const startMs = performance.now();
    expect(checkTxn(request, 128, (bytes) => simKernels.latin1(bytes))).toBeUndefined();
    expect(performance.now() - startMs).toBeLessThan(30_000);
  });

  test("a read below the compacted revision fails", async () => {
    const f = open();
    for (let i = 0; i < 5; i++) await f.put("k");
    await f.coordination.kv.compact(CompactionRequest.make({ revision: 4, physical: true }));
    expect(f.store.mvcc.compactionPending).toBe(false);
    await expect(f.coordination.kv.range(RangeRequest.make({ key: b("k"), revision: 3 }))).rejects.toMatchObject({
      grpc: 11,
      message: "etcdserver: mvcc: required revision has been compacted",
    });
    await expect(f.coordination.kv.compact(CompactionRequest.make({ revision: 4 }))).rejects.toMatchObject({
      grpc: 11,
    });
  });

  test("every failed outcome of a proposal has an error code", async () => {
    const f = open();
    const ends: readonly (readonly [Outcome<StoreResult>, keyof typeof etcdErrors])[] = [
      [{ type: "rejected", reason: "no-leader", leader: undefined }, "NO_LEADER"],
      [{ type: "rejected", reason: "overloaded", leader: undefined }, "TOO_MANY_REQUESTS"],
      [{ type: "rejected", reason: "too-large", leader: undefined }, "REQUEST_TOO_LARGE"],
      [{ type: "rejected", reason: "disk-full", leader: undefined }, "NO_SPACE"],
      [{ type: "rejected", reason: "closed", leader: undefined }, "CLOSED"],
      [{ type: "unknown", reason: "timeout" }, "TIMEOUT"],
      [{ type: "unknown", reason: "no-majority", missing: [nodeId(2)] }, "TIMEOUT"],
      [{ type: "unknown", reason: "closed" }, "TIMEOUT_CONNECTION_LOST"],
      [{ type: "unknown", reason: "aborted" }, "ABORTED"],
      [{ type: "unknown", reason: "session-expired" }, "TIMEOUT_CONNECTION_LOST"],
      [{ type: "unknown", reason: "result-lost" }, "TIMEOUT_CONNECTION_LOST"],
    ];
    for (const [outcome, code] of ends) {
      f.group.failWith = outcome;
      await expect(f.put("k")).rejects.toMatchObject({ code, message: etcdErrors[code].text });
    }
  });
});

describe("KV", () => {
  test("responses contain the cluster, the member, the revision and the term", async () => {
    const f = open();
    const response = await f.coordination.kv.put(PutRequest.make({ key: b("k"), value: b("1") }));
    expect(response).toEqual({ header: { clusterId: 42n, memberId: 1n, revision: 2, raftTerm: 1 }, prevKv: undefined });
    const again = await f.coordination.kv.put(PutRequest.make({ key: b("k"), value: b("2"), prevKv: true }));
    expect(again.prevKv).toMatchObject({ value: b("1"), version: 1, createRevision: 2 });
  });

  test("without a leader only serializable reads succeed", async () => {
    const f = open();
    await f.put("k", "v");
    f.group.stepDown();
    const request = RangeRequest.make({ key: b("k") });
    await expect(f.coordination.kv.range(request)).rejects.toMatchObject({
      grpc: 14,
      message: "etcdserver: no leader",
    });
    expect((await f.coordination.kv.range({ ...request, serializable: true })).count).toBe(1);
    const read = { request: { type: "requestRange" as const, value: request } };
    await expect(f.coordination.kv.txn(TxnRequest.make({ success: [read] }))).rejects.toMatchObject({ grpc: 14 });
    const stale = { request: { type: "requestRange" as const, value: { ...request, serializable: true } } };
    expect((await f.coordination.kv.txn(TxnRequest.make({ success: [stale] }))).responses.length).toBe(1);
  });

  test("a transaction that only reads is not proposed", async () => {
    const f = open();
    await f.put("k", "v");
    const before = f.group.proposalCount;
    const read = { request: { type: "requestRange" as const, value: { key: b("k") } } };
    const response = await f.coordination.kv.txn(TxnRequest.make({ success: [read, nest([read])] }));
    expect(f.group.proposalCount).toBe(before);
    expect(response).toMatchObject({ succeeded: true, header: { revision: 2, clusterId: 42n } });
  });

  test("putBytes() and rangeBytes() work on bytes, never call back synchronously, and copy what they keep", async () => {
    const f = open();
    const call = (method: "putBytes" | "rangeBytes", bytes: Uint8Array) => {
      let synchronous = true;
      const answer = new Promise<Uint8Array>((resolve, reject) => {
        f.coordination.kv[method](bytes, (error, response) => {
          expect(synchronous).toBe(false);
          if (response === undefined) reject(error);
          else resolve(response);
        });
      });
      synchronous = false;
      bytes.fill(0xff);
      return answer;
    };
    const putting = call("putBytes", PutRequest.encode({ key: b("k"), value: b("v") }).slice());
    expect(PutResponse.decode(await putting)).toMatchObject({ header: { revision: 2 } });
    const reading = call("rangeBytes", RangeRequest.encode({ key: b("k") }).slice());
    expect(RangeResponse.decode(await reading)).toMatchObject({ count: 1, kvs: [{ value: b("v") }] });
    await expect(call("putBytes", PutRequest.encode({}).slice())).rejects.toMatchObject({ code: "EMPTY_KEY" });
    await expect(call("rangeBytes", new Uint8Array(0))).rejects.toMatchObject({ code: "EMPTY_KEY" });
    await expect(call("rangeBytes", RangeRequest.encode({ key: b("k"), revision: 99 }).slice())).rejects.toMatchObject({
      code: "FUTURE_REVISION",
    });
    expect(() => f.coordination.kv.putBytes(new Uint8Array([0x0a, 9]), () => undefined)).toThrow(BytesError);
    f.group.failWith = { type: "unknown", reason: "timeout" };
    await expect(call("putBytes", PutRequest.encode({ key: b("k") }).slice())).rejects.toMatchObject({ grpc: 14 });
  });

  test("rangeBytes() makes large responses in slices, stops when they are not wanted, and lets single keys pass", async () => {
    const f = open();
    for (let i = 0; i < 8; i++) await f.put(`k${i}`, "x".repeat(200_000));
    const answers = new Map<string, Uint8Array | string>();
    let turn = 0;
    const turns: number[] = [];
    const nextTurn = (): void => {
      turn++;
      if (turn < 100) f.clock.afterIteration(nextTurn);
    };
    const all = RangeRequest.encode({ key: b("k"), rangeEnd: b("l") }).slice();
    for (let i = 0; i < 6; i++) {
      let asked = 0;
      f.coordination.kv.rangeBytes(
        all,
        (error, response, more = []) => {
          answers.set(`${i}`, response === undefined ? (error as EtcdError).code : concatBytes([response, ...more]));
          turns.push(turn);
        },
        0,
        () => i !== 3 || ++asked < 3,
      );
    }
    f.coordination.kv.rangeBytes(RangeRequest.encode({ key: b("k1") }).slice(), (_, response) => {
      answers.set("one key", response ?? "");
    });
    f.clock.afterIteration(nextTurn);
    await settle();
    const whole = RangeResponse.encode(await f.coordination.kv.range(RangeRequest.decode(all)));
    expect([...answers.keys()][0]).toBe("one key");
    expect(answers.get("3")).toBe("ABORTED");
    for (const i of ["0", "1", "2", "4", "5"]) expect(Buffer.compare(answers.get(i) as Uint8Array, whole), i).toBe(0);
    expect(new Set(turns).size).toBe(6);
    expect(turn).toBeGreaterThan(15); // 1.6 MB each, a slice has half a megabyte
  });

  test("a deletion of more keys than deletedKeysMax is rejected before anything is written", async () => {
    const f = open({ limits: { deletedKeysMax: 5 } });
    for (let i = 0; i < 8; i++) await f.put(`k${i}`);
    const { kv } = f.coordination;
    await expect(kv.deleteRange(DeleteRangeRequest.make({ key: b("k"), rangeEnd: b("l") }))).rejects.toMatchObject({
      grpc: 3,
      message: expect.stringContaining("deletedKeysMax") as unknown,
    });
    expect(f.store.revision).toBe(9);
    expect((await kv.deleteRange(DeleteRangeRequest.make({ key: b("k3"), rangeEnd: b("l") }))).deleted).toBe(5);
  });

  test("a transaction that may delete more keys than deletedKeysMax is rejected before anything is written", async () => {
    const f = open({ limits: { deletedKeysMax: 5 } });
    for (let i = 0; i < 8; i++) await f.put(`k${i}`);
    const { kv } = f.coordination;
    const deletion = (from: string, to: string): RequestOpInput => {
      return { request: { type: "requestDeleteRange", value: { key: b(from), rangeEnd: b(to) } } };
    };
    const rejected = { grpc: 3, message: expect.stringContaining("deletedKeysMax") as unknown };
    for (const request of [
      { success: [put("new"), deletion("k", "l")] },
      { success: [put("new"), deletion("k0", "k3"), deletion("k3", "k6")] },
      { success: [put("new"), nest([deletion("k0", "k3")]), nest([deletion("k3", "k6")])] },
      { failure: [deletion("k", "l")] },
    ]) {
      await expect(kv.txn(TxnRequest.make(request))).rejects.toMatchObject(rejected);
    }
    expect(f.store.revision).toBe(9);
    // Only one of the branches is executed.
    await kv.txn(TxnRequest.make({ success: [deletion("k0", "k5")], failure: [deletion("k3", "k8")] }));
    expect(await f.values("k")).toHaveLength(3);
  });

  test("reads that find more than 256 MiB together fail, and a transaction with such reads writes nothing", async () => {
    const f = open();
    const value = new Uint8Array(1_500_000);
    for (let i = 0; i < 20; i++) await f.coordination.kv.put(PutRequest.make({ key: b(`k${i}`), value }));
    const all: RequestOpInput = { request: { type: "requestRange", value: { key: b("k"), rangeEnd: b("l") } } };
    const nine = Array.from({ length: 9 }, () => all);
    const rejected = { grpc: 8, message: "grpc: trying to send message larger than max" };
    await expect(f.coordination.kv.txn(TxnRequest.make({ success: nine }))).rejects.toMatchObject(rejected);
    await expect(f.coordination.kv.txn(TxnRequest.make({ success: [put("new"), nest(nine)] }))).rejects.toMatchObject(
      rejected,
    );
    expect(await f.values("new")).toEqual([]);
    const deletion = { key: b("k"), rangeEnd: b("l"), prevKv: true };
    const deletions: RequestOpInput = { request: { type: "requestDeleteRange", value: deletion } };
    await expect(
      f.coordination.kv.txn(TxnRequest.make({ success: [...nine.slice(1), deletions] })),
    ).rejects.toMatchObject(rejected);
    const eight = await f.coordination.kv.txn(TxnRequest.make({ success: [put("new"), ...nine.slice(1)] }));
    expect(eight.responses).toHaveLength(9);

    for (let i = 20; i < 180; i++) await f.coordination.kv.put(PutRequest.make({ key: b(`k${i}`), value }));
    await expect(f.coordination.kv.deleteRange(DeleteRangeRequest.make(deletion))).rejects.toMatchObject(rejected);
    const { deleted } = await f.coordination.kv.deleteRange(DeleteRangeRequest.make({ ...deletion, prevKv: false }));
    expect(deleted).toBe(180);
  });

  test("the limit also counts a transaction's own writes, and the previous values of its puts", async () => {
    const { kv } = open().coordination;
    const value = new Uint8Array(1_400_000);
    const rejected = { grpc: 8, message: "grpc: trying to send message larger than max" };
    const nested = (op: (i: number) => RequestOpInput): RequestOpInput[] =>
      Array.from({ length: 4 }, (_, group) => nest(Array.from({ length: 50 }, (_, i) => op(50 * group + i))));
    const write: RequestOpInput = { request: { type: "requestPut", value: { key: b("own"), value } } };
    const reading = (key: string, end: string) => {
      const read = { type: "requestRange", value: { key: b(key), rangeEnd: b(end) } } as const;
      return kv.txn(TxnRequest.make({ success: [write, ...nested(() => ({ request: read }))] }));
    };
    for (const [key, end] of [
      ["own", ""],
      ["o", "p"],
      ["own", "\0"],
    ] as const)
      await expect(reading(key, end)).rejects.toMatchObject(rejected);
    expect((await reading("o", "own")).header?.revision).toBe(2); // the others have written nothing

    for (let i = 0; i < 200; i++) await kv.put(PutRequest.make({ key: b(`k${i}`), value }));
    const replacing = (prevKv: boolean) =>
      kv.txn(
        TxnRequest.make({
          success: nested((i) => ({ request: { type: "requestPut", value: { key: b(`k${i}`), prevKv } } })),
        }),
      );
    await expect(replacing(true)).rejects.toMatchObject(rejected);
    expect((await replacing(false)).succeeded).toBe(true);
  });

  test("a page of the key tree ends early if its names are long, and the next page continues", async () => {
    const f = open();
    const names = ["a", "b", "c"].map((letter) => letter.repeat(600_000));
    for (const name of names) await f.coordination.kv.put(PutRequest.make({ key: b(name) }));
    const { rows, next } = f.store.folder({ prefix: "", limit: 500 });
    expect([rows.length, next === names[2]]).toEqual([2, true]);
    expect(f.store.folder({ prefix: "", from: next, limit: 500 }).rows).toHaveLength(1);
  });

  test("the limit applies after filters and the sort order", async () => {
    const f = open();
    for (const [key, value] of [
      ["a", "3"],
      ["b", "1"],
      ["c", "4"],
      ["d", "1"],
      ["a", "5"],
    ] as const)
      await f.put(key, value);
    const ask = async (more: Partial<RangeRequest>) => {
      const request = RangeRequest.make({ key: b("a"), rangeEnd: b("z"), ...more });
      const { kvs, more: rest, count } = await f.coordination.kv.range(request);
      return `${kvs.map((kv) => new TextDecoder().decode(kv.key)).join("")} ${rest} ${count}`;
    };
    expect(await ask({ sortOrder: 2, limit: 1 })).toBe("d true 4");
    expect(await ask({ sortOrder: 2, sortTarget: 4, limit: 2 })).toBe("ac true 4");
    expect(await ask({ sortOrder: 1, sortTarget: 4 })).toBe("bdca false 4");
    expect(await ask({ sortOrder: 1, sortTarget: 3 })).toBe("bcda false 4");
    expect(await ask({ sortOrder: 2, sortTarget: 2 })).toBe("dcba false 4");
    expect(await ask({ sortOrder: 2, sortTarget: 1, limit: 1 })).toBe("a true 4");
    expect(await ask({ minModRevision: 4, limit: 2 })).toBe("ac true 4");
    expect(await ask({ maxModRevision: 4 })).toBe("bc false 4");
    expect(await ask({ minCreateRevision: 5 })).toBe("d false 4");
    expect(await ask({ maxCreateRevision: 3 })).toBe("ab false 4");
    // A sort target without an order means ascending, but etcd 3.4 then applies the limit by key, before it sorts.
    expect(await ask({ sortTarget: 4, limit: 1 })).toBe("b true 4");
  });

  test("puts of one caller are applied in the order of their calls", async () => {
    const f = open();
    const all = Array.from({ length: 50 }, (_, i) => f.put("k", `${i}`));
    expect(await Promise.all(all)).toEqual(Array.from({ length: 50 }, (_, i) => i + 2));
    expect(await f.values("k")).toEqual(["49"]);
  });
});

describe("Cluster", () => {
  test("a member is added as a learner with a new id, updated, promoted and removed", async () => {
    const f = open();
    const { coordination: c } = f;
    const added = await c.cluster.add(MemberAddRequest.make({ peerUrls: ["http://10.0.0.2:7401"] }));
    expect(added.member).toEqual({
      id: 2n,
      name: "",
      peerUrls: ["http://10.0.0.2:7401"],
      clientUrls: [],
      isLearner: true,
      isAcceptor: false,
      isDataOnly: false,
    });
    expect(f.group.members.find((member) => member.id === 2)).toMatchObject({ promote: true });
    expect(added.members.map((member) => member.id)).toEqual([1n, 2n]);
    await c.cluster.update(MemberUpdateRequest.make({ id: 2n, peerUrls: ["http://10.0.0.3:7401"] }));
    const list = await c.cluster.list(MemberListRequest.make({ linearizable: true }));
    expect(list.members[1]?.peerUrls).toEqual(["http://10.0.0.3:7401"]);
    const promoted = await c.cluster.promote(MemberPromoteRequest.make({ id: 2n }));
    expect(promoted.members[1]?.isLearner).toBe(false);
    await c.cluster.remove(MemberRemoveRequest.make({ id: 2n }));
    const third = await c.cluster.add(MemberAddRequest.make({ peerUrls: ["http://10.0.0.4:7401"], isLearner: true }));
    expect(third.member?.id).toBe(3n); // 2 is not given out again
    expect(f.group.members.find((member) => member.id === 3)).toMatchObject({ promote: false });
  });

  test("adding an existing address, or one that cannot be dialed, uses no id", async () => {
    const { coordination: c } = open();
    const add = (url: string) => c.cluster.add(MemberAddRequest.make({ peerUrls: [url] }));
    await expect(add("http://127.0.0.1:7401")).rejects.toMatchObject({ code: "PEER_URL_EXISTS" });
    await expect(add("http://::1:7401")).rejects.toMatchObject({ code: "MEMBER_BAD_URLS" });
    expect((await add("http://[::1]:7401")).member?.id).toBe(2n);
  });

  test("invalid changes fail as in etcd", async () => {
    const { coordination: c } = open();
    const add = (url: string) => c.cluster.add(MemberAddRequest.make({ peerUrls: [url] }));
    await expect(add("http://127.0.0.1:7401")).rejects.toMatchObject({
      grpc: 9,
      message: "etcdserver: Peer URLs already exists",
    });
    for (const url of ["", "10.0.0.1:1", "http://x", "http://x:99999", "ftp://x:1", "http://x:1/y", "http://\0:1"]) {
      await expect(add(url), url).rejects.toMatchObject({
        grpc: 3,
        message: "etcdserver: given member URLs are invalid",
      });
    }
    await expect(c.cluster.remove(MemberRemoveRequest.make({ id: 1n << 63n }))).rejects.toMatchObject({
      grpc: 5,
      message: "etcdserver: member not found",
    });
    await expect(c.cluster.promote(MemberPromoteRequest.make({ id: 1n }))).rejects.toMatchObject({
      grpc: 9,
      message: "etcdserver: can only promote a learner member",
    });
  });

  test("a learner that is behind is not promoted", async () => {
    const f = open();
    await f.coordination.cluster.add(MemberAddRequest.make({ peerUrls: ["http://10.0.0.2:7401"], isLearner: true }));
    for (let i = 0; i < 30; i++) await f.put("k");
    const status = f.group.status.bind(f.group);
    f.group.status = () => {
      const now = status();
      const first = now.first;
      return { ...now, peers: now.peers.map((peer) => ({ ...peer, match: first })) };
    };
    await expect(f.coordination.cluster.promote(MemberPromoteRequest.make({ id: 2n }))).rejects.toMatchObject({
      message: "etcdserver: can only promote a learner member which is in sync with leader",
    });
  });
});

describe("Maintenance", () => {
  test("status, hash, defragment and move-leader respond", async () => {
    const f = open();
    await f.put("k", "v");
    const { coordination: c } = f;
    expect(await c.maintenance.status()).toMatchObject({
      version: "3.4.31",
      leader: 1n,
      raftTerm: 1,
      raftIndex: 1,
      raftAppliedIndex: 1,
      errors: [],
      isLearner: false,
    });
    f.group.stepDown();
    expect((await c.maintenance.status()).errors).toEqual(["etcdserver: no leader"]);
    await expect(c.maintenance.moveLeader(MoveLeaderRequest.make({ targetId: 1n }))).rejects.toMatchObject({
      message: "etcdserver: not leader",
    });
    f.group.lead();
    await expect(c.maintenance.moveLeader(MoveLeaderRequest.make({ targetId: 9n }))).rejects.toMatchObject({
      message: "etcdserver: bad leader transferee",
    });
    await c.maintenance.moveLeader(MoveLeaderRequest.make({ targetId: 1n }));
    expect(await c.maintenance.defragment()).toMatchObject({ header: { revision: 2 } });
    expect((await c.maintenance.hash()).hash).toBeGreaterThan(0);
    const at2 = await c.maintenance.hashKv(HashKVRequest.make({ revision: 2 }));
    await f.put("k", "w");
    expect((await c.maintenance.hashKv(HashKVRequest.make({ revision: 2 }))).hash).toBe(at2.hash);
    expect((await c.maintenance.hashKv(HashKVRequest.make())).hash).not.toBe(at2.hash);
    await expect(c.maintenance.hashKv(HashKVRequest.make({ revision: 9 }))).rejects.toMatchObject({ grpc: 11 });
  });

  test("a snapshot streams a file that restores to the same state", async () => {
    const f = open();
    for (let i = 0; i < 300; i++) await f.put(`k${i % 50}`, "x".repeat(3_000));
    const blobs: Uint8Array[] = [];
    let last = -1;
    for await (const response of f.coordination.maintenance.snapshot()) {
      blobs.push(response.blob);
      last = response.remainingBytes;
      if (response.blob.length !== 0 && blobs.length === 1) expect(last).toBeGreaterThan(0);
    }
    expect(last).toBe(0);
    const file = concatBytes(blobs);
    expect(file.length % 512).toBe(32);
    const clock = new ManualClock();
    const restored = new Store({ engine: new MapEngine(simKernels), kernels: simKernels, clock });
    async function* source() {
      for (let at = 0; at < file.length; at += 1_000) yield file.subarray(at, at + 1_000);
    }
    await restored.restore(snapshotContent(source(), simKernels));
    expect(restored.hashAll()).toBe(f.store.hashAll());
  });

  test("a snapshot stops when its caller cancels", async () => {
    const f = open();
    for (let i = 0; i < 200; i++) await f.put(`k${i}`, "x".repeat(5_000));
    const controller = new AbortController();
    const stream = f.coordination.maintenance.snapshot({ signal: controller.signal });
    const read = async () => {
      for await (const _ of stream) controller.abort();
    };
    await expect(read()).rejects.toMatchObject({ code: "ABORTED" });
    expect(f.engine.openSnapshots).toBe(0);
  });
});

describe("calls to the leader", () => {
  test("are encoded as bytes, and so are their errors", async () => {
    for (const question of [
      { type: "lease-renew", id: -5n, owner: "anna#1" },
      { type: "lease-time-to-live", id: 5n },
      { type: "learner-ready", member: 3 },
    ] as const) {
      expect(decodeLeaderCall(encodeLeaderCall(question))).toEqual(question);
    }
    expect(decodeLeaderReply(await encodeLeaderReply(async () => -1))).toBe(-1);
    const failed = await encodeLeaderReply(async () => {
      throw new EtcdError("NO_LEADER");
    });
    expect(() => decodeLeaderReply(failed)).toThrow("etcdserver: no leader");
    expect(() => decodeLeaderReply(new Uint8Array(0))).toThrow(BytesError);
    expect(() => decodeLeaderCall(new Uint8Array([9]))).toThrow(BytesError);
    await expect(open().group.call(open().group.nodeId, new Uint8Array([9]))).resolves.toBeInstanceOf(Uint8Array);
  });
});

test("close() leaves no timer and no listener behind", async () => {
  const f = open({ coordination: { autoCompaction: { type: "revision", retention: 1 }, leaseCheckpointMs: 1_000 } });
  await f.put("k");
  f.coordination.close();
  await settle();
  expect(f.clock.timerCount).toBe(0);
});
