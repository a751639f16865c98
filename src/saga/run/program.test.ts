/** Branches, save-points and the pivot; and that each of them survives a replay in every state. */
import { describe, expect, it } from "vitest";
import type { SagaContext } from "../context.ts";
import { SagaAbort, StepFailed } from "../failure.ts";
import { saga } from "../saga.ts";
import { SagaRig } from "../testing/saga-rig.ts";

type Program = (ctx: SagaContext, did: (what: string, ms?: number) => Promise<void>) => Promise<unknown>;

interface Told {
  readonly status: string;
  /** The result, or the reason of the failure. */
  readonly end: unknown;
  readonly done: readonly string[];
}

/** Runs the program in one process, or in a new one after each `turnMs`. */
async function told(program: Program, turnMs = Number.POSITIVE_INFINITY): Promise<Told> {
  const rig = new SagaRig();
  const done: string[] = [];
  const work = async (what: string, ms = 0): Promise<void> => {
    if (ms > 0) await new Promise<void>((resolve) => void rig.clock.timer(ms, resolve));
    done.push(what);
  };
  const tested = saga("tested", async (ctx) => await program(ctx, work));
  let engine = await rig.engine([tested]);
  const run = await rig.until(engine.start(tested, undefined, { id: "r" }));
  const client = await rig.engine([]);
  for (let turn = 0; turn < 200; turn++) {
    const { status, data, note } = await rig.until(client.run(run.id).status());
    if (status === "completed") return { status, end: data === undefined ? undefined : JSON.parse(data), done };
    if (status === "aborted" || status === "parked") return { status, end: note, done };
    await rig.clock.advance(Math.min(turnMs, 60_000));
    if (turnMs === Number.POSITIVE_INFINITY) continue;
    await rig.until(engine.close());
    engine = await rig.engine([tested]);
  }
  throw new Error("it does not end");
}

describe("all()", () => {
  const program: Program = (ctx, did) =>
    ctx.all({
      tax: (c) => c.step("rate", () => did("tax", 30).then(() => 7)),
      risk: async (c) => {
        await c.step("rate", () => did("risk", 10));
        return await c.step("rate", () => did("risk again", 10).then(() => "low"));
      },
    });
  it("returns each branch's result; equal names in two branches are two steps", async () => {
    const { end, done } = await told(program);
    expect(end).toEqual({ tax: 7, risk: "low" });
    expect(done).toEqual(["risk", "risk again", "tax"]);
  });
  it("cancels the others when one fails, and compensates when that is not caught", async () => {
    const failing: Program = async (ctx, did) => {
      const compensate = (): Promise<void> => did("undo a");
      await ctx.step("a", () => did("a"), { compensate });
      await ctx.all({
        no: (c) => c.step("no", () => did("no", 20).then(() => Promise.reject(new SagaAbort("no")))),
        slow: (c) => c.step("slow", () => did("slow", 500), { compensate: () => did("undo slow") }),
        late: async (c) => {
          await c.sleep(5_000);
          await c.step("late", () => did("late"));
        },
      });
    };
    expect(await told(failing)).toEqual({
      status: "aborted",
      end: "no",
      done: ["a", "no", "slow", "undo slow", "undo a"],
    });
  });
});

describe("race()", () => {
  const program: Program = async (ctx, did) => {
    const first = await ctx.race({
      dear: (c) => c.step("book", () => did("dear", 50), { compensate: () => did("undo dear") }),
      cheap: (c) => c.step("book", () => did("cheap", 20).then(() => 12), { compensate: () => did("undo cheap") }),
      never: (c) => c.signal("never"),
    });
    await ctx.sleep(100);
    await ctx.step("pay", () => did("pay"));
    return first;
  };
  it("returns the first, and compensates what the others did before it continues", async () => {
    expect(await told(program)).toEqual({
      status: "completed",
      end: { branch: "cheap", value: 12 },
      done: ["cheap", "dear", "undo dear", "pay"],
    });
  });
  it("has the same winner in a replay", async () => {
    const { end, done } = await told(program, 60);
    expect(end).toEqual({ branch: "cheap", value: 12 });
    expect(done.filter((what) => what === "pay" || what === "undo cheap")).toEqual(["pay"]);
  });
  it("is a timeout when one branch sleeps", async () => {
    const timeout: Program = (ctx) => ctx.race({ yes: (c) => c.signal("yes"), late: (c) => c.sleep(3_600_000) });
    expect((await told(timeout)).end).toEqual({ branch: "late" });
  });
});

