/** The complete protocol server with a store in memory: gRPC, JSON gateway, health, metrics, origins, closing. */
// @slow

import { Agent, request as httpRequest, type IncomingHttpHeaders } from "node:http";
import { connect as connectHttp2 } from "node:http2";
import { connect } from "node:net";
import { afterEach, beforeEach, describe, expect, it, vi } from "vitest";
import { AlthingError, type ErrorCode, errors } from "../base/errors.ts";
import { nodeId } from "../base/ids.ts";
import { defaultLimits } from "../config/limits.ts";
import { EtcdError, etcdErrors } from "../coordination/etcd-error.ts";
import * as m from "../coordination/messages.ts";
import { statusTrailers } from "../protocols/grpc/response-headers.ts";
import { grpcStatus } from "../protocols/grpc/status.ts";
import { explainedStatus, removedNodeStatus, unchangedStatus } from "../protocols/grpc/status-mapping.ts";
import { frame, GrpcClient, type RawResponse, splitFrames } from "../protocols/testing/grpc-client.ts";
import { type MemoryEtcd, memoryEtcd } from "../protocols/testing/memory-etcd.ts";
import { REMOVED_TEXT } from "../wire/grpc.ts";
import type { ProtocolServer } from "./protocol-server.ts";
import { openTestServer, type TestServerOptions } from "./testing/test-server.ts";

let store: MemoryEtcd;
let server: ProtocolServer;
let reasons: string[];

async function open(options: TestServerOptions = {}): Promise<void> {
  server = await openTestServer({
    coordination: store,
    limits: { ...defaultLimits, requestBytesMax: 100_000, pendingBytesMax: 4_000_000 },
    metrics: async () => ({ contentType: "text/plain; version=0.0.4", text: "althing_up 1\n" }),
    health: { livez: () => [], readyz: () => reasons },
    version: {
      etcdServer: "3.4.31",
      etcdCluster: "3.4.0",
      althing: { build: { version: "0.1.0", commit: "5d1c0a7e", clusterVersions: { min: 1, max: 2 } }, known: 1 },
    },
    ...options,
  });
}

interface Answer {
  readonly status: number;
  readonly headers: IncomingHttpHeaders;
  readonly text: string;
}

function call(
  method: string,
  path: string,
  body = "",
  headers: Readonly<Record<string, string>> = {},
): Promise<Answer> {
  return new Promise((resolve, reject) => {
    const [host, port] = server.address.split(":");
    const request = httpRequest({ host, port, method, path, headers, agent: false }, (response) => {
      const chunks: Buffer[] = [];
      response.on("data", (chunk: Buffer) => chunks.push(chunk));
      response.on("end", () =>
        resolve({
          status: response.statusCode ?? 0,
          headers: response.headers,
          text: Buffer.concat(chunks).toString(),
        }),
      );
      response.on("error", reject);
    });
    request.on("error", reject);
    request.end(body);
  });
}

const b64 = (text: string): string => Buffer.from(text).toString("base64");
const port = (): number => Number(server.address.split(":")[1]);

beforeEach(async () => {
  store = memoryEtcd();
  reasons = [];
  await open();
});

afterEach(async () => {
  await server.close({ graceMs: 0 });
});

describe("explainedStatus()", () => {
  it.each([
    ["NO_LEADER", "no majority: node 3 is unreachable"],
    ["NO_SPACE", "the disks of nodes 1, 2 and 4 are full"],
    ["KEY_NOT_FOUND", undefined],
  ] as const)("adds the cause of %s in a field of its own", (name, detail) => {
    const { grpc, text } = etcdErrors[name];
    const problems = { missing: [nodeId(3)], full: [1, 2, 4] };
    const explained = explainedStatus(unchangedStatus, () => problems)(grpcStatus(grpc, text));
    expect(explained).toEqual({ code: grpc, message: text, ...(detail === undefined ? {} : { detail }) });
    expect(statusTrailers(explained)).toHaveLength(detail === undefined ? 2 : 3);
  });
});

