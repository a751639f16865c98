/** Ownership when things happen at the same time. Crashes: `test/sim/sagas.test.ts`. */
import { describe, expect, it } from "vitest";
import { AlthingError, type ErrorCode } from "../../base/errors.ts";
import { sleep } from "../../ports/clock.ts";
import type { Journal } from "../journal.ts";
import { saga } from "../saga.ts";
import { journalKinds, SagaRig } from "../testing/saga-rig.ts";

const work = saga("work", (ctx) => ctx.step("work", () => "done"));

/** Until `untilMs` no worker joins, because of an error of this code. */
function away(rig: SagaRig, code: ErrorCode, untilMs: number) {
  return (journal: Journal): Journal =>
    new Proxy(journal, {
      get: (target, name) => {
        const member: unknown = Reflect.get(target, name);
        if (typeof member !== "function") return member;
        return (...given: readonly unknown[]) =>
          name === "join" && rig.clock.monotonicMs() < untilMs
            ? Promise.reject(new AlthingError(code, "Cannot join"))
            : (member.apply(target, given) as unknown);
      },
    });
}

describe("an engine that is opened while its journal is away", () => {
  it("waits for a minute, and executes runs then", async () => {
    const rig = new SagaRig();
    const engine = await rig.engine([work], {}, away(rig, "GROUP_NO_LEADER", 50_000));
    expect(await rig.until((await rig.until(engine.start(work, undefined))).result())).toBe("done");
  });
  it.each([
    ["GROUP_NO_LEADER", 60],
    ["ACCESS_DENIED", 0],
  ] as const)("fails with %s after %i s", async (code, seconds) => {
    const rig = new SagaRig();
    const beganMs = rig.clock.monotonicMs();
    expect(await rig.failureOf(rig.engine([work], {}, away(rig, code, 90_000)))).toMatchObject({ code });
    expect(Math.floor((rig.clock.monotonicMs() - beganMs) / 1_000)).toBe(seconds);
  });
});

it("fails a start and a wait for a result once the journal's branch is gone", async () => {
  const rig = new SagaRig();
  let isGone = false;
  const gone = (): Promise<never> => Promise.reject(new AlthingError("NOT_FOUND", "Cannot open the branch"));
  const inBranch = (journal: Journal): Journal =>
    new Proxy(journal, {
      get: (target, name) => {
        const member: unknown = Reflect.get(target, name);
        if (typeof member !== "function") return member;
        const mayFail = ["write", "create", "join", "views"].includes(String(name));
        return (...given: readonly unknown[]) =>
          isGone && mayFail ? gone() : (member.apply(target, given) as unknown);
      },
    });
  const waiting = saga("waiting", (ctx) => ctx.signal("never"));
  const engine = await rig.engine([work, waiting], {}, inBranch);
  const run = await rig.until(engine.start(waiting, undefined));
  isGone = true;
  expect(await rig.failureOf(engine.start(work, undefined))).toMatchObject({ code: "OUTCOME_UNKNOWN" });
  expect(await rig.failureOf(engine.start(work, undefined))).toMatchObject({ code: "NOT_FOUND" });
  expect(await rig.failureOf(run.result())).toMatchObject({ code: "NOT_FOUND" });
});

/** Responses of these calls come late; their effects are there immediately. */
function late(rig: SagaRig, delays: Readonly<Record<string, number>>, called: (name: string) => void) {
  return (journal: Journal): Journal =>
    new Proxy(journal, {
      get: (target, name) => {
        const member: unknown = Reflect.get(target, name);
        if (typeof member !== "function") return member;
        return async (...given: readonly unknown[]) => {
          called(String(name));
          const delayMs = delays[String(name)];
          const answer = await (member.apply(target, given) as Promise<unknown>);
          if (delayMs !== undefined) await new Promise<void>((resolve) => void rig.clock.timer(delayMs, resolve));
          return answer;
        };
      },
    });
}

it.each([
  ["takes it over", "claim", { claim: 50, write: 200 }],
  ["looks for free runs", "poll", { poll: 50, write: 200 }],
])("continues with a run that is started a second time here, while this process %s", async (_, at, delays) => {
  const rig = new SagaRig();
  let isThere = false;
  let isTime = false;
  const called = (name: string): void => {
    isTime ||= isThere && name === at;
  };
  const engine = await rig.engine([work], {}, late(rig, delays, called));
  const starter = await rig.engine([]);
  await rig.until(starter.start(work, undefined, { id: "r" }));
  isThere = true;
  while (!isTime) await rig.clock.advance(5);
  await rig.until(engine.start(work, undefined, { id: "r" }));
  const run = starter.run("r");
  expect(await rig.until(run.result(), 20_000)).toBe("done");
});