describe("any()", () => {
  it("passes over failures, and fails when all do", async () => {
    const program: Program = async (ctx, did) => {
      const found = await ctx.any({
        down: (c) => c.step("ask", () => did("down").then(() => Promise.reject(new SagaAbort("down")))),
        up: (c) => c.step("ask", () => did("up", 50).then(() => "answer")),
      });
      await ctx.any({ one: () => Promise.reject(new SagaAbort("x")), two: () => Promise.reject(new SagaAbort("y")) });
      return found;
    };
    expect(await told(program)).toMatchObject({ status: "aborted", end: "no branch succeeded (one: x; two: y)" });
  });
});

describe("map()", () => {
  it("keeps the order of the items, and the limit", async () => {
    let most = 0;
    let now = 0;
    const program: Program = (ctx, did) =>
      ctx.map(
        [30, 10, 20, 5],
        (c, ms) =>
          c.step("work", async () => {
            most = Math.max(most, ++now);
            await did(String(ms), ms);
            now--;
            return ms * 2;
          }),
        { concurrency: 2 },
      );
    expect((await told(program)).end).toEqual([60, 20, 40, 10]);
    expect(most).toBe(2);
  });
});

describe("scope()", () => {
  it("compensates its own steps when it fails, and the saga can continue", async () => {
    const program: Program = async (ctx, did) => {
      await ctx.step("a", () => did("a"), { compensate: () => did("undo a") });
      try {
        await ctx.scope("try", async (c) => {
          await c.step("b", () => did("b"), { compensate: () => did("undo b") });
          await c.step("c", () => did("c"), { compensate: () => did("undo c") });
          throw new SagaAbort("no");
        });
      } catch {
        return await ctx.step("other", () => did("other").then(() => "other way"));
      }
      return "not reached";
    };
    const expected = { status: "completed", end: "other way", done: ["a", "b", "c", "undo c", "undo b", "other"] };
    expect(await told(program)).toEqual(expected);
  });
});

describe("pivot()", () => {
  it("ends the time of compensation: steps are repeated, and a wish to cancel is ignored", async () => {
    let fails = 3;
    const program: Program = async (ctx, did) => {
      await ctx.step("hold", () => did("hold"), { compensate: () => did("release") });
      const forward = await ctx.pivot("charge", () => did("charge").then(() => "receipt"));
      await forward.step("ship", async () => {
        await did("ship");
        if (fails-- > 0) throw new SagaAbort("not today");
      });
      return forward.output;
    };
    expect(await told(program)).toEqual({
      status: "completed",
      end: "receipt",
      done: ["hold", "charge", "ship", "ship", "ship", "ship"],
    });
  });
  it("gives its result to the branches of the context that it returns", async () => {
    const program: Program = async (ctx) => {
      const forward = await ctx.pivot("charge", () => "receipt");
      return await forward.all({ a: (c) => c.map([1], (inner) => Promise.resolve([c.output, inner.output])) });
    };
    expect((await told(program)).end).toEqual({ a: [["receipt", "receipt"]] });
  });
  it("compensates when it says no itself", async () => {
    const program: Program = async (ctx, did) => {
      await ctx.step("hold", () => did("hold"), { compensate: () => did("release") });
      await ctx.pivot("charge", () => Promise.reject(new SagaAbort("declined")));
    };
    expect(await told(program)).toEqual({ status: "aborted", end: "declined", done: ["hold", "release"] });
  });
});

