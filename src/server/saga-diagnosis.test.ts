/** What the command, the API and the console's route show of a run that fails or waits. */
// @slow
import { afterAll, expect, onTestFinished, test, vi } from "vitest";
import { runInProcess } from "../cli/testing/run-in-process.ts";
import { connect } from "../client.ts";
import { type EngineOptions, openEngine, type SagaEvent, saga } from "../saga.ts";
import { SecuredNode } from "./testing/secured-node.ts";

const WAIT = { timeout: 15_000 };
const node = await SecuredNode.open();
const { token } = await node.addUser("ada", "admin");
const client = await connect(node.endpoint, { token });
afterAll(async () => {
  await client.close();
  await node.close();
});

async function engineOf(options: EngineOptions) {
  const engine = await openEngine(client, { onEvent: () => undefined, ...options });
  onTestFinished(() => engine.close());
  return engine;
}

async function cli(...args: readonly string[]): Promise<string> {
  vi.stubEnv("ALTHING_TOKEN", token);
  const result = await runInProcess(["saga", ...args, "--endpoints", node.endpoint]).finally(() => vi.unstubAllEnvs());
  return result.stdout + result.stderr;
}

async function get(path: string): Promise<unknown> {
  const headers = { authorization: `Bearer ${token}` };
  return await (await fetch(`${node.endpoint}/_althing/v1/${path}`, { headers })).json();
}

const countPages = (document?: { readonly pages: number }): number => (document as { pages: number }).pages;
const STACK = /TypeError: Cannot read .*\n {4}at countPages .*saga-diagnosis\.test\.ts\S*:\d+/;

test("a failing step shows its stack, which the journal has once", async () => {
  const events: SagaEvent[] = [];
  const retry = { initialDelayMs: 1, maxDelayMs: 1 };
  const pages = saga("pages", (ctx) => ctx.step("count", () => countPages(), { retry }));
  const engine = await engineOf({ sagas: [pages], onEvent: (event) => void events.push(event) });
  const run = await engine.start(pages, null, { id: "pages-1" });
  const stack = expect.stringMatching(STACK);
  await vi.waitFor(() => expect(events).toContainEqual(expect.objectContaining({ type: "run-stuck", stack })), WAIT);
  await run.pause();
  expect(await run.timeline()).toMatchObject([{ path: "count", stack }]);
  expect((await run.entries()).filter((entry) => "stack" in entry)).toHaveLength(1);
  expect(await cli("show", "pages-1")).toMatch(STACK);
  expect(await get("console/sagas/pages-1")).toMatchObject({ timeline: [{ stack }] });
});

test("a run that is parked for an error of its function shows that stack", async () => {
  const broken = saga("broken", () => Promise.resolve().then(() => countPages()));
  const warned = vi.spyOn(process, "emitWarning").mockReturnValue();
  onTestFinished(() => warned.mockRestore());
  await using engine = await openEngine(client, { sagas: [broken] });
  const run = await engine.start(broken, null, { id: "broken-1" });
  const stack = expect.stringMatching(STACK);
  await vi.waitFor(async () => expect((await run.status()).status).toBe("parked"), WAIT);
  expect(warned).toHaveBeenCalledWith(expect.stringContaining("is parked"), { type: "AlthingSaga", detail: stack });
  expect(await cli("show", "broken-1")).toMatch(STACK);
  expect(await get("console/sagas/broken-1")).toMatchObject({ stack });
});

test("a waiting run says what it waits for, also after it has left memory", async () => {
  const holder = saga("holder", async (ctx) => {
    await ctx.lock("seat");
    await ctx.signal("done");
  });
  const child = saga("child", (ctx) => ctx.approve("manager"));
  const retry = { initialDelayMs: 3_600_000, maxDelayMs: 3_600_000 };
  const review = saga("review", (ctx) =>
    Promise.all([
      ctx.signal("approved"),
      ctx.sleep(3_600_000),
      ctx.step("count", () => countPages(), { retry }),
      ctx.child("check", child, null),
    ]),
  );
  const engine = await engineOf({ sagas: [holder, review, child], evictAfterMs: 0 });
  const waitsOf = (id: string, waits: readonly object[]) =>
    vi.waitFor(async () => expect(await get(`saga-runs/${encodeURIComponent(id)}`)).toMatchObject({ waits }), WAIT);
  const run = await engine.start(review, null, { id: "one" });
  await engine.start(holder, null, { id: "first" });
  await waitsOf("first", [{ type: "signal", name: "done" }]);
  await engine.start(holder, null, { id: "second" });
  await waitsOf("second", [{ type: "lock", name: "seat" }]);
  await waitsOf("one/check", [{ type: "approval", name: "manager" }]);
  await vi.waitFor(async () => expect((await run.status()).wakeMs).toBeDefined(), WAIT);
  const untilMs = expect.any(Number);
  await waitsOf("one", [
    { type: "signal", name: "approved" },
    { type: "timer", untilMs },
    { type: "retry", name: "count", untilMs },
    { type: "child", name: "one/check" },
  ]);
  const text = /it waits for the signal approved, and the timer \S+ until 2\S+Z, and the next attempt of count at /;
  expect(await cli("show", "one")).toMatch(text);
  expect(await cli("list", "--saga", "review")).toMatch(text);
  expect(await get("console/sagas/one")).toMatchObject({ waiting: expect.stringMatching(text) });
});

test("a schedule is triggered by hand, with its input and its overlap policy", async () => {
  const report = saga("report", async (ctx, input: Date | string) => [input, await ctx.signal("go")]);
  const declared = { id: "nightly", cron: "0 3 1 1 *", saga: report, input: new Date(5), overlap: "skip" } as const;
  const engine = await engineOf({ sagas: [report], schedules: [declared] });
  const { schedules } = engine;
  const { nextMs } = await schedules.get("nightly");
  const said = await cli("schedule", "trigger", "nightly");
  expect(said).toMatch(/^started the run nightly@\S+\n$/);
  const first = said.slice("started the run ".length, -1);
  await expect(schedules.trigger("nightly")).rejects.toThrow(`its run ${first} has not ended`);
  await engine.run(first).signal("go", 1);
  expect(await engine.run(first).result()).toEqual([new Date(5), 1]);
  expect(await schedules.get("nightly")).toMatchObject({ lastRun: first, nextMs });

  await schedules.create({ ...declared, id: "stored", input: "x", overlap: "cancel", paused: true });
  const [earlier, later] = [
    engine.run(await schedules.trigger("stored")),
    engine.run(await schedules.trigger("stored")),
  ];
  await expect(earlier.result()).rejects.toMatchObject({ code: "SAGA_ABORTED" });
  await later.signal("go", 2);
  expect(await later.result()).toEqual(["x", 2]);
  await expect(schedules.trigger("none")).rejects.toMatchObject({ code: "NOT_FOUND" });
});