describe("more connections than the node may have", () => {
  it("push out those without credentials; a watch, a call that waits and a newcomer are served", async () => {
    await server.close({ graceMs: 0 });
    await open({ limits: { ...defaultLimits, connectionsMax: 6 } });
    const watching = new GrpcClient(server.address);
    const watch = watching.call("/etcdserverpb.Watch/Watch", {
      chunks: [
        frame(m.WatchRequest.encode({ requestUnion: { type: "createRequest", value: { key: Buffer.from("k") } } })),
      ],
      end: false,
      resetAfter: 2,
      timeoutMs: 20_000,
    });
    await expect.poll(() => store.watchStats.open).toBe(1);
    const idle = { http1: new Agent({ keepAlive: true }), http2: new GrpcClient(server.address) };
    await idle.http2.call("/etcdserverpb.Maintenance/Status", { chunks: [frame(new Uint8Array())] });
    await new Promise<void>((resolve) => {
      const [host, portText] = server.address.split(":");
      httpRequest({ host, port: portText, path: "/livez", agent: idle.http1 }, (response) =>
        response.resume().once("end", resolve),
      ).end();
    });
    const silent = Array.from({ length: 30 }, () => connect(port()).on("error", () => undefined));
    await Promise.all(silent.map((socket) => new Promise((resolve) => socket.once("connect", resolve))));
    expect((await call("GET", "/livez")).status).toBe(200); // after all the others
    expect(idle.http2.session.closed).toBe(false);
    idle.http2.close();
    store.put(m.PutRequest.make({ key: Buffer.from("k"), value: Buffer.from("v") }));
    expect((await watch).messages).toHaveLength(2);
    expect(server.connections).toBeLessThanOrEqual(6);
    for (const socket of silent) socket.destroy();
    idle.http1.destroy();
    watching.session.destroy();
  });
});

describe("a cluster that is too slow for its clients", () => {
  it("ends neither their connection nor the watch concurrent with their calls, however often they give up", async () => {
    const client = new GrpcClient(server.address);
    const watch = client.call("/etcdserverpb.Watch/Watch", {
      chunks: [
        frame(m.WatchRequest.encode({ requestUnion: { type: "createRequest", value: { key: Buffer.from("k") } } })),
      ],
      end: false,
      resetAfter: 2,
      timeoutMs: 20_000,
    });
    await expect.poll(() => store.watchStats.open).toBe(1);
    const lock = frame(m.LockRequest.encode({ name: Buffer.from("taken") })); // never handled
    for (let round = 0; round < 9; round++) {
      const calls = Array.from({ length: 150 }, (_, i) =>
        client.call("/v3lockpb.Lock/Lock", {
          chunks: [lock],
          timeoutMs: 150,
          // Half of the clients tell the server their deadline. Then the response and the reset cross each other.
          headers: i % 2 === 0 ? { "grpc-timeout": "150m" } : {},
        }),
      );
      await Promise.all(calls);
    }
    expect(client.session.destroyed).toBe(false);
    store.put(m.PutRequest.make({ key: Buffer.from("k"), value: Buffer.from("v") }));
    expect((await watch).messages).toHaveLength(2);
    client.session.destroy();
  });

  it("names the cause to them, if it has no majority", async () => {
    await server.close({ graceMs: 0 });
    await open({ mapStatus: explainedStatus(unchangedStatus, () => ({ missing: [nodeId(2), nodeId(3)], full: [] })) });
    const client = new GrpcClient(server.address);
    const read = frame(m.RangeRequest.encode({ key: Uint8Array.of(1) }));
    for (let i = 0; i < 1_500; i++) {
      store.failNext(new EtcdError("NO_LEADER"));
      const answer = await client.call("/etcdserverpb.KV/Range", {
        chunks: [read],
        headers: { "grpc-timeout": "500m" },
      });
      expect([answer.grpcStatus, answer.grpcMessage]).toEqual([14, "etcdserver: no leader"]);
    }
    expect(client.session.destroyed).toBe(false);
    client.session.destroy();
  });
});

