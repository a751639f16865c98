/**
 * The JSON API through a complete protocol server: paths, wrong requests, administration, and the status of each error.
 */
import { afterEach, beforeEach, describe, expect, it, vi } from "vitest";
import { AlthingError, type ErrorCode, errors } from "../../base/errors.ts";
import { groupId, nodeId } from "../../base/ids.ts";
import { timestamp } from "../../base/timestamp.ts";
import { defaultLimits } from "../../config/limits.ts";
import type { ObservedEvent } from "../../ports/observer.ts";
import type { ProtocolServer } from "../../server/protocol-server.ts";
import { openTestServer } from "../../server/testing/test-server.ts";
import { httpStatusOfError } from "../http/api-error.ts";
import { callApi, type JsonResponse } from "../testing/json-client.ts";
import { memoryEtcd } from "../testing/memory-etcd.ts";
import {
  type MemoryKeyspace,
  memoryKeyspace,
  storedKey,
  tabletView,
  transactionNumber,
} from "../testing/memory-keyspace.ts";

let keyspace: MemoryKeyspace;
let server: ProtocolServer;
const observed: ObservedEvent[] = [];

const call = (
  method: string,
  path: string,
  body?: string | Uint8Array,
  headers?: Readonly<Record<string, string>>,
): Promise<JsonResponse> => callApi(server.address, method, path, body, headers === undefined ? {} : { headers });
const get = (path: string): Promise<JsonResponse> => call("GET", path);
const post = (path: string, body: unknown = {}): Promise<JsonResponse> => call("POST", path, JSON.stringify(body));

beforeEach(async () => {
  keyspace = memoryKeyspace();
  observed.length = 0;
  server = await openTestServer({
    coordination: memoryEtcd(),
    keyspace,
    limits: { ...defaultLimits, transactionBytesMax: 100_000 },
    observer: { observe: (event) => observed.push(event) },
  });
});

afterEach(async () => {
  await server.close({ graceMs: 0 });
  await keyspace.close();
});