describe.each(journalKinds)("a write that parks a run is repeated, on the %s journal", (kind) => {
  it.each(["the same process", "another process"])(
    "saga-worker/no-reclaim: the run was resumed, and continues in %s",
    async (where) => {
      const rig = new SagaRig(kind);
      let isRepaired = false;
      const buggy = saga("buggy", async (ctx) => {
        await ctx.step("first", () => 1);
        if (!isRepaired) throw new TypeError("a bug");
        return await ctx.signal("go");
      });
      let isLost = false;
      const engine = await rig.engine([buggy], {}, (journal) => {
        const write = journal.write.bind(journal);
        journal.write = async (...given) => {
          const answer = await write(...given);
          if (isLost || (await journal.views(["r"]))[0]?.status !== "parked") return answer;
          isLost = true;
          await sleep(rig.clock, 5_000); // its beats and surveys continue
          throw new AlthingError("OUTCOME_UNKNOWN", "Cannot tell");
        };
        return journal;
      });
      const other = await rig.engine(where === "another process" ? [buggy] : []);
      await rig.until(engine.start(buggy, undefined, { id: "r" }));
      while (!isLost) await rig.clock.advance(5);
      isRepaired = true;
      const run = other.run("r");
      await rig.until(run.resume());
      await rig.clock.advance(6_000);
      expect(await rig.until(run.status())).toMatchObject({ status: "running" });
      await rig.until(run.signal("go", "on"));
      expect(await rig.until(run.result())).toBe("on");
    },
  );
});

describe.each(journalKinds)("saga-worker/fair-claims: a full worker, on the %s journal", (kind) => {
  const busyOn = (rig: SagaRig) => saga("busy", (ctx) => ctx.step("work", () => sleep(rig.clock, 330)));

  it("executes a run of its last saga, although the first one always has a backlog", async () => {
    const rig = new SagaRig(kind);
    const busy = busyOn(rig);
    const starter = await rig.engine([]);
    for (let i = 0; i < 3; i++) await rig.until(starter.start(busy, undefined));
    await rig.engine([busy, work], { maxRuns: 1 });
    const run = await rig.until(starter.start(work, undefined));
    for (let i = 0; i < 40; i++) await rig.until(starter.start(busy, undefined).then(() => sleep(rig.clock, 200)));
    expect(await rig.until(run.status())).toMatchObject({ status: "completed" });
  });

  it("executes an unowned run, although a local start follows each end", async () => {
    const rig = new SagaRig(kind);
    const busy = busyOn(rig);
    const starter = await rig.engine([]);
    const engine = await rig.engine([busy, work], { maxRuns: 1 });
    const loop = async (): Promise<void> => {
      for (;;) await (await engine.start(busy, undefined)).result();
    };
    loop().catch(() => undefined); // it ends with the engine
    await rig.clock.advance(100);
    const run = await rig.until(starter.start(work, undefined));
    await rig.clock.advance(5_000);
    expect(await rig.until(run.status())).toMatchObject({ status: "completed" });
    await rig.until(engine.close());
  });
});

it("does not give the slot of a run that is being claimed to a local start", async () => {
  const rig = new SagaRig();
  let active = 0;
  let peak = 0;
  const counted = saga("counted", (ctx) =>
    ctx.step("work", async () => {
      peak = Math.max(peak, ++active);
      await sleep(rig.clock, 330);
      active--;
    }),
  );
  let isClaiming = false;
  const called = (name: string): void => {
    isClaiming ||= name === "claim";
  };
  const engine = await rig.engine([counted], { maxRuns: 1 }, late(rig, { claim: 50 }, called));
  const starter = await rig.engine([]);
  const claimed = await rig.until(starter.start(counted, undefined));
  while (!isClaiming) await rig.clock.advance(5);
  const local = await rig.until(engine.start(counted, undefined));
  await rig.until(Promise.all([claimed.result(), local.result()]));
  expect(peak).toBe(1);
});

