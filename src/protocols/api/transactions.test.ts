/**
 * Transactions of the JSON API, in one request and over several, on real tablets in memory. Also both protocols on one
 * node.
 */
// @slow
import { afterEach, beforeEach, describe, expect, it } from "vitest";
import { nodeId } from "../../base/ids.ts";
import { connect } from "../../client.ts";
import { defaultLimits } from "../../config/limits.ts";
import { CALLS_PATH } from "../../database/remote/api-path.ts";
import {
  type CallResponse,
  decodeCallResponse,
  encodeCall,
  HANDLE_BYTES,
  type TransactionCall,
} from "../../database/remote/call-wire.ts";
import { noMajorityError } from "../../group/members/majority.ts";
import type { ProtocolServer } from "../../server/protocol-server.ts";
import { openTestServer } from "../../server/testing/test-server.ts";
import { callApi, type JsonResponse } from "../testing/json-client.ts";
import { memoryEtcd } from "../testing/memory-etcd.ts";
import { type MemoryKeyspace, memoryKeyspace } from "../testing/memory-keyspace.ts";

let keyspace: MemoryKeyspace;
let server: ProtocolServer;

const post = (path: string, body: unknown = {}, signal?: AbortSignal): Promise<JsonResponse> =>
  callApi(server.address, "POST", `transactions/${path}`, JSON.stringify(body), signal === undefined ? {} : { signal });
const text = (text: string): object => ({ text });
const put = (key: string, value: string): object => ({ type: "put", key: text(key), value: text(value) });
const get = (key: string): object => ({ type: "get", key: text(key) });
const run = (...statements: readonly object[]): Promise<JsonResponse> => post("run", { statements });
const error = (code: string, more: object = {}): object => ({
  json: { error: expect.objectContaining({ code, ...more }) },
});

async function begin(options: object = {}): Promise<string> {
  const { status, json } = await post("begin", options);
  expect(status).toBe(200);
  return (json as { readonly handle: string }).handle; // as http-api.md says
}

beforeEach(async () => {
  keyspace = memoryKeyspace();
  server = await openTestServer({
    coordination: memoryEtcd(),
    keyspace,
    limits: { ...defaultLimits, transactionBytesMax: 100_000, valueBytesMax: 50_000, openTransactionsMax: 3 },
  });
});

afterEach(async () => {
  await server.close({ graceMs: 0 });
  expect(keyspace.gateway.open).toBe(0);
  await keyspace.close();
});