describe("removedNodeStatus()", () => {
  it("changes the status only on a removed node, for unary calls, streams and the JSON gateway", async () => {
    await server.close({ graceMs: 0 });
    let removed = true;
    await open({ mapStatus: removedNodeStatus(() => removed) });
    const client = new GrpcClient(server.address);
    const statuses = async (): Promise<readonly unknown[]> => {
      const failNext = (): void => store.failNext(new EtcdError("NO_LEADER"));
      failNext();
      const put = await call("POST", "/v3/kv/put", JSON.stringify({ key: b64("a") }));
      failNext();
      const unary = await client.call("/etcdserverpb.KV/Range", {
        chunks: [frame(m.RangeRequest.encode({ key: Uint8Array.of(1) }))],
      });
      failNext();
      const stream = await client.call("/etcdserverpb.Lease/LeaseKeepAlive", { chunks: [frame(new Uint8Array())] });
      return [put.status, parsed(put.text).error, unary.grpcStatus, unary.grpcMessage, stream.grpcMessage];
    };
    expect(await statuses()).toEqual([503, REMOVED_TEXT, 14, REMOVED_TEXT, REMOVED_TEXT]);
    removed = false;
    const usual = "etcdserver: no leader";
    expect(await statuses()).toEqual([503, usual, 14, usual, usual]);
    client.session.destroy();
  });
});

