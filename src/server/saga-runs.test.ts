/** Sagas over HTTP, from Python and with `fetch`, and the same runs through the CLI. */
import { execFile, spawnSync } from "node:child_process";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";
import { afterAll, beforeAll, expect, onTestFinished, test, vi } from "vitest";
import { runInProcess } from "../cli/testing/run-in-process.ts";
import { type Client, connect } from "../client.ts";
import { whenInstalled } from "../host/postgres/testing/when-installed.ts";
import { openEngine, SagaAbort, type SagaEngine, saga } from "../saga.ts";
import { RunWaiters } from "../services/run-waiters.ts";
import { type Account, SecuredNode } from "./testing/secured-node.ts";

const PATIENT = { timeout: 60_000 };
class Declined extends SagaAbort {}

const order = saga("order", async (ctx, input: { readonly customer: string }) => {
  ctx.setAttributes({ customer: input.customer });
  ctx.setState({ phase: "unpaid" });
  const payment = await ctx.signal<{ readonly ok: boolean }>("paid");
  if (!payment.ok) throw new Declined("declined", { card: 7 }, { code: "card", cause: new RangeError("limit") });
  ctx.progress("line one\nline two");
  return { input, at: new Date(0), total: 10n ** 20n, pdf: Uint8Array.of(255) };
});
const resultOf = (input: object) => ({
  input,
  at: "1970-01-01T00:00:00.000Z",
  total: `1${"0".repeat(20)}`,
  pdf: "/w==",
});

let node: SecuredNode;
let client: Client;
let engine: SagaEngine;
let anna: Account;

beforeAll(async () => {
  node = await SecuredNode.open();
  anna = await node.addUser("anna", "start,signal,read saga:order");
  client = await connect(node.endpoint, { token: node.root.token });
  engine = await openEngine(client, { sagas: [order] });
}, 120_000);
afterAll(async () => {
  await engine.close();
  await client.close();
  await node.close();
});

async function get(path: string, account: Account = anna): Promise<{ status: number; json: Record<string, unknown> }> {
  const response = await node.fetch(account, `saga-runs${path}`);
  return { status: response.status, json: (await response.json()) as Record<string, unknown> };
}

async function unpaid(id: string): Promise<void> {
  await node.post(anna, "saga-runs", { saga: "order", id, input: { customer: id } });
  await vi.waitFor(async () => expect((await get(`/${id}`)).json["state"]).toEqual({ phase: "unpaid" }), PATIENT);
}

const pay = (id: string, ok = true) => node.post(anna, `saga-runs/${id}/signal`, { name: "paid", data: { ok } });
const events = (id: string, last: string, account: Account = anna): Promise<Response> =>
  node.fetch(account, `saga-runs/${id}/events?after=0`, {
    headers: { authorization: `Bearer ${account.token}`, "last-event-id": last },
  });

whenInstalled(spawnSync("python3", ["--version"]).status === 0, "python3", () => {
  test("Python starts a run, follows it, signals it and receives its result", async () => {
    const program = `
import json, sys, urllib.request
opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
def call(path, body=None):
    data = None if body is None else json.dumps(body).encode()
    headers = {"Authorization": "Bearer " + sys.argv[2], "traceparent": "00-" + "1" * 32 + "-" + "2" * 16 + "-01"}
    return opener.open(urllib.request.Request(sys.argv[1] + "/_althing/v1/saga-runs" + path, data, headers))
run = json.load(call("", {"saga": "order", "input": {"customer": "\\u00de\\u00f3ra", "$type": "Date"}}))["id"]
types = []
for line in call(f"/{run}/events"):
    if line.startswith(b"event: "): types.append(line[7:].strip().decode())
    if line == b"event: state\\n": call(f"/{run}/signal", {"name": "paid", "data": {"ok": True}})
print(json.dumps([types, json.load(call(f"/{run}/result"))]))`;
    const { stdout } = await promisify(execFile)("python3", ["-c", program, node.endpoint, anna.token]);
    const [types, run] = JSON.parse(stdout) as [string[], { id: string }];
    expect(types).toEqual(["state", "progress", "end"]);
    const result = resultOf({ customer: "Þóra", $type: "Date" });
    expect(run).toMatchObject({ status: "completed", version: 1, startedBy: "anna", result });
    expect((await engine.run(run.id).status()).traceparent).toBe(`00-${"1".repeat(32)}-${"2".repeat(16)}-01`);
  }, 120_000);
});