describe("step()", () => {
  it("is repeated after errors, up to the limit, and the saga may catch StepFailed", async () => {
    const program: Program = async (ctx, did) => {
      try {
        await ctx.step("flaky", () => did("try").then(() => Promise.reject(new Error("503"))), {
          retry: { maxAttempts: 3, initialDelayMs: 1_000 },
        });
      } catch (error) {
        return error instanceof StepFailed ? error.message : "another error";
      }
      return "not reached";
    };
    const end = 'the step "flaky" failed 3 times: 503';
    expect(await told(program)).toEqual({ status: "completed", end, done: ["try", "try", "try"] });
    expect(await told(program, 700)).toEqual({ status: "completed", end, done: ["try", "try", "try"] });
  });
  it("is repeated when it takes too long, and its signal is aborted", async () => {
    const reasons: unknown[] = [];
    const program: Program = (ctx, did) =>
      ctx.step(
        "slow",
        async ({ number, signal }) => {
          signal.addEventListener("abort", () => reasons.push(signal.reason));
          await did(`attempt ${number}`, number === 1 ? 9_000 : 10);
          return number;
        },
        { timeoutMs: 1_000 },
      );
    expect((await told(program)).end).toBe(2);
    expect(reasons).toEqual([expect.objectContaining({ code: "TIMEOUT" })]);
  });
  it("must be alone under its name in its scope", async () => {
    const program: Program = (ctx, did) =>
      Promise.all([ctx.step("same", () => did("one", 10)), ctx.step("same", () => did("two", 10))]);
    expect(await told(program)).toMatchObject({ status: "parked", end: expect.stringContaining("ctx.map()") });
  });
  it("must return plain data, and little of it", async () => {
    const url: Program = (ctx) => ctx.step("where", () => ({ at: new URL("https://example.org") }));
    expect(await told(url)).toMatchObject({
      status: "parked",
      end: expect.stringContaining("an instance of URL (at at)"),
    });
    const large: Program = (ctx) => ctx.step("page", () => "x".repeat(2_100_000));
    expect(await told(large)).toMatchObject({ status: "parked", end: expect.stringContaining("at most 2000000") });
  });
});

describe("now(), random() and uuid()", () => {
  it("are the same in each replay", async () => {
    const drawn = new Map<string, Set<unknown>>();
    const note = (what: string, value: unknown): void =>
      void drawn.set(what, (drawn.get(what) ?? new Set()).add(value));
    const program: Program = async (ctx, did) => {
      note("uuid", ctx.uuid());
      note("now", ctx.now());
      note("random", ctx.random());
      await ctx.step("a", () => did("a", 10));
      note("later", ctx.now());
      note("another", ctx.uuid());
      await ctx.sleep(5_000);
    };
    expect((await told(program, 1_000)).status).toBe("completed");
    expect([...drawn.values()].map((values) => values.size)).toEqual([1, 1, 1, 1, 1]);
    expect(new Set([...drawn.values()].flatMap((values) => [...values])).size).toBe(5);
  });
});

describe("a program that fails by mistake", () => {
  it("is parked, nothing is compensated, and it continues when it was repaired", async () => {
    const rig = new SagaRig();
    const done: string[] = [];
    let isRepaired = false;
    const broken = saga("broken", async (ctx) => {
      await ctx.step("a", () => void done.push("a"), { compensate: () => void done.push("undo a") });
      if (!isRepaired) throw new TypeError("x is not a function");
      return await ctx.step("b", () => "done");
    });
    const engine = await rig.engine([broken]);
    const run = await rig.until(engine.start(broken, undefined));
    expect(await rig.failureOf(run.result())).toMatchObject({
      code: "SAGA_PARKED",
      message: expect.stringContaining("TypeError: x is not a function"),
    });
    expect(rig.events).toContainEqual(expect.objectContaining({ type: "run-parked", run: run.id }));
    isRepaired = true;
    await rig.until(run.resume());
    expect(await rig.until(run.result())).toBe("done");
    expect(done).toEqual(["a"]);
  });
});