describe("the JSON gateway", () => {
  it("puts and reads, under /v3 and /v3beta", async () => {
    const put = await call("POST", "/v3/kv/put", JSON.stringify({ key: b64("a"), value: b64("1") }));
    expect(put).toMatchObject({ status: 200, headers: { "content-type": "application/json" } });
    expect(put.text).toBe('{"header":{"cluster_id":"1","member_id":"2","revision":"2","raft_term":"3"}}');
    const range = await call("POST", "/v3beta/kv/range", JSON.stringify({ key: b64("a") }));
    expect(parsed(range.text)).toMatchObject({
      kvs: [{ key: "YQ==", value: "MQ==", mod_revision: "2" }],
      count: "1",
    });
  });

  it("serves the paths of etcd 3.4", async () => {
    const paths: Readonly<Record<string, number>> = {
      "kv/deleterange": 200,
      "kv/txn": 200,
      "kv/compaction": 200,
      "lease/grant": 200,
      "lease/revoke": 404,
      "kv/lease/revoke": 404,
      "lease/timetolive": 200,
      "kv/lease/timetolive": 200,
      "lease/leases": 200,
      "kv/lease/leases": 200,
      "cluster/member/list": 200,
      "cluster/member/add": 200,
      "cluster/member/remove": 200,
      "cluster/member/update": 200,
      "cluster/member/promote": 200,
      "maintenance/status": 200,
      "maintenance/alarm": 200,
      "maintenance/hash": 200,
      "maintenance/defragment": 200,
      "maintenance/transfer-leadership": 200,
      "lock/unlock": 200,
      "election/leader": 500,
      "election/proclaim": 200,
      "election/resign": 200,
      "election/campaign": 200,
      "auth/status": 200,
      "auth/disable": 200,
      "auth/authenticate": 412,
      "auth/enable": 412,
      "auth/user/add": 400,
      "auth/user/list": 200,
      "auth/role/get": 412,
    };
    for (const [path, status] of Object.entries(paths)) {
      expect([path, (await call("POST", `/v3/${path}`, "{}")).status]).toEqual([path, status]);
    }
  });

  it("prints ids of 64 bits and alarms as etcd does", async () => {
    const members = parsed((await call("POST", "/v3/cluster/member/list", "{}")).text);
    expect(members.members).toEqual([
      { ID: "9223372036854775813", name: "n1", peerURLs: ["http://a:1"], clientURLs: ["http://a:2"] },
    ]);
    const alarm = parsed((await call("POST", "/v3/maintenance/alarm", '{"action":"GET"}')).text);
    expect(alarm).toEqual({ alarms: [{ memberID: "2", alarm: "NOSPACE" }] });
  });

  it("responds to wrong JSON, types, methods and paths as etcd does", async () => {
    const cases: readonly (readonly [string, string, string, number, unknown])[] = [
      ["POST", "/v3/kv/put", "{}", 400, { message: "etcdserver: key is not provided", code: 3 }],
      ["POST", "/v3/kv/range", "", 400, { error: "etcdserver: key is not provided", code: 3 }],
      ["POST", "/v3/kv/range", '{"key":"!!"}', 400, { message: "illegal base64 data at input byte 0", code: 3 }],
      ["POST", "/v3/kv/range", "{", 400, { code: 3 }],
      ["POST", "/v3/kv/range", '{"key":"YQ==","revision":"99"}', 400, { code: 11 }],
      ["POST", "/v3/auth/authenticate", "{}", 412, { message: "etcdserver: authentication is not enabled", code: 9 }],
    ];
    for (const [method, path, body, status, json] of cases) {
      const answer = await call(method, path, body);
      expect(answer.status, body).toBe(status);
      expect(parsed(answer.text)).toMatchObject(json as object);
    }
    expect(await call("GET", "/v3/kv/range")).toMatchObject({ status: 405, headers: { allow: "POST" } });
    expect((await call("POST", "/v3/kv/nope", "{}")).status).toBe(404);
    expect((await call("POST", "/v3alpha/kv/put", "{}")).status).toBe(404);
  });

  it("rejects a body over the limit, by its declared length or by the bytes that arrive", async () => {
    const large = JSON.stringify({ key: b64("a"), value: "A".repeat(2_000_000) });
    expect((await call("POST", "/v3/kv/put", large)).status).toBe(429);
    expect((await call("POST", "/v3/kv/put", large, { "transfer-encoding": "chunked" })).status).toBe(429);
    expect((await call("POST", "/v3/kv/put", JSON.stringify({ key: b64("a") }))).status).toBe(200);
  });

  it("streams responses as lines, in their order", async () => {
    const alive = await call("POST", "/v3/lease/keepalive", '{"ID":7}{"ID":8}');
    const lines = alive.text.trimEnd().split("\n");
    expect(lines.map((line) => parsed(line).result)).toMatchObject([{ ID: "7", TTL: "100" }, { ID: "8" }]);
    const observe = await call("POST", "/v3/election/observe", '{"name":"YQ=="}');
    expect(observe.text.trimEnd().split("\n")).toHaveLength(2);
    const snapshot = await call("POST", "/v3/maintenance/snapshot", "{}");
    expect(
      snapshot.text
        .trimEnd()
        .split("\n")
        .map((line) => parsed(line).result["remaining_bytes"]),
    ).toEqual(["100000", "50000", undefined]);
  });

  it("sends a status if a stream fails immediately, and an error line if it fails later", async () => {
    expect(await call("POST", "/v3/lease/keepalive", "[]")).toMatchObject({ status: 500 }); // as in etcd
    const late = await call("POST", "/v3/lease/keepalive", '{"ID":7}{"ID":');
    const lines = late.text.trimEnd().split("\n");
    expect(late.status).toBe(200);
    expect(parsed(lines[1] ?? "")).toMatchObject({ error: { grpc_code: 2, http_code: 500 } });
  });

  it("streams a watch until the client closes the connection", async () => {
    const lines: string[] = [];
    const [host, portText] = server.address.split(":");
    const request = httpRequest(
      { host, port: portText, method: "POST", path: "/v3/watch", agent: false },
      (response) => {
        response.on("data", (chunk: Buffer) => lines.push(...chunk.toString().trimEnd().split("\n")));
        response.on("error", () => undefined);
      },
    );
    request.on("error", () => undefined);
    request.end(JSON.stringify({ create_request: { key: b64("w") } }));
    await expect.poll(() => lines.length).toBe(1);
    await call("POST", "/v3/kv/put", JSON.stringify({ key: b64("w"), value: b64("1") }));
    await expect.poll(() => lines.length).toBe(2);
    expect(parsed(lines[0] ?? "").result["created"]).toBe(true);
    expect(parsed(lines[1] ?? "").result["events"]).toMatchObject([{ kv: { key: b64("w"), value: b64("1") } }]);
    expect(store.watchStats.open).toBe(1);
    request.destroy();
    await expect.poll(() => store.watchStats.open).toBe(0);
  });

  it("grpc/require-leader: ends a watch on a node without a leader", async () => {
    await server.close();
    await open({ hasLeader: () => false, timings: { leaderlessMs: 30 } });
    const { text } = await call("POST", "/v3/watch", JSON.stringify({ create_request: { key: b64("w") } }));
    expect(text).toContain("unhealthy cluster");
    expect(store.watchStats.open).toBe(0);
  });
});