describe("transactions/run", () => {
  it("runs every kind of statement, over two tablets, and sees its own writes", async () => {
    const first = await run(
      put("a", "1"),
      { type: "put", key: { tuple: ["user", 7] }, value: { json: { name: "Ann" } } },
      { type: "insert", key: { base64: "/w==" }, value: { base64: "/wA=" } },
      put("z", "2"),
      get("a"),
      get("nope"),
      { type: "delete", key: text("z") },
      get("z"),
    );
    expect(first).toMatchObject({
      status: 200,
      json: { results: [{}, {}, {}, {}, { value: { text: "1" } }, { value: null }, {}, { value: null }] },
    });
    expect((await run({ type: "scan" })).json).toMatchObject({
      results: [
        {
          rows: [
            { key: { tuple: ["user", 7] }, value: { text: '{"name":"Ann"}' } },
            { key: { text: "a" }, value: { text: "1" } },
            { key: { base64: "/w==" }, value: { base64: "/wA=" } },
          ],
          more: false,
        },
      ],
    });
  });

  it("scans by prefix and bounds, both ways, page by page", async () => {
    const keys = Array.from({ length: 200 }, (_, i) => `k${String(i).padStart(3, "0")}`);
    await run(...keys.map((key) => put(key, key)), put("j", ""), put("l", ""));
    const scan = async (scanning: object): Promise<readonly [readonly string[], boolean]> => {
      const { json } = await run({ type: "scan", ...scanning });
      const [result] = (json as { results: [{ rows: { key: { text: string } }[]; more: boolean }] }).results;
      return [result.rows.map(({ key }) => key.text), result.more];
    };
    expect(await scan({ prefix: text("k") })).toEqual([keys, false]);
    expect(await scan({ from: text("k010"), to: text("k012") })).toEqual([["k010", "k011"], false]);
    expect(await scan({ prefix: text("k"), limit: 2, after: text("k100") })).toEqual([["k101", "k102"], true]);
    expect(await scan({ prefix: text("k"), reverse: true, limit: 2 })).toEqual([["k199", "k198"], true]);
    expect(await scan({ prefix: text("k"), reverse: true, after: text("k001") })).toEqual([["k000"], false]);
    expect(await scan({ prefix: text("k"), after: text("x") })).toEqual([[], false]);
    expect(await scan({ prefix: text("k"), after: text("a") })).toEqual([keys, false]);
  });

  it("writes nothing when a condition fails, and says which one", async () => {
    await run(put("stock", "3"));
    const attempt = (condition: object): Promise<JsonResponse> => run(put("order", "x"), condition, put("stock", "2"));
    expect(await attempt({ type: "check", key: text("stock"), exists: false })).toEqual({
      status: 412,
      allow: undefined,
      json: {
        error: { code: "CHECK_FAILED", message: "Cannot continue: the key exists", retry: "never", statement: 1 },
      },
    });
    const check = (more: object): Promise<JsonResponse> => attempt({ type: "check", key: text("stock"), ...more });
    const failed = { status: 412, ...error("CHECK_FAILED", { statement: 1, retry: "never" }) };
    expect(await check({ value: text("4") })).toMatchObject(failed);
    expect(await check({ exists: false })).toMatchObject(failed);
    expect(await attempt({ type: "check", key: text("none"), value: text("") })).toMatchObject(failed);
    const exists = { status: 412, ...error("ALREADY_EXISTS", { statement: 1 }) };
    expect(await attempt({ type: "insert", key: text("stock"), value: text("9") })).toMatchObject(exists);
    expect(await check({ value: text("3"), exists: true })).toMatchObject({ status: 400 });
    expect((await run(get("stock"), get("order"))).json).toMatchObject({
      results: [{ value: text("3") }, { value: null }],
    });
    expect((await check({ value: text("3") })).status).toBe(200);
    expect((await run(get("stock"))).json).toMatchObject({ results: [{ value: text("2") }] });
  });

  it("txn-api/check-holds: lets one of three succeed that check the same value and change it, at every isolation level", async () => {
    for (const isolation of ["read-committed", "repeatable-read", "serializable"]) {
      await run(put("n", "0"));
      const statements = [{ type: "check", key: text("n"), value: text("0") }, put("n", "1")];
      const both = await Promise.all([1, 2, 3].map(() => post("run", { isolation, statements })));
      const statuses = both.map(({ status }) => status);
      expect(
        statuses.toSorted((a, b) => a - b),
        isolation,
      ).toEqual([200, 412, 412]);
    }
  });

  it.each<[object, string]>([
    [{}, "statements is missing"],
    [{ statements: {} }, "statements must be a list of statements"],
    [{ statements: [{ type: "got" }] }, 'statements.0.type must be "get"'],
    [{ statements: [{ type: "get" }] }, "statements.0.key is missing"],
    [{ statements: [get("a"), { ...get("a"), value: 1 }] }, "statements.1.value is not a known field"],
    [{ statements: [{ ...get("a"), lock: "strong" }] }, 'statements.0.lock must be "key-share" or'],
    [
      { statements: [{ type: "put", key: text("a"), value: "b" }] },
      "statements.0.value must be an object with one of text",
    ],
    [{ statements: [{ type: "scan", limit: 0 }] }, "statements.0.limit must be an integer of at least 1"],
    [{ statements: [{ type: "scan", prefix: text("a"), from: text("b") }] }, "pass either prefix, or from and to"],
    [{ statements: [{ type: "get", key: { tuple: [] } }] }, "an empty tuple cannot be a key"],
    [{ statements: [], isolation: "none" }, 'isolation must be "serializable" or'],
    [{ statements: [], timeoutMs: 0 }, "timeoutMs must be an integer from 1 to 600000"],
  ])("rejects %j", async (body, message) => {
    const refused = error("REQUEST_INVALID", { message: expect.stringContaining(message) });
    expect(await post("run", body)).toMatchObject({ status: 400, ...refused });
  });

  it("rejects keys, values and transactions that are too large", async () => {
    const tooLarge = { status: 413, ...error("REQUEST_TOO_LARGE", { statement: 0 }) };
    expect(await run(put("a".repeat(4_000), ""))).toMatchObject(tooLarge);
    expect(await run(put("a", "b".repeat(1_100_000)))).toMatchObject(tooLarge);
    expect(await run(...Array.from({ length: 10_001 }, () => get("a")))).toMatchObject({ status: 413 });
  });

  it("names the nodes without which there is no majority", async () => {
    keyspace.link.oracleError = noMajorityError("get a timestamp", [nodeId(2), nodeId(3)]);
    expect(await run(get("a"))).toMatchObject({
      status: 503,
      ...error("GROUP_NO_LEADER", { missing: [2, 3], statement: 0 }),
    });
    keyspace.link.oracleError = undefined;
  });

  it("reports an unknown outcome, and does not run the transaction again", async () => {
    keyspace.link.onSend = ({ type }) => (type === "one-phase-commit" ? "lost-response" : undefined);
    const answer = await run(put("a", "1"));
    expect(answer).toMatchObject({ status: 520, ...error("OUTCOME_UNKNOWN", { retry: "unsafe" }) });
    const names = keyspace.link.sent.flatMap((sent) => (sent.type === "one-phase-commit" ? [sent.transaction] : []));
    expect(new Set(names).size).toBe(1);
    keyspace.link.onSend = () => undefined;
    expect((await run(get("a"))).json).toMatchObject({ results: [{ value: text("1") }] });
  });

  it("fails after timeoutMs and has written nothing", async () => {
    const handle = await begin();
    await post(`${handle}/run`, { statements: [{ ...get("a"), lock: "update" }] });
    const late = await post("run", { timeoutMs: 100, statements: [{ ...get("a"), lock: "update" }, put("a", "2")] });
    expect(late).toMatchObject({ status: 503, ...error("TXN_TIMEOUT", { retry: "safe" }) });
    await post(`${handle}/rollback`);
    expect((await run(get("a"))).json).toMatchObject({ results: [{ value: null }] });
  });

  it("is rolled back when its client closes the connection", async () => {
    const handle = await begin();
    await post(`${handle}/run`, { statements: [{ ...get("a"), lock: "update" }] });
    const client = new AbortController();
    const waiting = post("run", { statements: [{ ...get("a"), lock: "update" }, put("a", "2")] }, client.signal);
    await expect.poll(() => keyspace.gateway.open).toBe(2);
    client.abort();
    await expect(waiting).rejects.toThrow("aborted");
    await expect.poll(() => keyspace.gateway.open).toBe(1);
    await post(`${handle}/rollback`);
  });
});

