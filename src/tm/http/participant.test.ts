/** The helper's background work and its handling of bad requests. `conformance.test.ts` has the protocol. */
// @slow
import { once } from "node:events";
import { connect } from "node:net";
import { expect, it } from "vitest";
import { utf8 } from "../../base/bytes.ts";
import { NodeRandom } from "../../host/node-random.ts";
import type { OutboundRequest } from "../../ports/outbound.ts";
import { memoryDatabase } from "../../saga-testing.ts";
import { ManualClock } from "../../sim/testing/manual-clock.ts";
import { participant } from "../../two-phase-commit-participant.ts";
import { parseXid } from "../xid.ts";
import { databaseStore } from "./branch-store.ts";
import { Branches } from "./branches.ts";
import { ParticipantService } from "./participant.ts";
import { BranchRejected } from "./protocol.ts";
import { clientOf, keyspaceRows, listen, newXid, stockOperations, unhurried } from "./testing/stock-service.ts";

function open(extra = {}) {
  const db = memoryDatabase();
  const world = { nowMs: 1_000_000, verdicts: new Map<string, string>(), errors: [] as unknown[] };
  const clock = { wallMs: () => world.nowMs, timer: () => ({ cancel: () => undefined }) };
  const send = ({ url }: OutboundRequest) => {
    const verdict = [...world.verdicts].find(([xid]) => url.includes(`/${parseXid(xid)?.txId}/`))?.[1] ?? "wait";
    return Promise.resolve({ status: 200, headers: {}, body: JSON.stringify({ verdict }), retryAfterMs: undefined });
  };
  const store = databaseStore(db);
  const operations = { ...stockOperations(keyspaceRows), ...extra };
  const service = new ParticipantService(
    { clock, random: new NodeRandom(), outbound: { send } },
    { store, inquiry: { url: "http://node" }, retentionMs: 60_000, onError: (error) => world.errors.push(error) },
    operations,
  );
  const request = async (method: string, target: string, body: string | Uint8Array = "") => {
    const response = await service.respond({
      method,
      target,
      headers: {},
      body: typeof body === "string" ? utf8(body) : body,
    });
    return { status: response.status, ...(JSON.parse(response.body) as Record<string, unknown>) };
  };
  const call = (xid: string, operation = "reserve", input: unknown = { item: "chair", count: 1 }) =>
    request("POST", `/branches/${xid}/calls/1`, JSON.stringify({ operation, input, timeoutMs: 5_000 }));
  const prepare = (xid: string) => request("POST", `/branches/${xid}/prepare`, '{"calls":[1]}');
  const branches = new Branches(store, operations, clock);
  const statesAfter = async (ms: number, xids: readonly string[]) => {
    world.nowMs += ms;
    await service.sweep(unhurried.signal);
    return await Promise.all(xids.map((xid) => branches.status(xid)));
  };
  return { db, world, store, branches, request, call, prepare, statesAfter };
}

it("tm-participant/handlers-end: a handler that never returns fails, and its branch can continue", async () => {
  const db = memoryDatabase();
  const clock = new ManualClock();
  const { promise: isStalled, resolve } = Promise.withResolvers<void>();
  let attempts = 0;
  const rollback = (): unknown => (++attempts === 1 ? new Promise(() => resolve()) : undefined);
  const branches = new Branches(databaseStore(db), { hold: { call: () => 1, rollback } }, clock, 1_000);
  const xid = newXid();
  await branches.call(xid, { number: 1, operation: "hold", input: null, timeoutMs: 5_000 });
  const first = branches.expire(xid).catch((error: unknown) => error);
  await isStalled;
  await clock.advance(1_000);
  expect(await first).toMatchObject({ code: "TIMEOUT" });
  expect(await branches.rollback(xid)).toBe("rolled-back");
});

it("tm-participant/prepared-waits: an active branch expires, and a prepared one ends only with a verdict", async () => {
  const { db, world, branches, call, prepare, statesAfter } = open();
  const xids = [newXid(), newXid(), newXid(), newXid()] as const;
  for (const xid of xids) await call(xid);
  for (const xid of xids.slice(1)) await prepare(xid);
  expect(await statesAfter(4_999, xids)).toEqual(["active", "prepared", "prepared", "prepared"]);
  await branches.expire(xids[1]); // it was prepared after a sweep had listed it
  expect(await statesAfter(20_000, xids)).toEqual(["rolled-back", "prepared", "prepared", "prepared"]);
  world.verdicts.set(xids[1], "unknown").set(xids[2], "commit").set(xids[3], "abort");
  expect(await statesAfter(1, xids)).toEqual(["rolled-back", "prepared", "committed", "rolled-back"]);
  expect(await statesAfter(60_000, xids)).toEqual(["absent", "prepared", "committed", "rolled-back"]);
  expect(world.errors).toEqual([]);
  world.verdicts.set(xids[1], "committed?");
  expect(await statesAfter(1, xids)).toEqual(["absent", "prepared", "absent", "absent"]);
  expect(String(world.errors)).toContain("no verdict");
  expect(await db.get("chair")).toEqual({ free: 8, sold: 1 });
});