describe("a program that has lost the compensation of a step", () => {
  const open = async () => {
    const rig = new SagaRig();
    const done: string[] = [];
    const of = (isComplete: boolean) =>
      saga("lost", async (ctx) => {
        await ctx.step(
          "charge",
          () => "9",
          isComplete ? { compensate: (_, { output }) => void done.push(`${output}`) } : {},
        );
        await ctx.signal("never");
      });
    const first = await rig.engine([of(true)]);
    const { id } = await rig.until(first.start(of(true), undefined));
    await rig.clock.advance(500);
    await rig.until(first.close());
    const second = await rig.engine([of(false)]);
    await rig.until(second.run(id).cancel("the customer left"));
    expect(await rig.failureOf(second.run(id).result())).toMatchObject({
      code: "SAGA_PARKED",
      message: expect.stringContaining('"charge" must be compensated, and the program has no compensation for it'),
    });
    return { rig, done, id, second, whole: of(true) };
  };
  it("is parked when it has to be undone, and continues with the program that has it", async () => {
    const { rig, done, id, second, whole } = await open();
    await rig.until(second.close());
    const third = await rig.engine([whole]);
    await rig.until(third.run(id).resume());
    expect(await rig.failureOf(third.run(id).result())).toMatchObject({ code: "SAGA_ABORTED" });
    expect(done).toEqual(["9"]);
  });
  it("or continues when a person has undone the step", async () => {
    const { rig, id, second } = await open();
    await rig.until(second.run(id).skip("charge"));
    await rig.until(second.run(id).resume());
    expect(await rig.failureOf(second.run(id).result())).toMatchObject({ code: "SAGA_ABORTED" });
  });
});

it("a step of a save-point whose compensation the program has lost can be skipped", async () => {
  const rig = new SagaRig();
  const of = (isComplete: boolean) =>
    saga("lost", async (ctx) => {
      const compensate = () => new Promise<never>(() => undefined); // the process ends before it has a response
      const attempt = ctx.scope("try", async (c) => {
        await c.step("hold", () => "9", isComplete ? { compensate } : {});
        throw new SagaAbort("no");
      });
      return await attempt.catch(() => "went on");
    });
  const first = await rig.engine([of(true)]);
  const { id } = await rig.until(first.start(of(true), undefined));
  await rig.clock.advance(500);
  await rig.until(first.close());
  const second = await rig.engine([of(false)]);
  const run = second.run(id);
  expect(await rig.failureOf(run.result())).toMatchObject({ code: "SAGA_PARKED" });
  await rig.until(run.skip("try/hold"));
  await rig.until(run.resume());
  expect(await rig.until(run.result())).toBe("went on");
});

describe("a replay of another program", () => {
  const story = async (names: readonly string[], then: readonly string[], isUndone = false): Promise<string> => {
    const rig = new SagaRig();
    const of = (steps: readonly string[], isFirst: boolean) =>
      saga("changed", async (ctx) => {
        for (const name of steps) await ctx.step(name, () => name, { compensate: () => undefined });
        if (isFirst && isUndone) throw new SagaAbort("no");
        if (isFirst) await ctx.sleep(60_000);
      });
    const first = await rig.engine([of(names, true)]);
    const run = await rig.until(first.start(of(names, true), undefined, { id: "r" }));
    await rig.clock.advance(isUndone ? 0 : 1_000);
    await rig.until(first.close());
    const second = await rig.engine([of(then, false)]);
    const error = await rig.failureOf(second.run(run.id).result());
    return error instanceof Error ? error.message : String(error);
  };
  it("is parked, and says what the journal has and what the program asks for", async () => {
    expect(await story(["reserve", "charge"], ["reserve", "pay"])).toContain(
      '"charge" was begun, and the program requests "pay" instead',
    );
    expect(await story(["reserve", "charge"], ["reserve"])).toContain(
      '"charge" was begun, and the program ends without it',
    );
  });
});