describe("transactions over several requests", () => {
  it("show their writes to others only after the commit", async () => {
    const handle = await begin();
    expect((await post(`${handle}/run`, { statements: [put("a", "1"), get("a")] })).json).toEqual({
      results: [{}, { value: text("1") }],
    });
    expect((await run(get("a"))).json).toMatchObject({ results: [{ value: null }] });
    const committed = await post(`${handle}/commit`, { statements: [put("b", "2")] });
    expect(committed).toMatchObject({ status: 200, json: { results: [{}] } });
    expect((await run(get("a"), get("b"))).json).toMatchObject({
      results: [{ value: text("1") }, { value: text("2") }],
    });
  });

  it("txn-api/idempotent-commit: a repeated commit gets the outcome of the first one; other requests are rejected then", async () => {
    const handle = await begin();
    expect((await post(`${handle}/commit`, { statements: [put("a", "1")] })).json).toEqual({ results: [{}] });
    expect(await post(`${handle}/commit`, { statements: [put("a", "2")] })).toMatchObject({ status: 200 });
    expect(await post(`${handle}/run`, { statements: [] })).toMatchObject({ status: 404, ...error("NOT_FOUND") });
    expect(await post(`${handle}/rollback`)).toMatchObject({ status: 409, ...error("CONFLICT") });
    expect((await run(get("a"))).json).toMatchObject({ results: [{ value: text("1") }] });
  });

  it("txn-api/idempotent-commit: the outcome of a commit that is repeated after a restart is unknown", async () => {
    const handle = await begin();
    expect((await post(`${handle}/commit`, { statements: [put("a", "1")] })).status).toBe(200);
    await server.close({ graceMs: 0 });
    server = await openTestServer({ coordination: memoryEtcd(), keyspace });
    expect(await post(`${handle}/commit`, { statements: [put("a", "2")] })).toMatchObject({
      status: 520,
      ...error("OUTCOME_UNKNOWN", { retry: "unsafe", reason: "unknown-handle" }),
    });
    expect((await run(get("a"))).json).toMatchObject({ results: [{ value: text("1") }] });
  });

  it("txn-api/idempotent-commit: a commit that is repeated while the first one runs waits for the same outcome", async () => {
    const handle = await begin();
    await post(`${handle}/run`, { statements: [put("a", "1"), { type: "savepoint", name: "s" }] });
    let isFirst = true;
    keyspace.link.servesProbes = true;
    keyspace.link.onSend = ({ type }) => {
      if (type !== "one-phase-commit" || !isFirst) return undefined;
      isFirst = false;
      return "lost"; // so that the commit takes a while
    };
    const first = post(`${handle}/commit`);
    await expect.poll(() => isFirst).toBe(false);
    const second = post(`${handle}/commit`);
    expect((await Promise.all([first, second])).map(({ status }) => status)).toEqual([200, 200]);
    keyspace.link.servesProbes = false;
    keyspace.link.onSend = () => undefined;
  });

  it("roll back to savepoints by name, the newest one of a name first", async () => {
    const handle = await begin();
    const point = (type: string, name: string): object => ({ type, name });
    const step = (...statements: readonly object[]): Promise<JsonResponse> => post(`${handle}/run`, { statements });
    await step(put("a", "0"), point("savepoint", "s"), put("a", "1"), point("savepoint", "s"), put("a", "2"));
    expect((await step(point("roll-back-to", "s"), get("a"))).json).toMatchObject({
      results: [{}, { value: text("1") }],
    });
    expect((await step(point("release", "s"), point("roll-back-to", "s"), get("a"))).json).toMatchObject({
      results: [{}, {}, { value: text("0") }],
    });
    expect(await step(point("release", "s"), point("release", "s"))).toMatchObject({
      status: 404,
      ...error("NOT_FOUND", { statement: 1, transaction: "open" }),
    });
    expect((await post(`${handle}/commit`)).status).toBe(200);
    expect((await run(get("a"))).json).toMatchObject({ results: [{ value: text("0") }] });
  });

  it("txn-api/stop-at-failure: stay open when a condition fails, with the writes before it", async () => {
    const handle = await begin();
    const statements = [put("a", "1"), { type: "check", key: text("b"), exists: true }, put("a", "2")];
    expect(await post(`${handle}/run`, { statements })).toMatchObject(
      error("CHECK_FAILED", { statement: 1, transaction: "open" }),
    );
    expect((await post(`${handle}/run`, { statements: [get("a")] })).json).toEqual({ results: [{ value: text("1") }] });
    expect((await post(`${handle}/rollback`)).json).toEqual({});
    expect((await post(`${handle}/rollback`)).json).toEqual({});
  });

  it("say whether a savepoint still helps or the transaction is over", async () => {
    const [holder, other] = [await begin(), await begin()];
    const locked = { ...get("a"), lock: "update", waitMs: 50 };
    await post(`${holder}/run`, { statements: [locked] });
    const savepoint = { type: "savepoint", name: "s" };
    expect(await post(`${other}/run`, { statements: [put("b", "1"), savepoint, locked] })).toMatchObject({
      status: 409,
      ...error("TXN_LOCK_TIMEOUT", { statement: 2, transaction: "failed" }),
    });
    expect(await post(`${other}/run`, { statements: [put("c", "1")] })).toMatchObject(
      error("TXN_LOCK_TIMEOUT", { statement: 0 }),
    );
    const back = { type: "roll-back-to", name: "s" };
    expect((await post(`${other}/run`, { statements: [back, get("b")] })).json).toMatchObject({
      results: [{}, { value: text("1") }],
    });
    await post(`${other}/run`, { statements: [{ type: "release", name: "s" }] });
    expect(await post(`${other}/run`, { statements: [locked] })).toMatchObject(
      error("TXN_LOCK_TIMEOUT", { transaction: "over" }),
    );
    expect((await post(`${other}/run`, { statements: [] })).status).toBe(404);
    await post(`${holder}/rollback`);
  });

  it("open-txn/idle-timeout: are rolled back with their locks when the client is silent", async () => {
    const handle = await begin({ idleMs: 2_000 });
    await post(`${handle}/run`, { statements: [{ ...get("a"), lock: "update" }, put("a", "1")] });
    expect(keyspace.gateway.open).toBe(1);
    await expect.poll(() => keyspace.gateway.open).toBe(0);
    await expect.poll(() => keyspace.link.busy).toBe(0);
    const gone = { status: 404, ...error("NOT_FOUND", { message: expect.stringContaining("rolled back") }) };
    expect(await post(`${handle}/run`, { statements: [] })).toMatchObject(gone);
    expect(await post(`${handle}/commit`)).toMatchObject(gone);
  });

  it("open-txn/one-request: have one request at a time", async () => {
    const [holder, other] = [await begin(), await begin()];
    const locked = { statements: [{ ...get("a"), lock: "update" }] };
    await post(`${holder}/run`, locked);
    const waiting = post(`${other}/run`, locked);
    await expect.poll(() => keyspace.gateway.open).toBe(2);
    for (const path of ["run", "commit", "rollback"]) {
      const body = path === "run" ? { statements: [] } : {};
      expect(await post(`${other}/${path}`, body)).toMatchObject({ status: 409, ...error("CONFLICT") });
    }
    await post(`${holder}/rollback`);
    expect((await waiting).status).toBe(200);
    await post(`${other}/rollback`);
  });
});