test("a start with the same id and input is repeatable, and one with another input or saga is a conflict", async () => {
  const start = (input: object, name = "order") => node.post(node.root, "saga-runs", { saga: name, id: "same", input });
  expect((await start({ customer: "a", n: 1 })).json).toEqual({ id: "same", isNew: true });
  expect((await start({ n: 1, customer: "a" })).json).toEqual({ id: "same", isNew: false });
  const conflict = { status: 409, json: { error: { reason: "id-reused" } } };
  expect(await start({ customer: "b", n: 1 })).toMatchObject(conflict);
  expect(await start({ customer: "a", n: 1 }, "other")).toMatchObject(conflict);
});

test("a wait returns the run at its timeout, and the error of an aborted run at its end", async () => {
  await unpaid("declined");
  expect((await get("/declined/result?timeoutMs=20")).json).toMatchObject({ status: "running", stateId: 1 });
  const waiting = get("/declined/result?timeoutMs=100000");
  await pay("declined", false);
  const cause = { class: "RangeError", message: "limit" };
  const error = { class: "Declined", message: "declined", code: "card", details: { card: 7 }, cause };
  expect((await waiting).json).toMatchObject({ status: "aborted", error });
  expect((await pay("declined")).status).toBe(409);
}, 120_000);

test("a stream resumes after Last-Event-ID, and tells a client that has its end not to reconnect", async () => {
  await unpaid("resumed");
  const response = await events("resumed", "1");
  expect(response.headers.get("content-type")).toMatch(/^text\/event-stream/);
  await pay("resumed");
  const text = (await response.text()).replaceAll(":\n\n", "");
  expect(text).toMatch(
    /^id: 2\nevent: progress\ndata: "line one\\nline two"\n\nid: end\nevent: end\ndata: \{.*\}\n\n$/,
  );
  expect((await events("resumed", "end")).status).toBe(204);
  expect((await events("resumed", "one")).status).toBe(400);
}, 120_000);

test("run-routes/checked-while-waiting: only a reader of the saga sees a run, and only while it is one", async () => {
  await unpaid("private");
  const other = await node.addUser("other", "all saga:refund");
  for (const path of ["", "/result", "/events"]) expect((await get(`/private${path}`, other)).status).toBe(404);
  expect((await node.post(other, "sagas/updates", { run: "private", query: 0 })).json).toEqual({ updates: [] });
  expect((await get("", other)).json).toEqual({ runs: [], next: null });
  const reader = await node.addUser("reader", "read saga:order");
  const response = await events("private", "1", reader);
  await node.revoke(reader, "read saga:order");
  await pay("private");
  expect((await response.text()).replaceAll(":\n\n", "")).toMatch(/^event: failure\ndata: .*NOT_FOUND.*\n\n$/);
}, 120_000);

test("a decision fails without the permission read, because it could not identify its request", async () => {
  await unpaid("undecided");
  const { token } = await node.addUser("approver", "signal saga:order");
  await using other = await connect(node.endpoint, { token });
  await using approver = await openEngine(other, { sagas: [] });
  await expect(approver.run("undecided").approve("paid")).rejects.toThrow("lacks the permission read");
});

test("a cancellation without the permission read reports that it has taken effect", async () => {
  await unpaid("unseen");
  const canceller = await node.addUser("canceller", "signal saga:order");
  expect((await node.post(canceller, "saga-runs/unseen/cancel", {})).status).toBe(200);
  expect((await get("/unseen/result")).json).toMatchObject({ status: "aborted" });
});