describe("JsonApi", () => {
  it("lists tablets, with boundaries as keys or as stored bytes", async () => {
    keyspace.admin.tabletViews = [
      tabletView(4, undefined, "m", {
        pinned: true,
        change: { type: "split", at: storedKey(["user", 7, Uint8Array.of(255)]), child: groupId(9), isSticky: true },
        leading: {
          node: nodeId(2),
          members: [{ id: nodeId(2), role: "voter" }],
          sizeBytes: 5,
          requestsPerSecond: 1.5,
          locks: 1,
          waiting: 2,
          intents: 3,
        },
      }),
      { ...tabletView(5, "m", undefined), range: { from: storedKey("m"), to: Uint8Array.of(0x50, 255) } },
    ];
    const { status, json } = await get("tablets");
    expect(status).toBe(200);
    expect(json).toEqual({
      tablets: [
        {
          tablet: 4,
          from: null,
          to: { text: "m" },
          epoch: 1,
          replicas: [1, 2, 3],
          pinned: true,
          change: { type: "split", at: { tuple: ["user", 7, { base64: "/w==" }] }, child: 9 },
          leader: {
            node: 2,
            members: [{ id: 2, role: "voter" }],
            sizeBytes: 5,
            requestsPerSecond: 1.5,
            locks: 1,
            waiting: 2,
            intents: 3,
          },
        },
        expect.objectContaining({ tablet: 5, to: { stored: "UP8=" }, change: null, leader: null }),
      ],
    });
  });

  it("splits, merges, moves and unpins tablets", async () => {
    expect(await post("tablets/4/split", { at: { text: "g" } })).toMatchObject({
      status: 200,
      json: { left: 4, right: 99 },
    });
    expect((await post("tablets/4/split", { at: { stored: "UA==" } })).status).toBe(200);
    expect((await call("POST", "tablets/4/split")).status).toBe(200);
    expect((await post("tablets/4/merge")).json).toEqual({ tablet: 4 });
    expect((await post("tablets/4/move", { to: [3, 1] })).json).toEqual({ tablet: 4, to: [3, 1] });
    expect((await post("tablets/4/unpin")).json).toEqual({ tablet: 4 });
    expect(keyspace.admin.changes).toEqual([
      ["split", 4, storedKey("g")],
      ["split", 4, Uint8Array.of(0x50)],
      ["split", 4, undefined],
      ["merge", 4],
      ["move", 4, [3, 1]],
      ["move", 4, []],
    ]);
  });

  it("lists nodes, drains them, and changes their zone and weight", async () => {
    const view = { node: nodeId(1), name: "a", zone: "z", weight: 2_000, drained: true, tablets: 4 };
    keyspace.admin.nodeViews = [view];
    expect((await get("nodes")).json).toEqual({
      nodes: [{ node: 1, name: "a", zone: "z", weight: 2, drained: true, tablets: 4 }],
    });
    expect((await post("nodes/1/drain", { drained: true })).json).toEqual({ node: 1, drained: true });
    expect((await post("nodes/1/place", { zone: "y", weight: 3 })).json).toEqual({ node: 1, zone: "y", weight: 3 });
    expect(keyspace.admin.changes).toEqual([
      ["drain", 1, true],
      ["place", 1, { zone: "y", weight: 3_000 }],
    ]);
  });

  it("lists transactions, shows one, and resolves it", async () => {
    const [first, second] = [transactionNumber(1), transactionNumber(2)];
    keyspace.admin.transactionViews = [
      {
        transaction: first,
        began: timestamp(5),
        gateway: nodeId(1),
        state: "prepared",
        anchor: storedKey("a"),
        keys: [storedKey("a")],
        waitsFor: [],
      },
      {
        transaction: second,
        began: timestamp(6),
        gateway: nodeId(2),
        state: "waiting",
        anchor: undefined,
        keys: [],
        waitsFor: [{ transaction: first, key: storedKey("a") }],
      },
    ];
    const firstJson = {
      transaction: first,
      began: 5,
      gateway: 1,
      state: "prepared",
      anchor: { text: "a" },
      keys: [{ text: "a" }],
      waitsFor: [],
    };
    expect((await get("transactions?limit=1")).json).toEqual({ transactions: [firstJson], silentNodes: [] });
    expect((await get(`transactions/${second}`)).json).toMatchObject({
      anchor: null,
      waitsFor: [{ transaction: first, key: { text: "a" } }],
    });
    expect((await post(`transactions/${first}/resolve`)).json).toEqual({ transaction: first, outcome: "aborted" });
    expect(await get(`transactions/${transactionNumber(3)}`)).toMatchObject({
      status: 404,
      json: {
        error: { code: "NOT_FOUND", retry: "never", message: expect.stringContaining("has ended, or never existed") },
      },
    });
  });

  it.each<[string, unknown, string, string | undefined]>([
    ["tablets/4/split", { at: { text: "a" }, att: 1 }, "att is not a known field (did you mean at?)", "att"],
    ["tablets/4/split", { at: "a" }, "at must be an object with one of text, tuple, base64, stored", "at"],
    ["tablets/4/split", { at: { text: "a", base64: "" } }, "at must be an object with one of", "at"],
    ["tablets/4/split", { at: { text: "\ud800" } }, "at has no valid text", "at"],
    ["tablets/4/split", { at: { base64: "YQ" } }, "at has no valid base64", "at"],
    ["tablets/4/split", { at: { tuple: [1.5] } }, "at has no valid tuple: ", "at"],
    ["tablets/4/split", { at: { tuple: [{ float: 1 }] } }, "at has no valid tuple: an object in a tuple", "at"],
    ["tablets/x/split", {}, "Cannot find the tablet x: its id is an integer of at least 1", undefined],
    ["tablets/0/merge", {}, "Cannot find the tablet 0", undefined],
    ["tablets/4/merge", { force: true }, "force is not a known field", "force"],
    ["tablets/4/move", {}, "to is missing", "to"],
    ["tablets/4/move", { to: [] }, "to must not be empty", "to"],
    ["tablets/4/move", { to: [1, "2"] }, "to.1 must be an integer of at least 1", "to.1"],
    ["tablets/4/move", { to: [1, 1] }, "to contains a node twice", undefined],
    ["nodes/1/drain", { drained: 1 }, "drained must be true or false", "drained"],
    ["nodes/1/place", {}, "neither zone nor weight is given", undefined],
    ["nodes/1/place", { zone: 1 }, "zone must be a string", "zone"],
    ["nodes/1/place", { weight: -1 }, "weight must be a number from 0.001", "weight"],
    ["transactions/xyz/resolve", {}, "its id has 32 hexadecimal digits", undefined],
    ["tablets/4/merge", [], "the request must be a JSON object", undefined],
    ["tablets/4/merge", null, "the request must be a JSON object", undefined],
  ])("rejects POST %s %j and names the field", async (path, body, message, field) => {
    const { status, json } = await post(path, body);
    expect(json).toEqual({
      error: {
        code: "REQUEST_INVALID",
        retry: "never",
        message: expect.stringContaining(message),
        ...(field === undefined ? {} : { field }),
      },
    });
    expect(status).toBe(400);
    expect(keyspace.admin.changes).toEqual([]);
  });

  it("rejects invalid JSON, invalid UTF-8, and fields that objects inherit", async () => {
    const refused = async (body: string | Uint8Array): Promise<unknown> => {
      const { status, json } = await call("POST", "tablets/4/merge", body);
      expect(status).toBe(400);
      return json;
    };
    const invalid = (message: string): unknown => ({
      error: expect.objectContaining({ code: "REQUEST_INVALID", message: expect.stringContaining(message) }),
    });
    expect(await refused("{")).toEqual(invalid("Cannot read the request as JSON"));
    expect(await refused(Uint8Array.of(0x22, 0xff, 0x22))).toEqual(invalid("it is not UTF-8"));
    expect(await refused('{"__proto__":{}}')).toEqual(invalid("__proto__ is not a known field"));
    for (const deep of ["[".repeat(30_000), `{"value":${'{"a":'.repeat(6_000)}1${"}".repeat(6_000)}}`]) {
      expect(await refused(deep)).toEqual({ error: expect.objectContaining({ code: "VALUE_TOO_DEEP" }) });
    }
    // Text is not nested
    expect(await refused(`{"a":"${'[\\"'.repeat(6_000)}"}`)).toEqual(invalid("a is not a known field"));
    expect((await get("transactions?limit=x")).json).toEqual(invalid("limit must be an integer of at least 1"));
    expect((await get("tablets?all")).json).toEqual(invalid("all is not a known field"));
    expect((await post("tablets/4/unpin?force=1")).json).toEqual(invalid("not in the URL"));
    expect(Object.getPrototypeOf({})).toBe(Object.prototype);
  });

  it("returns 405 for a wrong method and 404 for an unknown path", async () => {
    expect(await get("tablets/4/split")).toMatchObject({ status: 405, allow: "POST" });
    expect(await call("DELETE", "tablets")).toMatchObject({ status: 405, allow: "GET" });
    expect(await get("transactions/run")).toMatchObject({ status: 405, allow: "POST" });
    expect(await get("nowhere")).toMatchObject({ status: 404, json: { error: { code: "NOT_FOUND" } } });
    expect(await get("tablets/")).toMatchObject({ status: 404 });
    expect(await post("tablets//split")).toMatchObject({ status: 404 });
  });

  it("http-api/body-limit: rejects a body over the limit of its path before it has arrived", async () => {
    const long = JSON.stringify({ at: { text: "a".repeat(70_000) } });
    expect(await call("POST", "tablets/4/split", long)).toMatchObject({
      status: 413,
      json: { error: { code: "REQUEST_TOO_LARGE", message: expect.stringContaining("over 65536 bytes") } },
    });
    const declared = await call("POST", "transactions/run", "", { "content-length": "999999999" }).catch(
      () => undefined,
    );
    expect(declared).toMatchObject({ status: 413 });
  });

  it("rejects JSON that would block the event loop, and writes nothing", async () => {
    const key = { text: "k" };
    const put = (json: object): object => ({ type: "put", key, value: { json } });
    const map = Object.fromEntries(Array.from({ length: 20_000 }, (_, i) => [`k${i}`, 1]));
    for (const [statements, message] of [
      [Array(6).fill(put(map)), "over 100000 properties with varying names"],
      [[put({ ["n".repeat(16_001)]: 1 })], "a property name of over 16000 characters"],
      [[put(Array(400_001).fill(0))], "over 400000 values"],
      [Array(10_001).fill({ type: "not validated" }), "more than 10000 statements"],
    ] as const) {
      expect(await post("transactions/run", { statements })).toMatchObject({
        status: 413,
        json: { error: { code: "REQUEST_TOO_LARGE", message: expect.stringContaining(message) } },
      });
    }
    const { json } = await post("transactions/run", { statements: [{ type: "get", key }] });
    expect(json).toEqual({ results: [{ value: null }] });
  });

  it("parses a long body in pieces, and serves other work between them", async () => {
    const json = Array.from({ length: 10_000 }, (_, i) => i);
    const statements = [{ type: "put", key: { text: "k" }, value: { json } }];
    const body = JSON.stringify({ statements }).replaceAll(",", `,${" ".repeat(50)}`);
    let iteration = 0;
    let counting = setImmediate(function count() {
      iteration++;
      counting = setImmediate(count);
    });
    const [parse, iterations] = [JSON.parse, new Set<number>()];
    using spy = vi.spyOn(JSON, "parse").mockImplementation((text) => {
      if (text.length > 60_000) iterations.add(iteration);
      return parse(text) as unknown;
    });
    const { status } = await call("POST", "transactions/run", body).finally(() => clearImmediate(counting));
    expect([status, iterations.size]).toEqual([200, 8]);
    expect(Math.max(...spy.mock.calls.map(([text]) => text.length))).toBeLessThan(70_000);
    const read = await post("transactions/run", { statements: [{ type: "get", key: { text: "k" } }] });
    expect(read.json).toEqual({ results: [{ value: { text: JSON.stringify(json) } }] });
  });

  it("rejects requests from web pages of other origins", async () => {
    const origin = { origin: "http://evil.example" };
    expect(await call("POST", "tablets/4/merge", "{}", origin)).toMatchObject({ status: 403 });
    expect(await call("GET", "tablets", "", { host: "evil.example" })).toMatchObject({ status: 403 });
    expect(keyspace.admin.changes).toEqual([]);
  });

  it("http-api/json-response: sends operating errors with their code, and no details of other errors", async () => {
    keyspace.admin.failure = new AlthingError("CONFLICT", "Cannot split 4: it moves", {
      details: { inside: 1, statement: 2 },
    });
    expect(await post("tablets/4/split")).toEqual({
      status: 409,
      allow: undefined,
      json: { error: { code: "CONFLICT", message: "Cannot split 4: it moves", retry: "safe", statement: 2 } },
    });
    keyspace.admin.failure = new TypeError("secret inside");
    const { status, json } = await post("tablets/4/split");
    expect([status, json]).toEqual([
      520,
      { error: { code: "INTERNAL", message: "Cannot finish: internal error", retry: "unsafe" } },
    ]);
    expect(observed).toContainEqual(
      expect.objectContaining({ type: "request-handler-failed", message: "secret inside" }),
    );
  });

  it("http-api/removed-node: a removed node does not report on the cluster, so that clients try another", async () => {
    await server.close({ graceMs: 0 });
    server = await openTestServer({ coordination: memoryEtcd(), keyspace, isRemoved: () => true });
    for (const path of ["tablets", "nodes", "transactions"])
      expect(await get(path)).toMatchObject({
        status: 503,
        json: { error: { code: "GROUP_NO_LEADER", message: expect.stringContaining("removed from the cluster") } },
      });
    expect(await get("limits")).toMatchObject({ status: 200 });
  });

  it("does not exist on a node without a keyspace", async () => {
    await server.close({ graceMs: 0 });
    server = await openTestServer({
      coordination: memoryEtcd(),
    });
    expect(await get("tablets")).toMatchObject({ status: 404, json: expect.stringContaining("Nothing is served") });
  });
});

describe("httpStatusOfError", () => {
  // `curl --retry` repeats requests of every method after these.
  const repeated = [408, 429, 500, 502, 503, 504];
  it.each(Object.keys(errors) as ErrorCode[])(
    "http-api/no-automatic-retry: tools do not repeat a request that may have been done: %s",
    (code) => {
      const status = httpStatusOfError[code];
      expect(status).toBeGreaterThanOrEqual(400);
      if (errors[code].retry === "unsafe") expect(repeated).not.toContain(status);
    },
  );
});