describe("transactions of both protocols on one node", () => {
  /** A transaction of `althing/client` that stays open until `end` is called. */
  async function openByClient(): Promise<{ readonly end: () => Promise<unknown> }> {
    const client = await connect(server.address);
    const [entered, ending] = [Promise.withResolvers<void>(), Promise.withResolvers<void>()];
    const work = client.db.transaction(async (tx) => {
      await tx.get("a", { lock: "share" });
      entered.resolve();
      await ending.promise;
    });
    await Promise.race([entered.promise, work]);
    return {
      end: () => {
        ending.resolve();
        void client.close();
        return work.catch((failure: unknown) => failure);
      },
    };
  }

  it("open-txn/bounded: share the limit: one that ends in one protocol frees a slot in the other", async () => {
    const client = await connect(server.address);
    const once = { maxAttempts: 1 };
    const message = expect.stringContaining("holds 3 open transactions") as string;
    const handles = [await begin(), await begin()];
    const third = await openByClient();
    expect(await post("begin")).toMatchObject({
      status: 429,
      ...error("GROUP_OVERLOADED", { message, retry: "safe" }),
    });
    const refused = client.db.transaction((tx) => tx.get("a"), once);
    await expect(refused).rejects.toMatchObject({ code: "GROUP_OVERLOADED", message });

    await third.end();
    handles.push(await begin());
    const refusedAgain = client.db.transaction((tx) => tx.get("a"), once);
    await expect(refusedAgain).rejects.toMatchObject({ code: "GROUP_OVERLOADED" });

    await post(`${handles.pop()}/rollback`);
    expect(await client.db.transaction((tx) => tx.get("a"), once)).toBeUndefined();
    for (const handle of handles) await post(`${handle}/rollback`);
    await client.close();
  });

  it("open-txn/one-protocol: cannot be reached through the other protocol, even with the right handle", async () => {
    const call = async (
      handle: Uint8Array,
      more: Pick<TransactionCall, "number" | "action">,
    ): Promise<CallResponse> => {
      const bytes = encodeCall({ handle, isRetry: false, options: { level: "serializable" }, ...more });
      const answer = await fetch(`http://${server.address}${CALLS_PATH}`, { method: "POST", body: bytes.slice() });
      return decodeCallResponse(new Uint8Array(await answer.arrayBuffer()));
    };
    const handle = await begin();
    await post(`${handle}/run`, { statements: [put("a", "1")] });
    const commit = { number: 2, action: { type: "commit", writes: [] } } as const;
    expect(await call(Buffer.from(handle, "base64url"), commit)).toMatchObject({ outcome: { type: "retry" } });
    expect((await post(`${handle}/run`, { statements: [get("a")] })).json).toEqual({ results: [{ value: text("1") }] });
    await post(`${handle}/rollback`);

    const other = new Uint8Array(HANDLE_BYTES).fill(7);
    const read = { type: "read", keys: [Uint8Array.of(1)] } as const;
    const begun = await call(other, { number: 1, action: { type: "run", writes: [], step: read } });
    expect(begun).toMatchObject({ result: { type: "values" } });
    expect(await post(`${Buffer.from(other).toString("base64url")}/commit`)).toMatchObject({ status: 520 });
    await call(other, { number: 0, action: { type: "abort" } });
  });

  it("open-txn/close: are rolled back when the server closes", async () => {
    await post(`${await begin()}/run`, { statements: [{ ...get("a"), lock: "share" }] });
    const other = await openByClient();
    expect(keyspace.gateway.open).toBe(2);
    await server.close({ graceMs: 0 });
    await expect.poll(() => keyspace.gateway.open).toBe(0);
    await other.end();
  });
});
