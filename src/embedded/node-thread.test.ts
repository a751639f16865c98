/** A node serves its application in the same way whether it runs in a thread of its own or in the application's. */
// @slow
import { existsSync, mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import type { Worker } from "node:worker_threads";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { freePorts } from "../../test/e2e/lib/free-ports.ts";
import {
  AlthingError,
  type EmbeddedNode,
  EtcdError,
  type NodeOptions,
  type ObservedEvent,
  start,
  type WaitOptions,
} from "../althing.ts";
import { fromUtf8, utf8 } from "../base/bytes.ts";
import { nodeId } from "../base/ids.ts";
import * as m from "../coordination/messages.ts";
import { CALL_KEYS_MAX } from "../database/remote/call-wire.ts";

let directory = "";
beforeAll(() => {
  directory = mkdtempSync(join(tmpdir(), "althing-thread-"));
});
afterAll(() => rmSync(directory, { recursive: true, force: true }));

const failureOf = (call: Promise<unknown>): Promise<unknown> =>
  call.then(
    () => undefined,
    (error: unknown) => error,
  );
const put = (key: string, value: string | Uint8Array): m.PutRequest =>
  m.PutRequest.make({ key: utf8(key), value: typeof value === "string" ? utf8(value) : value });
const watchFrom = (key: string, startRevision = 0): m.WatchRequest =>
  m.WatchRequest.make({
    requestUnion: { type: "createRequest", value: { key: utf8(key), rangeEnd: utf8(`${key}~`), startRevision } },
  });

const withoutQuorum = {
  id: 1,
  peerListen: "127.0.0.1:0",
  members: [1, 2].map((id) => ({ id, name: `node-${id}`, address: `127.0.0.1:${id - 1}`, clientUrls: [] })),
};

async function until(holds: () => boolean): Promise<void> {
  while (!holds()) await new Promise((resolve) => setTimeout(resolve, 5));
}

describe.each([true, false])("start({ thread: %s })", (thread) => {
  const events: ObservedEvent[] = [];
  let node: EmbeddedNode;
  const dir = (): string => join(directory, String(thread));
  beforeAll(async () => {
    node = await start({ dir: dir(), thread, observer: { observe: (event) => void events.push(event) } });
  });
  afterAll(() => node?.close());

  test("does not execute a coordination call whose signal is already aborted", async () => {
    const { kv, leases } = node.coordination;
    const options = { signal: AbortSignal.abort() };
    const { id } = await leases.grant({ id: 0n, ttl: 600 });
    await expect(kv.put(put("aborted", "a"), options)).rejects.toMatchObject({ code: "ABORTED" });
    await expect(leases.revoke({ id }, options)).rejects.toMatchObject({ code: "ABORTED" });
    await leases.revoke({ id }); // it still exists
    expect((await kv.range(m.RangeRequest.make({ key: utf8("aborted") }))).kvs).toEqual([]);
  });

  test("has file handles, whose errors keep their errno", async () => {
    await node.files.createBucket("handles");
    await using file = await node.files.open("handles/a/b", "w+");
    await file.pwrite("ü", 2);
    expect(await file.pread(new Uint8Array(5), 1)).toEqual({ bytesRead: 3, buffer: Uint8Array.of(0, 195, 188, 0, 0) });
    await expect(node.files.open("handles/a/b", "wx")).rejects.toMatchObject({ details: { errno: "EEXIST" } });
  });

  test("keeps files, and streams them piece by piece", async () => {
    const { files } = node;
    await files.createBucket("files");
    const bytes = new Uint8Array(12 * 1024 * 1024).map((_, i) => i >> 12);
    await files.write("files/large", new Blob([bytes]), { metadata: { by: "Ann" } });
    let at = 0;
    for await (const piece of files.stream("files/large")) {
      expect(Buffer.compare(piece, bytes.subarray(at, at + piece.length))).toBe(0);
      at += piece.length;
    }
    expect(at).toBe(bytes.length);
    for await (const piece of files.stream("files/large")) {
      expect(piece.length).toBeLessThan(bytes.length); // and leaves the stream
      break;
    }
    expect(await files.append("files/log", "one")).toEqual({ offset: 0 });
    expect(await files.text("files/log", { from: 1 })).toBe("ne");
    expect(await files.stat("files/large")).toMatchObject({ size: bytes.length, metadata: { by: "Ann" } });
    await expect(files.text("files/none")).rejects.toMatchObject({
      code: "NOT_FOUND",
      details: { reason: "no-such-object" },
    });
  });

  test("serves etcd's messages whole", async () => {
    const { kv, leases, cluster, maintenance } = node.coordination;
    const { id } = await leases.grant(m.LeaseGrantRequest.make({ ttl: 60 }));
    const { header } = await kv.put(m.PutRequest.make({ key: utf8("a/1"), value: utf8("x"), lease: id }));
    const compare = [{ key: utf8("a/1"), target: m.CompareTarget.VERSION, targetUnion: { type: "version", value: 1 } }];
    const txn = await kv.txn(
      m.TxnRequest.make({
        compare,
        success: [{ request: { type: "requestPut", value: { key: utf8("a/2"), value: utf8("y"), prevKv: true } } }],
      } as never),
    );
    expect(txn).toMatchObject({ succeeded: true, responses: [{ response: { type: "responsePut" } }] });
    const { kvs, count } = await kv.range(m.RangeRequest.make({ key: utf8("a/"), rangeEnd: utf8("a0") }));
    expect(count).toBe(2);
    expect(kvs.map(({ key, value, lease }) => [fromUtf8(key), fromUtf8(value), lease])).toEqual([
      ["a/1", "x", id],
      ["a/2", "y", 0n],
    ]);
    expect(kvs[0]?.modRevision).toBe(header?.revision);
    expect((await leases.list()).leases.map((lease) => lease.id)).toEqual([id]);
    expect((await cluster.list({ linearizable: true })).members).toHaveLength(1);
    expect((await maintenance.status()).version).toMatch(/^3\./);
    expect((await maintenance.hash()).hash).toEqual(expect.any(Number));
  });

  test("a cancelled start() leaves no thread running and the data directory unlocked", async () => {
    const options = { dir: `${dir()}-cancelled`, thread };
    await expect(start({ ...options, signal: AbortSignal.abort() })).rejects.toMatchObject({ code: "ABORTED" });
    expect(existsSync(options.dir)).toBe(false);
    // The process keeps idle writer threads for later engines. This start provides the one that the next ones reuse.
    if (!thread) await (await start({ ...options, dir: `${dir()}-earlier` })).close();
    const workers: Worker[] = [];
    const onWorker = (worker: Worker): void => void workers.push(worker);
    process.on("worker", onWorker);
    const abort = new AbortController();
    const starting = start({ ...options, signal: abort.signal });
    abort.abort();
    await expect(starting).rejects.toMatchObject({ code: "ABORTED" });
    await expect(start({ ...options, timeoutMs: 1 })).rejects.toMatchObject({ code: "TIMEOUT" });
    process.off("worker", onWorker);
    expect(workers.filter(({ threadId }) => threadId !== -1)).toEqual([]);
    const late = new AbortController();
    await using again = await start({ ...options, signal: late.signal });
    late.abort();
    expect(await again.kv.put("a", "1")).toBe(2);
  });

  test("a keyspace call stops waiting when it is cancelled", async () => {
    await using alone = await start({ dir: `${dir()}-alone`, thread, listen: false, cluster: withoutQuorum });
    const place = (options: WaitOptions): Promise<void> => alone.keyspace.place(nodeId(1), { zone: "a" }, options);
    await expect(place({ timeoutMs: 20 })).rejects.toMatchObject({ code: "TIMEOUT" });
    await expect(place({ signal: AbortSignal.timeout(20) })).rejects.toMatchObject({ code: "ABORTED" });
    expect(await node.keyspace.transactions({ limit: 1, timeoutMs: 60_000 })).toEqual([]);
  });

  test("start-gate/opens-once: the first calls wait for the other members, unless they are cancelled", async () => {
    const ports = await freePorts(2);
    const members = ports.map((port, i) => ({
      id: i + 1,
      name: `n${i}`,
      address: `127.0.0.1:${port}`,
      clientUrls: [],
    }));
    const timings = { callTimeoutMs: 120_000 }; // a busy machine repeats elections
    const member = (id: number, own: NodeOptions) => {
      const cluster = { id, peerListen: `127.0.0.1:${ports[id - 1]}`, members };
      return start({ dir: `${dir()}-member-${id}`, listen: false, cluster, timings, ...own });
    };
    await using first = await member(1, { thread });
    const scan = first.db.scan()[Symbol.asyncIterator]();
    const { kv, db, sql, files } = first;
    const calls = [kv.get("a"), db.put("a", 1), db.get("b"), scan.next(), sql`select 1`, files.createBucket("early")];
    const ended = Promise.all(calls);
    // Its message shows that it has waited at the gate, as the other calls do.
    const lease = first.coordination.leases.grant(m.LeaseGrantRequest.make({ ttl: 60 }), { timeoutMs: 20 });
    await expect(lease).rejects.toThrow("Cannot reach a majority of the cluster: timed out");
    await expect(kv.put("cancelled", "", { timeoutMs: 20 })).rejects.toMatchObject({ code: "TIMEOUT" });
    const placed = first.keyspace.place(nodeId(1), { zone: "cancelled" }, { timeoutMs: 20 });
    await expect(placed).rejects.toMatchObject({ code: "TIMEOUT" });
    await using _second = await member(2, { thread: false });
    await ended;
    await scan.return?.();
    expect(await kv.get("cancelled")).toBeUndefined();
    expect(await first.keyspace.nodes()).not.toContainEqual(expect.objectContaining({ zone: "cancelled" }));
  });

  test("calls that wait for the other members fail when the node closes", async () => {
    const alone = await start({ dir: `${dir()}-closed`, thread, listen: false, cluster: withoutQuorum });
    const calls = [alone.kv.get("a"), alone.db.get("a"), alone.sql`select 1`].map(failureOf);
    await alone.close();
    expect(await Promise.all(calls)).toMatchObject([{ code: "CLOSED" }, { code: "CLOSED" }, { code: "CLOSED" }]);
  });

  test("rejects a message of etcd with a wrong type or name, and completes one that lacks fields", async () => {
    const { kv, leases, locks } = node.coordination;
    const success = [{ request: { type: "requestPut", value: { key: "a" } } }];
    await expect(locks.lock({ name: "a" } as never)).rejects.toThrow("request.name must be a Uint8Array");
    await expect(kv.txn({ success } as never)).rejects.toThrow("request.success.request.value.key must be");
    await expect(leases.grant({ TTL: 60 } as never)).rejects.toMatchObject({ code: "REQUEST_INVALID" });
    await expect(leases.revoke({ id: 5 } as never)).rejects.toThrow("request.id must be a bigint");
    await expect(leases.revoke({ id: 2n ** 64n + 5n })).rejects.toThrow("request.id must be a bigint of 64 bits");
    expect(await kv.range({ key: utf8("absent") } as never)).toMatchObject({ count: 0 });
  });

  test("rejects a watch with a wrong listener or message, and completes one that lacks fields", async () => {
    const { watches } = node.coordination;
    expect(() => watches.open({ onResponse: () => undefined } as never)).toThrow("onFailure must be a function");
    const created = Promise.withResolvers<m.WatchResponse>();
    const stream = watches.open({ onResponse: created.resolve, onFailure: created.reject });
    const create = (key: unknown): never => ({ requestUnion: { type: "createRequest", value: { key } } }) as never;
    expect(() => stream.request(create("a"))).toThrow("request.requestUnion.value.key must be a Uint8Array");
    expect(() => stream.request({ createRequest: {} } as never)).toThrow("createRequest");
    expect(() => stream.request({} as never)).toThrow("request.requestUnion must be");
    stream.request(create(utf8("a")));
    expect(await created.promise).toMatchObject({ created: true, canceled: false });
    stream.close();
  });

  test("shares no bytes of etcd's messages with the application", async () => {
    const { kv, watches } = node.coordination;
    const request = put("shared", "secret");
    const written = kv.put(request);
    request.value.fill(0);
    const revision = (await written).header?.revision;
    (await kv.range(m.RangeRequest.make({ key: utf8("shared") }))).kvs[0]?.value.fill(1);
    const watched = Promise.withResolvers<unknown>();
    const stream = watches.open({
      onResponse: ({ events: [event] }) => event && watched.resolve(event.kv?.value.fill(2)),
      onFailure: watched.reject,
    });
    stream.request(watchFrom("shared", revision));
    await watched.promise;
    stream.close();
    expect(await node.kv.get("shared")).toBe("secret");
  });

  test("fails with the same classes and codes", async () => {
    const { kv } = node.coordination;
    const empty = await failureOf(kv.put(put("", "x")));
    expect(empty).toBeInstanceOf(EtcdError);
    expect(empty).toMatchObject({ code: "EMPTY_KEY", grpc: 3, message: "etcdserver: key is not provided" });
    const future = await failureOf(kv.range(m.RangeRequest.make({ key: utf8("a"), revision: 1_000_000 })));
    expect(future).toMatchObject({ name: "EtcdError", code: "FUTURE_REVISION" });
    const large = await failureOf(node.db.put("large", "x".repeat(2_000_000)));
    expect(large).toBeInstanceOf(AlthingError);
    expect(large).toMatchObject({ code: "REQUEST_TOO_LARGE" });
    const missing = await failureOf(node.keyspace.split(99 as never, undefined));
    expect(missing).toBeInstanceOf(AlthingError);
    expect(missing).toMatchObject({ code: "NOT_FOUND", retry: "never" });
    expect(await failureOf(start({ dir: dir(), thread }))).toMatchObject({ code: "DATA_LOCKED" });
  });

  test("ends a call whose signal is aborted", async () => {
    const { locks, leases } = node.coordination;
    const [first, second] = [
      await leases.grant(m.LeaseGrantRequest.make({ ttl: 60 })),
      await leases.grant(m.LeaseGrantRequest.make({ ttl: 60 })),
    ];
    const name = utf8("lock");
    await locks.lock({ name, lease: first.id });
    const abort = new AbortController();
    const waiting = failureOf(locks.lock({ name, lease: second.id }, { signal: abort.signal }));
    setTimeout(() => abort.abort(), 20);
    expect(await waiting).toMatchObject({ code: "ABORTED" });
    const late = failureOf(locks.lock({ name, lease: second.id }, { signal: AbortSignal.abort() }));
    expect(await late).toMatchObject({ code: "ABORTED" });
    expect(await failureOf(locks.lock({ name, lease: second.id }, { timeoutMs: 20 }))).toMatchObject({
      code: "TIMEOUT",
    });
  });

  test("runs transactions", async () => {
    const { db } = node;
    await db.put("visits", 0);
    const visit = (): Promise<void> =>
      db.transaction(async (tx) => {
        tx.put("visits", ((await tx.get<number>("visits")) ?? 0) + 1);
      });
    await Promise.all(Array.from({ length: 8 }, visit));
    expect(await db.get("visits")).toBe(8);
    const undone = db.transaction((tx) => {
      tx.put("visits", 99);
      throw new RangeError("no");
    });
    await expect(undone).rejects.toThrow(RangeError);
    await Promise.all(Array.from({ length: 50 }, (_, i) => db.put(["row", i], { i })));
    const rows: unknown[] = [];
    for await (const [, value] of db.scan({ prefix: ["row"] })) rows.push(value);
    expect(rows).toEqual(Array.from({ length: 50 }, (_, i) => ({ i })));
    expect(await node.keyspace.nodes()).toMatchObject([{ node: 1, drained: false }]);
    expect(await node.keyspace.tablets()).toMatchObject([{ replicas: [1], range: { from: new Uint8Array() } }]);
  });

  test("watches in order, and holds back while the stream is paused", async () => {
    const { kv, watches } = node.coordination;
    const seen: string[] = [];
    let responses = 0;
    const stream = watches.open({
      onResponse: (response) => {
        responses++;
        for (const { kv: changed } of response.events) seen.push(fromUtf8(changed?.value ?? utf8("")).slice(0, 4));
        if (seen.length === 3) stream.pause(); // from within
      },
      onFailure: (error) => expect.unreachable(String(error)),
    });
    stream.request(watchFrom("w/"));
    await until(() => responses === 1); // created
    const padding = "x".repeat(100_000);
    const count = 60; // 6 MB: more than gathers in memory
    for (let i = 0; i < count; i++) await kv.put(put(`w/${i}`, `${String(i).padStart(4, "0")}${padding}`));
    expect(seen).toEqual(["0000", "0001", "0002"]);
    stream.resume();
    await until(() => seen.length === count);
    expect(seen).toEqual(Array.from({ length: count }, (_, i) => String(i).padStart(4, "0")));
    stream.close();
    await kv.put(put("w/end", "end"));
    expect(seen).toHaveLength(count);
  });

  test("streams the requested items, and stops when the caller leaves", async () => {
    const { elections, leases, maintenance } = node.coordination;
    const { id } = await leases.grant(m.LeaseGrantRequest.make({ ttl: 60 }));
    const name = utf8("office");
    const { leader } = await elections.campaign({ name, lease: id, value: utf8("a") });
    const values: string[] = [];
    for await (const { kv } of elections.observe(m.LeaderRequest.make({ name }))) {
      values.push(fromUtf8(kv?.value ?? utf8("")));
      if (values.length === 2) break;
      await elections.proclaim(m.ProclaimRequest.make({ leader, value: utf8("b") }));
    }
    expect(values).toEqual(["a", "b"]);
    const abort = new AbortController();
    const observed = elections
      .observe(m.LeaderRequest.make({ name }), { signal: abort.signal })
      [Symbol.asyncIterator]();
    await observed.next();
    const next = failureOf(observed.next());
    abort.abort();
    expect(await next).toMatchObject({ code: "ABORTED" });
    const left = elections.observe(m.LeaderRequest.make({ name }));
    await left.next();
    expect(await Promise.all([left.next(), left.return()])).toMatchObject([{ done: true }, { done: true }]);
    const vacant = elections.observe(m.LeaderRequest.make({ name: utf8("vacant") }), { timeoutMs: 50 });
    expect(await failureOf(vacant.next())).toMatchObject({ code: "TIMEOUT" });
    let bytes = 0;
    for await (const { blob } of maintenance.snapshot()) bytes += blob.length;
    expect(bytes).toBeGreaterThan(1_000);
  });

  test("reports events to the observer", async () => {
    await until(() => events.length > 0);
    expect(events.every(({ type }) => typeof type === "string")).toBe(true);
  });
});

describe("a thread that dies", () => {
  test("node-thread/exit-fails-calls: fails open calls and watches, resolves `failed`, and notifies the observer", async () => {
    const events: ObservedEvent[] = [];
    let thread: Worker | undefined;
    process.once("worker", (worker) => {
      thread = worker;
    });
    const observer = { observe: (event: ObservedEvent): void => void events.push(event) };
    const node = await start({ dir: join(directory, "dies"), observer });
    const { locks, leases, watches } = node.coordination;
    const leasesGranted = [
      await leases.grant(m.LeaseGrantRequest.make({ ttl: 60 })),
      await leases.grant(m.LeaseGrantRequest.make({ ttl: 60 })),
    ];
    const [first, second] = leasesGranted.map(({ id }) => id);
    await locks.lock({ name: utf8("x"), lease: first ?? 0n });
    const lock = failureOf(locks.lock({ name: utf8("x"), lease: second ?? 0n }));
    const watched = new Promise((resolve) => watches.open({ onResponse: () => undefined, onFailure: resolve }));
    const transaction = failureOf(
      node.db.transaction(async (tx) => {
        tx.put("a", 1);
        await tx.get("b");
        void thread?.terminate();
      }),
    );
    expect(await node.failed).toMatchObject({
      code: "CLOSED",
      message: expect.stringContaining("the node's thread has exited"),
    });
    expect(await lock).toMatchObject({ name: "EtcdError", code: "TIMEOUT_CONNECTION_LOST" });
    expect(await watched).toMatchObject({ code: "CLOSED" });
    expect(await transaction).toMatchObject({ code: "OUTCOME_UNKNOWN" });
    expect(await failureOf(node.kv.put("a", "1"))).toMatchObject({ name: "EtcdError", code: "CLOSED" });
    expect(await failureOf(node.status())).toMatchObject({ code: "CLOSED" });
    expect(events.at(-1)).toMatchObject({ type: "node-failed", level: "error", node: 1, code: "CLOSED" });
    await node.close();
    // node-thread/close-waits-for-exit: nothing holds the directory any more
    await (await start({ dir: join(directory, "dies") })).close();
  });
});

test("a call that the node's thread rejects while decoding it does not end that thread", async () => {
  await using node = await start({ dir: join(directory, "many-keys"), listen: "127.0.0.1:0" });
  const keys = Array.from({ length: CALL_KEYS_MAX + 1 }, () => ["k"]);
  await expect(node.db.getMany(keys)).rejects.toMatchObject({ code: "REQUEST_TOO_LARGE" });
  expect(await node.db.getMany([["k"]])).toEqual([undefined]);
}, 60_000);