describe("gRPC", () => {
  let client: GrpcClient;
  beforeEach(() => {
    client = new GrpcClient(server.address);
  });
  afterEach(() => client.close());

  const callMethod = async <Out, In, Reply>(
    path: string,
    request: { encode(value: In): Uint8Array; decode(bytes: Uint8Array): Out },
    value: In,
    response: { decode(bytes: Uint8Array): Reply },
  ): Promise<Reply> => {
    const answer = await client.call(path, { chunks: [frame(request.encode(value))] });
    expect(answer).toMatchObject({ grpcStatus: 0 });
    return response.decode(answer.messages[0] ?? new Uint8Array(0));
  };

  it("puts, reads and transacts", async () => {
    const key = Buffer.from("k");
    const put = await callMethod("/etcdserverpb.KV/Put", m.PutRequest, { key, value: Buffer.from("v") }, m.PutResponse);
    expect(put.header).toEqual({ clusterId: 1n, memberId: 2n, revision: 2, raftTerm: 3 });
    const range = await callMethod("/etcdserverpb.KV/Range", m.RangeRequest, { key }, m.RangeResponse);
    expect(Buffer.from(range.kvs[0]?.value ?? []).toString()).toBe("v");
    const txn = await callMethod(
      "/etcdserverpb.KV/Txn",
      m.TxnRequest,
      { success: [{ request: { type: "requestRange", value: { key } } }] },
      m.TxnResponse,
    );
    expect(txn.responses[0]?.response).toMatchObject({ type: "responseRange", value: { count: 1 } });
  });

  it("sends etcd's codes and messages for errors", async () => {
    const malformed = Uint8Array.of(0x0a, 9, 1);
    for (const path of ["/etcdserverpb.KV/Put", "/etcdserverpb.KV/Range", "/etcdserverpb.KV/Txn"]) {
      const answer = await client.call(path, { chunks: [frame(malformed)] });
      expect(answer.grpcStatus).toBe(13);
      expect(answer.grpcMessage).toMatch(/^grpc: error unmarshalling request: /);
    }
    const watch = await client.call("/etcdserverpb.Watch/Watch", { chunks: [frame(malformed)] });
    expect(watch.grpcMessage).toMatch(/^grpc: failed to unmarshal the received message /);
    const many = m.TxnRequest.encode({ success: Array.from({ length: 129 }, () => ({})) });
    expect(await client.call("/etcdserverpb.KV/Txn", { chunks: [frame(many)] })).toMatchObject({
      grpcStatus: 3,
      grpcMessage: "etcdserver: too many operations in txn request",
    });
    const empty = await client.call("/etcdserverpb.KV/Put", { chunks: [frame(new Uint8Array(0))] });
    expect(empty).toMatchObject({ grpcStatus: 3, grpcMessage: "etcdserver: key is not provided" });
    const over = await client.call("/etcdserverpb.KV/Put", { chunks: [frame(new Uint8Array(0), 0, 1 << 30)] });
    expect(over).toMatchObject({
      grpcStatus: 8,
      grpcMessage: `grpc: received message larger than max (${1 << 30} vs. ${100_000 + 524_288})`,
    });
  });

  it("has a gRPC code and a message for every error code", async () => {
    const request = { chunks: [frame(m.PutRequest.encode({ key: Buffer.from("k") }))] };
    for (const code of Object.keys(errors) as ErrorCode[]) {
      store.failNext(new AlthingError(code, `Cannot test: ${code}`));
      const answer = await client.call("/etcdserverpb.KV/Put", request);
      expect(answer.grpcStatus, code).toBeGreaterThan(0);
      expect(answer.grpcMessage?.length, code).toBeGreaterThan(5);
    }
    store.failNext(new AlthingError("GROUP_NO_LEADER", "Cannot write: x"));
    expect(await client.call("/etcdserverpb.KV/Put", request)).toMatchObject({
      grpcStatus: 14,
      grpcMessage: "etcdserver: no leader",
    });
  });

  it("stops waiting for a lock when the client cancels the call", async () => {
    const request = m.LockRequest.encode({ name: Buffer.from("held") });
    using lock = vi.spyOn(store.locks, "lock");
    const stop = new AbortController();
    const answer = client.call("/v3lockpb.Lock/Lock", { chunks: [frame(request)], signal: stop.signal });
    await expect.poll(() => lock.mock.calls.length).toBe(1);
    stop.abort();
    expect((await answer).timedOut).toBe(true);
    await expect.poll(() => store.watchStats.pauses).toBe(-1);
  });

  it("streams a complete snapshot", async () => {
    const answer = await client.call("/etcdserverpb.Maintenance/Snapshot", { chunks: [frame(new Uint8Array(0))] });
    const parts = answer.messages.map((one) => m.SnapshotResponse.decode(one));
    expect(parts.map((one) => [one.remainingBytes, one.blob.length, one.blob[0]])).toEqual([
      [100_000, 50_000, 3],
      [50_000, 50_000, 2],
      [0, 50_000, 1],
    ]);
  });

  it("renews many leases of a stream concurrently, and responds in order up to the first failure", async () => {
    let underWay = 0;
    let most = 0;
    const keepAlive = async ({ id }: m.LeaseKeepAliveRequest): Promise<m.LeaseKeepAliveResponse> => {
      most = Math.max(most, ++underWay);
      await new Promise((resolve) => setTimeout(resolve, id % 3n === 0n ? 5 : 1)); // as slow as a call to the leader
      underWay--;
      if (id === 1_000n) throw new EtcdError("NO_LEADER");
      return m.LeaseKeepAliveResponse.make({ id, ttl: 9 });
    };
    await server.close({ graceMs: 0 });
    await open({ coordination: { ...store, leases: { ...store.leases, keepAlive } } });
    const own = new GrpcClient(server.address);
    const renew = (ids: readonly number[]) =>
      own.call("/etcdserverpb.Lease/LeaseKeepAlive", {
        chunks: ids.map((id) => frame(m.LeaseKeepAliveRequest.encode({ id: BigInt(id) }))),
      });
    const ids = Array.from({ length: 999 }, (_, i) => i + 1);
    const answeredIds = ({ messages }: RawResponse) =>
      messages.map((one) => Number(m.LeaseKeepAliveResponse.decode(one).id));
    const all = await renew(ids);
    expect([all.grpcStatus, answeredIds(all)]).toEqual([0, ids]);
    expect(most).toBeGreaterThan(20);
    expect(most).toBeLessThan(200);
    const failing = await renew([3, 1_000, 4]);
    expect([failing.grpcStatus, answeredIds(failing)]).toEqual([14, [3]]);
    const one = frame(m.LeaseKeepAliveRequest.encode({ id: 3n }));
    for (const broken of [frame(Uint8Array.of(0xff)), frame(Uint8Array.of(1), 7), one.subarray(0, 6)]) {
      const cut = await own.call("/etcdserverpb.Lease/LeaseKeepAlive", { chunks: [one, one, broken] });
      expect([cut.grpcStatus, answeredIds(cut)], "complete requests get their responses first").toEqual([13, [3, 3]]);
    }
    own.close();
  });

  it("keeps a watch after the client half-closes; a slow reader pauses the store and loses no event", async () => {
    const http2 = connectHttp2(`http://${server.address}`);
    http2.on("error", () => undefined);
    const stream = http2.request({
      ":method": "POST",
      ":path": "/etcdserverpb.Watch/Watch",
      "content-type": "application/grpc",
    });
    stream.on("error", () => undefined);
    stream.end(
      frame(m.WatchRequest.encode({ requestUnion: { type: "createRequest", value: { key: Buffer.from("w") } } })),
    );
    await expect.poll(() => store.watchStats.open).toBe(1);
    stream.pause();
    const value = new Uint8Array(10_000);
    for (let i = 0; i < 100; i++) {
      store.put(m.PutRequest.make({ key: Buffer.from("w"), value }));
      await new Promise((resolve) => setImmediate(resolve));
    }
    expect(store.watchStats.pauses).toBeGreaterThan(0);
    const chunks: Buffer[] = [];
    stream.on("data", (chunk: Buffer) => chunks.push(chunk));
    stream.resume();
    const revisions = (): readonly number[] =>
      splitFrames(Buffer.concat(chunks)).flatMap((one) =>
        m.WatchResponse.decode(one).events.map((event) => event.kv?.modRevision ?? 0),
      );
    await expect.poll(() => revisions().length).toBe(100);
    expect(revisions()).toEqual(Array.from({ length: 100 }, (_, i) => i + 2));
    stream.close();
    await expect.poll(() => store.watchStats.open).toBe(0);
    http2.destroy();
  });

  it("stops reading the requests of a watch whose client does not read the responses", async () => {
    const http2 = connectHttp2(`http://${server.address}`);
    http2.on("error", () => undefined);
    const stream = http2.request({
      ":method": "POST",
      ":path": "/etcdserverpb.Watch/Watch",
      "content-type": "application/grpc",
    });
    stream.on("error", () => undefined);
    stream.pause();
    const one = frame(m.WatchRequest.encode({ requestUnion: { type: "progressRequest", value: {} } }));
    const many = Buffer.concat(Array.from({ length: 1_000 }, () => one));
    let taken = 0;
    for (let i = 0; i < 300; i++) stream.write(many, () => taken++);
    await new Promise((resolve) => setTimeout(resolve, 200));
    const before = taken;
    expect(before).toBeLessThan(100); // of 300,000 requests, only the first window or two were sent
    stream.resume();
    await expect.poll(() => taken > before).toBe(true);
    stream.close();
    http2.destroy();
  });

  it("serves the standard health service", async () => {
    const check = async (): Promise<readonly number[]> => {
      const answer = await client.call("/grpc.health.v1.Health/Check", { chunks: [frame(new Uint8Array(0))] });
      return [...(answer.messages[0] ?? [])];
    };
    expect(await check()).toEqual([8, 1]);
    reasons = ["no leader is known"];
    expect(await check()).toEqual([8, 2]);
    const unknown = await client.call("/grpc.health.v1.Health/Check", {
      chunks: [frame(Uint8Array.of(0x0a, 1, 0x78))],
    });
    expect(unknown).toMatchObject({ grpcStatus: 5, grpcMessage: "unknown service" });
  });

  it("grpc-health/bounded-watches: rejects a watch beyond the limit, until another has ended", async () => {
    await server.close({ graceMs: 0 });
    await open({ limits: { ...defaultLimits, connectionsMax: 10 } });
    const [holder, other] = [new GrpcClient(server.address), new GrpcClient(server.address)];
    const watch = (from: GrpcClient, resetAfter: number) =>
      from.call("/grpc.health.v1.Health/Watch", { chunks: [frame(new Uint8Array())], resetAfter, timeoutMs: 20_000 });
    void watch(holder, 2);
    expect(await watch(holder, 1)).toMatchObject({ grpcStatus: 12, messages: [] });
    holder.session.destroy();
    await expect.poll(async () => (await watch(other, 1)).messages).toHaveLength(1);
    other.session.destroy();
  });
});

