/** What is wrong is said, and keeps no other run of the process waiting. */
import { describe, expect, it } from "vitest";
import type { SagaContext } from "./context.ts";
import { SagaAbort } from "./failure.ts";
import { Participants } from "./http/participants.ts";
import { saga } from "./saga.ts";
import { type JournalKind, journalKinds, SagaRig } from "./testing/saga-rig.ts";

const other = saga("other", (ctx) => ctx.step("one", () => 1));

async function begin(program: (ctx: SagaContext) => Promise<unknown>, kind: JournalKind = "memory") {
  const rig = new SagaRig(kind);
  rig.services = { participants: new Participants({ send: () => new Promise(() => undefined) }, rig.clock) };
  const tested = saga("tested", program);
  const engine = await rig.engine([tested, other]);
  const run = await rig.until(engine.start(tested, undefined), 5_000);
  const failure = async (): Promise<unknown> => await rig.until(run.result(), 5_000).catch((error: unknown) => error);
  return { rig, engine, run, failure };
}

const parked = (reason: string) => ({ code: "SAGA_PARKED", message: expect.stringContaining(reason) });

describe.each(journalKinds)("the %s journal takes", (kind) => {
  it("a reason that was cut in the middle of a character", async () => {
    const { failure } = await begin(() => Promise.reject(new SagaAbort("no 😀".slice(0, 4))), kind);
    expect(await failure()).toMatchObject({ code: "SAGA_ABORTED" });
  });

  it("a cancellation with an endless reason", async () => {
    const { rig, run, failure } = await begin((ctx) => ctx.signal("never"), kind);
    await rig.until(run.cancel(`\ud83d${"x".repeat(1_100_000)}`));
    expect(await failure()).toMatchObject({ code: "SAGA_ABORTED" });
  });
});

describe("an object that changes after the call is used as it was", () => {
  const echo = saga("echo", (_, { n }: { n: number }) => Promise.resolve(n));
  const shared = { n: 0 };
  const twice = <T>(call: (name: string) => Promise<T>): Promise<T[]> =>
    Promise.all([1, 2].map((n) => ((shared.n = n), call(`call ${n}`))));

  it("as the input of a run", async () => {
    const schema = { "~standard": { version: 1, vendor: "test", validate: (value: unknown) => ({ value }) } } as const;
    const validated = saga("validated", { input: schema }, (_, input: unknown) => Promise.resolve(input));
    const rig = new SagaRig();
    const engine = await rig.engine([echo, validated]);
    expect(await rig.until(twice(async () => (await engine.start(echo, shared)).result()))).toEqual([1, 2]);
    const results = twice(async () => (await engine.start(validated, shared)).result());
    expect(await rig.until(results)).toEqual([{ n: 1 }, { n: 2 }]);
  });

  it("as the input of a child, and as the body of a request", async () => {
    const rig = new SagaRig();
    const bodies: unknown[] = [];
    const send = ({ body }: { readonly body?: unknown }): Promise<never> => {
      bodies.push(body);
      return new Promise(() => undefined);
    };
    rig.services = { participants: new Participants({ send }, rig.clock) };
    const parent = saga("parent", (ctx) => twice((name) => ctx.child(name, echo, shared)));
    const caller = saga("caller", (ctx) => twice((name) => ctx.http(name, "https://bank.example/", { body: shared })));
    const engine = await rig.engine([echo, parent, caller]);
    expect(await rig.until((await rig.until(engine.start(parent, undefined))).result())).toEqual([1, 2]);
    await rig.until(engine.start(caller, undefined));
    await rig.clock.advance(1_000);
    expect(bodies).toEqual(['{"n":1}', '{"n":2}']);
  });
});

it("rejects a version that PostgreSQL's integer cannot hold", () => {
  expect(() => saga("late", { version: 202_612_251_200 }, other.run)).toThrow(/from 1 to 2147483647/);
});

describe("parks a run immediately, because no other attempt would help", () => {
  const circle: Record<string, never> = {};
  Object.assign(circle, { circle });

  it("when the input of a child cannot be stored", async () => {
    const { failure } = await begin((ctx) => ctx.child("other", other, circle));
    expect(await failure()).toMatchObject(parked("its input cannot be stored"));
  });

  it("when the body of a request is no JSON", async () => {
    const { failure } = await begin((ctx) => ctx.http("ask", "https://bank.example/", { body: circle }));
    expect(await failure()).toMatchObject(parked("its body"));
  });

  it("when the journal has no transactions for programs", async () => {
    const { failure } = await begin((ctx) => ctx.tx("count", () => 1));
    expect(await failure()).toMatchObject(parked("ctx.tx(name, pool"));
  });

  it.each([
    ["cannot be stored", circle],
    ["at most", "x".repeat(2_000_001)],
  ])("when the result of a transaction is wrong (%s), and commits nothing", async (reason, wrong) => {
    let isRepaired = false;
    const { rig, run, failure } = await begin(
      (ctx) =>
        ctx.tx("count", async (tx) => {
          const count = ((await tx.get<number>("count")) ?? 0) + 1;
          tx.put("count", count);
          return isRepaired ? count : wrong;
        }),
      "database",
    );
    expect(await failure()).toMatchObject(parked(reason));
    isRepaired = true;
    await rig.until(run.resume());
    expect(await rig.until(run.result())).toBe(1);
  });

  it("when a time is no number", async () => {
    const { failure } = await begin((ctx) => ctx.signal("soon", { timeoutMs: Number.NaN }));
    expect(await failure()).toMatchObject(parked("timeoutMs must be"));
  });

  it("when a branch of any() has a bug", async () => {
    const { failure } = await begin((ctx) => ctx.any({ one: () => Promise.reject(new TypeError("a bug")) }));
    expect(await failure()).toMatchObject(parked("a bug"));
  });

  it("when the program throws what has no text", async () => {
    const { failure } = await begin(() => Promise.reject(Object.create(null) as Error));
    expect(await failure()).toMatchObject(parked("it threw"));
  });
});

it("a service that never responds makes its run stuck, and an operator is notified once", async () => {
  const options = { timeoutMs: 100, retry: { maxDelayMs: 100 } };
  const { rig, run, failure } = await begin((ctx) => ctx.http("ask", "https://bank.example/", options));
  await rig.clock.advance(5_000);
  const reason = expect.stringContaining('the step "ask" failed 10 times: no response within 100 ms');
  expect(await rig.until(run.status())).toMatchObject({ status: "stuck", note: reason });
  expect(rig.events).toEqual([{ type: "run-stuck", run: run.id, saga: "tested", reason }]);
  await rig.until(run.cancel());
  expect(await failure()).toMatchObject({ code: "SAGA_ABORTED" });
});

it("a run is no longer stuck when its step has succeeded", async () => {
  const { rig, run } = await begin(async (ctx) => {
    const ask = ({ number }: { readonly number: number }) => (number < 12 ? Promise.reject(new Error("no")) : 1);
    await ctx.step("ask", ask, { retry: { maxDelayMs: 100 } });
    await ctx.signal("never");
  });
  await rig.clock.advance(5_000);
  expect(rig.events).toMatchObject([{ type: "run-stuck" }]);
  expect(await rig.until(run.status())).toMatchObject({ status: "running", note: undefined });
});