test("listings filter over HTTP and in the CLI, and a client without access to rows reads the stream", async () => {
  for (const id of ["list-1", "list-2", "list-3"]) await unpaid(id);
  await node.post(anna, "saga-runs/list-2/cancel", { reason: "by mistake" });
  expect((await get("/list-2/result")).json).toMatchObject({ error: { message: "by mistake" } });
  const page = { runs: [{ id: "list-1" }], next: "list-1" };
  expect((await get("?from=list&status=running,stuck&limit=1")).json).toMatchObject(page);
  expect((await get("?saga=order&attributes.customer=list-3")).json).toMatchObject({ runs: [{ id: "list-3" }] });
  vi.stubEnv("ALTHING_TOKEN", anna.token);
  onTestFinished(() => void vi.unstubAllEnvs());
  const cli = async (...args: readonly string[]): Promise<string> =>
    (await runInProcess(["saga", ...args, "--endpoints", node.endpoint])).stdout;
  expect((await cli("list", "--attribute", "customer=list-3")).match(/list-\d/g)).toEqual(["list-3"]);
  expect(await cli("list", "--until", "2001-01-01 00:00")).not.toContain("list-");
  expect(await cli("show", "list-3")).toContain('attributes: {"customer":"list-3"}\nstate: {"phase":"unpaid"}');
  expect(await cli("watch", "list-2")).toBe('1 state {"phase":"unpaid"}\n');
}, 120_000);

test.each([
  ["saga-runs", { saga: "order", inptu: 1 }, 400],
  ["saga-runs", { saga: "order", id: "parent/child" }, 400],
  ["saga-runs", { saga: "order", delayMs: -1 }, 400],
  ["saga-runs", { saga: "order", input: "a".repeat(2_000_000) }, 413],
  ["sagas/start", { id: "a", saga: "order", version: 1, input: `{"${"n".repeat(16_001)}":1}` }, 413],
  ["sagas/start", { id: "a", saga: "order", version: Number.MAX_SAFE_INTEGER, seed: "1", createdMs: 0 }, 400],
  ["sagas/start", { id: "a", saga: "order", version: 1, seed: "1", createdMs: 1e300 }, 400],
  ["sagas/send", { run: "same", id: "m", type: "signal", name: "paid", sentMs: -1 }, 400],
  ["saga-runs", { saga: "refund" }, 403],
  ["saga-runs", { saga: "order", queue: "shared" }, 403],
  ["saga-runs/%ff/signal", { name: "paid" }, 404],
  ["saga-runs/none/cancel", {}, 404],
  ["saga-runs?status=done", undefined, 400],
  ["saga-runs/same/result?timeoutMs=999999999", undefined, 400],
])("bad request %#, to %s, is rejected", async (path, body, status) => {
  expect((await (body === undefined ? node.fetch(anna, path) : node.post(anna, path, body))).status).toBe(status);
});

test("run-routes/bounded-waiters: one user cannot take all places", () => {
  const waiters = new RunWaiters(9);
  const [leave] = Array.from({ length: 8 }, () => waiters.enter({ user: "a" }));
  expect(() => waiters.enter({ user: "a" })).toThrow("user a holds 8 requests that wait for a run");
  waiters.enter({ user: "b" })();
  leave?.();
  waiters.enter({ user: "a" });
});

test.each(["default", "other"])("`saga run` executes ctx.sql in the namespace %s", async (namespace) => {
  const file = fileURLToPath(new URL("../cli/testing/sql-saga.ts", import.meta.url));
  const args = ["saga", "run", file, "--namespace", namespace, "--endpoints", node.endpoint];
  vi.stubEnv("ALTHING_TOKEN", node.root.token);
  onTestFinished(() => void vi.unstubAllEnvs());
  expect(await runInProcess(args)).toMatchObject({ code: 0, stdout: '{"sum":3}\n' });
});

test("a start time in seconds is rejected", async () => {
  const { status, json } = await node.post(node.root, "saga-runs", { saga: "order", startAt: 1_800_000_000 });
  expect([status, JSON.stringify(json)]).toEqual([400, expect.stringContaining("milliseconds")]);
});