it("does not claim more runs than it has slots for after the response to a claim was lost", async () => {
  const rig = new SagaRig();
  const slow = saga("slow", (ctx) => ctx.step("work", () => sleep(rig.clock, 330)));
  const starter = await rig.engine([]);
  const runs = await rig.until(Promise.all([1, 2].map(() => starter.start(slow, undefined))));
  const counts: number[] = [];
  await rig.engine([slow], { maxRuns: 1 }, (journal) => {
    const claim = journal.claim.bind(journal);
    journal.claim = async (worker, ids) => {
      const claimed = await claim(worker, ids);
      if (counts.push(ids.length) === 1) throw new AlthingError("OUTCOME_UNKNOWN", "Cannot tell");
      return claimed;
    };
    return journal;
  });
  await rig.until(Promise.all(runs.map((run) => run.result())));
  expect(counts).toEqual([1, 1, 1]);
});

it.each(journalKinds)("stops releasing a worker that a repeated join has revived, on the %s journal", async (kind) => {
  const rig = new SagaRig(kind);
  let releases = 0;
  const opened = Promise.withResolvers<Journal>();
  await rig.engine([work], {}, (journal) => {
    opened.resolve(journal);
    const release = journal.release.bind(journal);
    journal.release = async (worker, limit) => {
      if (++releases === 1) {
        await release(worker, limit); // another worker was faster
        await journal.join(worker);
      }
      await sleep(rig.clock, 10);
      return await release(worker, limit);
    };
    return journal;
  });
  const shared = await opened.promise;
  await rig.until(shared.join("late").then(() => shared.end("late", 0)));
  while (releases === 0) await rig.clock.advance(5);
  await rig.clock.advance(1_000);
  expect(releases).toBe(1);
});

it("saga-engine/one-body: a start with a reloaded definition executes the registered one", async () => {
  const rig = new SagaRig();
  const define = (text: string) => saga("greet", (ctx) => ctx.step("say", () => text));
  const engine = await rig.engine([define("old")]);
  for (const text of ["new", "newer"])
    expect(await rig.until((await rig.until(engine.start(define(text), undefined))).result())).toBe("old");
  expect(rig.events.filter(({ type }) => type === "saga-redefined")).toHaveLength(1);
});

it("register() replaces a definition for all later runs, and a new saga gets a worker", async () => {
  const rig = new SagaRig();
  const define = (name: string, text: string) => saga(name, (ctx) => ctx.step("say", () => text));
  const [old, edited, added] = [define("greet", "old"), define("greet", "new"), define("part", "bye")];
  const waiting = saga("wait", (ctx) => ctx.sleep(60_000));
  const engine = await rig.engine([old, waiting]);
  const client = await rig.engine([]);
  const resultOf = async (starting: ReturnType<typeof engine.start>) => rig.until((await rig.until(starting)).result());
  await rig.until(engine.register([edited]));
  await rig.until(engine.register([old])); // as the previous module does
  expect([await resultOf(engine.start(old, undefined)), await resultOf(client.start(old, undefined))]).toEqual([
    "new",
    "new",
  ]);
  const asleep = await rig.until(engine.start(waiting, undefined));
  await rig.until(engine.register([added]));
  expect(await resultOf(client.start(added, undefined))).toBe("bye");
  await rig.until(asleep.result());
  expect(rig.events.filter(({ type }) => type === "saga-redefined")).toEqual([]);
  await expect(engine.register([old, edited])).rejects.toThrow("is there twice");
  await expect(client.register([old])).rejects.toThrow("no worker");
});

describe.each([undefined, Number.POSITIVE_INFINITY])(
  "saga-evict/replaced-code with evictAfterMs %s",
  (evictAfterMs) => {
    it.each([
      ["waits for its timer", 0, 5_000],
      ["is retried by hand", 0, 3_600_000],
      ["is in an attempt", 1_000, 1],
    ])("register() reaches a failing step that %s", async (_, attemptMs, delayMs) => {
      const rig = new SagaRig();
      const calls: string[] = [];
      const retry = { initialDelayMs: delayMs, maxDelayMs: delayMs };
      const define = (text: string) =>
        saga("edit", async (ctx) => {
          await ctx.step("first", () => calls.push("first"));
          const attempt = async (): Promise<string> => {
            calls.push(text);
            await sleep(rig.clock, attemptMs);
            if (text === "old") throw new Error("a typo");
            return text;
          };
          return await ctx.step("second", attempt, { retry });
        });
      const old = define("old");
      const engine = await rig.engine([old], evictAfterMs === undefined ? {} : { evictAfterMs });
      const run = await rig.until(engine.start(old, undefined));
      await rig.until(sleep(rig.clock, 500));
      await rig.until(engine.register([define("new")]));
      if (delayMs > 60_000) await rig.until(run.retry());
      expect(await rig.until(run.result(), 20_000)).toBe("new");
      expect(calls).toEqual(["first", "old", "new"]);
    });
  },
);