describe("HTTP", () => {
  it("reports health with reasons", async () => {
    expect(await call("GET", "/_althing/livez")).toMatchObject({ status: 200, text: "live\n" });
    expect(await call("GET", "/_althing/readyz")).toMatchObject({ status: 200 });
    expect(await call("GET", "/livez")).toMatchObject({ status: 200, text: "live\n" });
    expect(await call("GET", "/readyz")).toMatchObject({ status: 200, text: "ready\n" });
    expect(await call("GET", "/health")).toMatchObject({ status: 200, text: '{"health":"true"}' });
    reasons = ["no leader is known"];
    expect(await call("GET", "/_althing/readyz")).toMatchObject({
      status: 503,
      text: "not ready:\n- no leader is known\n",
    });
    expect((await call("GET", "/health")).status).toBe(503);
    expect((await call("GET", "/_althing/livez")).status).toBe(200);
  });

  it("serves metrics and versions, and lists the paths when one is unknown", async () => {
    expect(await call("GET", "/_althing/metrics")).toMatchObject({
      status: 200,
      text: "althing_up 1\n",
      headers: { "content-type": "text/plain; version=0.0.4" },
    });
    expect(parsed((await call("GET", "/version?x=1")).text)).toMatchObject({
      etcdserver: "3.4.31",
      etcdcluster: "3.4.0",
      commit: "5d1c0a7e",
      clusterVersions: { min: 1, max: 2 },
      clusterVersion: 1,
    });
    expect((await call("POST", "/version")).status).toBe(405);
    const lost = await call("GET", "/nope");
    expect(lost.status).toBe(404);
    expect(lost.text).toContain("/v3/kv/put");
  });

  it("rejects web pages of other origins, and host names that are not this machine's (http/same-origin)", async () => {
    const put = JSON.stringify({ key: b64("a") });
    const evil = await call("POST", "/v3/kv/put", put, { origin: "http://evil.example" });
    expect(evil.status).toBe(403);
    expect((await call("GET", "/version", "", { host: "evil.example" })).status).toBe(403);
    expect(
      (await call("GET", "/version", "", { host: "evil.example:7400", origin: "http://evil.example:7400" })).status,
    ).toBe(403);
    expect((await call("POST", "/v3/kv/put", put, { origin: `http://${server.address}` })).status).toBe(200);
    for (const host of [`localhost:${port()}`, "[::1]:80", "127.0.0.1", "a.localhost"]) {
      expect((await call("GET", "/version", "", { host })).status).toBe(200);
    }
  });

  it("closes a connection that sends its headers too slowly (http/request-limits)", async () => {
    await server.close({ graceMs: 0 });
    await open({ timings: { headersMs: 80 } });
    const socket = connect(port(), "127.0.0.1");
    socket.on("error", () => undefined);
    let text = "";
    socket.on("data", (chunk) => (text += chunk.toString()));
    socket.write("GET /version HTTP/1.1\r\n");
    const drip = setInterval(() => socket.write("x: y\r\n"), 10);
    await new Promise<void>((resolve) => socket.once("close", () => resolve()));
    clearInterval(drip);
    expect(text).toMatch(/^HTTP\/1\.1 408 /);
  });

  it("rejects headers over 16 KiB", async () => {
    expect((await call("GET", "/version", "", { "x-large": "y".repeat(20_000) })).status).toBe(431);
  });
});