it("tm-participant/no-late-work: a call that its rollback has overtaken reserves nothing", async () => {
  const { db, branches, call } = open();
  const xid = newXid();
  await branches.rollback(xid);
  expect([(await call(xid)).status, await db.get("chair")]).toEqual([410, undefined]);
});

it("a sweep passes a branch whose handler fails, also beyond its first page", async () => {
  const broken = { call: () => 1, rollback: () => Promise.reject(new Error("broken")) };
  const { world, store, call, statesAfter } = open({ broken });
  const first = newXid();
  await call(first, "broken");
  const later = { state: "active", atMs: 2_000_000, calls: "[]" } as const;
  for (let count = 0; count < 500; count++) await store.update(newXid(), () => Promise.resolve(later));
  const last = newXid();
  await call(last);
  expect(await statesAfter(5_000, [first, last])).toEqual(["active", "rolled-back"]);
  expect(String(world.errors)).toBe("Error: broken");
});

it("votes read-only without a second phase, and no if `prepare` rejects", async () => {
  const picky = { call: () => 1, prepare: () => Promise.reject(new BranchRejected("closed", { until: 9 })) };
  const { call, prepare } = open({ picky });
  const [reader, refuser] = [newXid(), newXid()];
  await call(reader, "count");
  for (let round = 0; round < 2; round++) expect(await prepare(reader)).toEqual({ status: 200, vote: "read-only" });
  await call(refuser, "picky");
  expect(await prepare(refuser)).toEqual({ status: 409, reason: "closed", details: { until: 9 } });
});

it("tm-participant/opaque-errors: a commit that throws is a failure, and the branch stays prepared", async () => {
  const fickle = { call: () => 1, commit: () => Promise.reject(new BranchRejected("table secret")) };
  const { world, request, call, prepare, branches } = open({ fickle });
  const xid = newXid();
  await call(xid, "fickle").then(() => prepare(xid));
  expect(await request("POST", `/branches/${xid}/commit`)).toEqual({
    status: 500,
    reason: "the participant has failed",
  });
  expect(world.errors).toHaveLength(1);
  expect(await branches.status(xid)).toBe("prepared");
});

it("rejects malformed requests, and changes nothing", async () => {
  const { db, world, request, call, branches } = open();
  const xid = newXid();
  const at = `/branches/${xid}`;
  const deep = `{"operation":"count","timeoutMs":1,"input":${"[".repeat(50_000)}${"]".repeat(50_000)}}`;
  for (const body of ["", "null", "[]", "{}", '{"operation":"count"}', deep, Uint8Array.of(0xff)])
    expect((await request("POST", `${at}/calls/1`, body)).status).toBe(400);
  for (const operation of ["nothing", "constructor", "__proto__"])
    expect((await call(xid, operation)).status).toBe(400);
  expect((await request("POST", `${at}/prepare`, '{"calls":"1"}')).status).toBe(400);
  expect((await request("GET", `${at}/rollback`)).status).toBe(405);
  for (const path of ["/", "/branches/identity/rollback", `${at}/calls/0`, `${at}/forget`])
    expect((await request("POST", path)).status, path).toBe(404);
  expect((await call(xid, "reserve", { item: "chair", count: 1, note: "é".repeat(130_000) })).status).toBe(413);
  expect([await branches.status(xid), await db.get("chair"), world.errors]).toEqual(["absent", undefined, []]);
});

it("survives a client that disconnects in the middle of a body, or sends too much", async () => {
  await using handler = participant({ store: databaseStore(memoryDatabase()) }, {});
  const handled: Promise<void>[] = [];
  await using server = await listen((request, response) => handled.push(handler(request, response)));
  const post = (bytes: number) => {
    const socket = connect(Number(new URL(server.url).port), "127.0.0.1").on("error", () => undefined);
    socket.write(`POST / HTTP/1.1\r\nhost: a\r\ncontent-length: 9000000\r\n\r\n${"x".repeat(bytes)}`);
    return socket;
  };
  const cut = post(10);
  await expect.poll(() => handled.length, { timeout: 20_000 }).toBe(1);
  cut.destroy();
  await handled[0];
  expect(String(await once(post(1_048_577), "data"))).toContain("413");
  expect(await clientOf(server.url, {}).identify(unhurried)).toHaveLength(32);
});

it("rejects invalid options", () => {
  const store = databaseStore(memoryDatabase());
  expect(() => participant({ store, secret: "" }, {})).toThrow("the secret is empty");
  expect(() => participant({} as never, {})).toThrow("needs a store");
  expect(() => participant({ store }, { a: { commit: () => 1 } as never })).toThrow("needs a function `call`");
  expect(() => participant({ store, inquiry: { url: "node:7400" } }, {})).toThrow("the URL is invalid");
});