describe("openTestServer()", () => {
  it("serves any host name on an address that other machines can reach, and plaintext on loopback", async () => {
    const before = server;
    await open({ address: "0.0.0.0:0" });
    expect((await call("GET", "/version", "", { host: "node1.example" })).status).toBe(200);
    await before.close({ graceMs: 0 });
  });

  it("closes within graceMs, with running calls, open streams and connections that have sent nothing", async () => {
    const silent = connect(port(), "127.0.0.1");
    silent.on("error", () => undefined);
    const client = new GrpcClient(server.address);
    const chunks = [frame(m.WatchRequest.encode({}))];
    const watch = client.call("/etcdserverpb.Watch/Watch", { chunks, end: false, timeoutMs: 50_000 });
    const lock = client.call("/v3lockpb.Lock/Lock", {
      chunks: [frame(m.LockRequest.encode({ name: Buffer.from("held") }))],
      timeoutMs: 50_000,
    });
    await expect.poll(() => store.watchStats.open).toBe(1);
    const started = performance.now();
    await server.close({ graceMs: 100 });
    expect(performance.now() - started).toBeLessThan(30_000);
    expect(await watch).toMatchObject({ grpcStatus: 14, grpcMessage: "etcdserver: server stopped" });
    expect((await lock).grpcStatus).toBeUndefined();
    expect(server.connections).toBe(0);
    await expect(call("GET", "/version")).rejects.toThrow(/ECONNREFUSED/);
    await server.close();
  });
});

interface Parsed {
  readonly result: Readonly<Record<string, unknown>>;
  readonly members?: unknown;
  readonly error?: unknown;
}

/** The JSON of a response. Each test knows which fields it has. */
function parsed(text: string): Parsed {
  return JSON.parse(text) as Parsed;
}
