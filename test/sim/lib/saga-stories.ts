/**
 * The sagas that are crashed at every point, what must come out, and what must hold however often their processes die.
 */
import { Prng } from "../../../src/base/prng.ts";
import type { SagaContext } from "../../../src/saga/context.ts";
import { workerTimings } from "../../../src/saga/engine/engine-options.ts";
import { IDLE_AFTER_MS } from "../../../src/saga/engine/presence.ts";
import type { SagaEngine } from "../../../src/saga/engine/saga-engine.ts";
import type { Entry } from "../../../src/saga/entry.ts";
import { SagaAbort } from "../../../src/saga/failure.ts";
import { type RunView, stepKey } from "../../../src/saga/journal.ts";
import { saga } from "../../../src/saga/saga.ts";
import type { JournalKind } from "../../../src/saga/testing/saga-rig.ts";
import { type Fault, SagaProcesses, type ServicesOf } from "./saga-processes.ts";
import { checkDuration, isFaultFree } from "./stalls.ts";

export interface SagaStory extends Expected {
  /** `input`: after a checkpoint. */
  readonly program: (ctx: SagaContext, call: ServicesOf, input?: unknown) => Promise<unknown>;
  /** What another process does to the run. */
  readonly meanwhile?: (engine: SagaEngine, run: string, later: (ms: number) => Promise<void>) => Promise<void>;
  /** Also right, if a process died or stood still before. */
  readonly or?: Expected;
}

interface Expected {
  readonly status: RunView["status"];
  /** Of a completed run; the reason of an aborted one. */
  readonly end: unknown;
  /** What the services have done and not undone at the end, sorted. */
  readonly left: readonly string[];
}

type Step = <T>(ctx: Pick<SagaContext, "step">, name: string, result?: T, tookMs?: number) => Promise<T | undefined>;

/** A step that a service does, and undoes. */
const stepsWith =
  (call: ServicesOf): Step =>
  (ctx, name, result, tookMs) =>
    ctx.step(name, ({ key }) => call(name, key, tookMs).then(() => result), {
      compensate: ({ key }) => call(`undo ${name}`, key),
      retry: { initialDelayMs: 10 },
    });

export const sagaStories: Readonly<Record<string, SagaStory>> = {
  order: {
    program: async (ctx, call) => {
      const step = stepsWith(call);
      const held = await step(ctx, "reserve", "chair");
      await step(ctx, "charge");
      await ctx.sleep(40);
      await step(ctx, "ship");
      return held;
    },
    status: "completed",
    end: "chair",
    left: ["charge", "reserve", "ship"],
  },
  "a trip without a car": {
    program: async (ctx, call) => {
      const step = stepsWith(call);
      await step(ctx, "flight");
      await step(ctx, "hotel");
      const undo = { compensate: ({ key }: { readonly key: string }) => call("undo car", key) };
      await ctx.step(
        "car",
        ({ key }) => call("car", key).then(() => Promise.reject(new SagaAbort("it has no wheels"))),
        undo,
      );
    },
    status: "aborted",
    end: "it has no wheels",
    left: [],
  },
  "branches, of which one fails": {
    program: async (ctx, call) => {
      const step = stepsWith(call);
      await step(ctx, "first");
      await ctx.all({
        a: async (c) => {
          await step(c, "a1");
          await step(c, "a2", undefined, 300);
        },
        b: async (c) => {
          await step(c, "b1");
          await c.sleep(60);
          throw new SagaAbort("b fails");
        },
      });
    },
    status: "aborted",
    end: "b fails",
    left: [],
  },
  "a race of two couriers": {
    program: async (ctx, call) => {
      const step = stepsWith(call);
      const { branch } = await ctx.race({
        slow: (c) => step(c, "slow", 2, 2_000),
        fast: (c) => step(c, "fast", 1, 5),
      });
      await step(ctx, `pay ${branch}`);
      return branch;
    },
    status: "completed",
    end: "fast",
    left: ["fast", "pay fast"],
    or: { status: "completed", end: "slow", left: ["pay slow", "slow"] },
  },
  "a save-point and a second way": {
    program: async (ctx, call) => {
      const step = stepsWith(call);
      await step(ctx, "order");
      try {
        await ctx.scope("by train", async (c) => {
          await step(c, "train");
          await step(c, "taxi");
          throw new SagaAbort("it is cancelled");
        });
      } catch {
        await step(ctx, "plane");
      }
    },
    status: "completed",
    end: undefined,
    left: ["order", "plane"],
  },
  "an approval and a pivot": {
    program: async (ctx, call) => {
      const step = stepsWith(call);
      await step(ctx, "hold");
      const answer = await ctx.signal<string>("approval");
      const again = await ctx.signal<string>("approval", { timeoutMs: 2_000 });
      const forward = await ctx.pivot("pay out", ({ key }) => call("pay out", key).then(() => answer + (again ?? "")));
      await forward.step("receipt", ({ key }) => call("receipt", key));
      return forward.output;
    },
    meanwhile: async (engine, run, later) => {
      await engine.run(run).signal("approval", "yes", { id: "once" });
      await later(600);
      await engine.run(run).signal("approval", "yes", { id: "once" });
    },
    status: "completed",
    end: "yes",
    left: ["hold", "pay out", "receipt"],
  },
  "cancelled during its pivot": {
    program: async (ctx, call) => {
      await stepsWith(call)(ctx, "hold");
      const forward = await ctx.pivot("pay out", ({ key }) => call("pay out", key, 1_000));
      await forward.step("receipt", ({ key }) => call("receipt", key));
    },
    meanwhile: async (engine, run) => {
      await engine.run(run).cancel("too late");
    },
    status: "completed",
    end: undefined,
    left: ["hold", "pay out", "receipt"],
    or: { status: "aborted", end: "too late", left: [] },
  },
  "cancelled in the middle": {
    program: async (ctx, call) => {
      const step = stepsWith(call);
      await step(ctx, "one");
      await step(ctx, "two");
      await ctx.signal("never");
    },
    meanwhile: async (engine, run) => {
      await engine.run(run).cancel("the customer left");
    },
    status: "aborted",
    end: "the customer left",
    left: [],
  },
};

/** Crashed at every point too. The seeds do not draw them, because each seed would tell another story then. */
export const laterStories: Readonly<Record<string, SagaStory>> = {
  "three months with a checkpoint after each": {
    program: async (ctx, call, month = 1) => {
      await stepsWith(call)(ctx, `charge ${String(month)}`);
      await ctx.sleep(40);
      return month === 3 ? month : await ctx.checkpoint(Number(month) + 1);
    },
    status: "completed",
    end: 3,
    left: ["charge 1", "charge 2", "charge 3"],
  },
  "a lock that is kept until everything is undone": {
    program: async (ctx, call) => {
      await ctx.lock("customer");
      await stepsWith(call)(ctx, "change");
      throw new SagaAbort("no");
    },
    status: "aborted",
    end: "no",
    left: [],
  },
};

/** Only this journal has transactions for programs. */
export const databaseStories: Readonly<Record<string, SagaStory>> = {
  "a seat that is taken once": {
    program: async (ctx, call) => {
      await ctx.tx("take", async (tx) => tx.put("seats", ((await tx.get<number>("seats")) ?? 0) + 1));
      await stepsWith(call)(ctx, "mail");
      return await ctx.tx("look", (tx) => tx.get<number>("seats"));
    },
    status: "completed",
    end: 1,
    left: ["mail"],
  },
};

/**
 * A story with deaths and pauses from a seed. One in twelve runs on the journal in the keyspace, which takes twenty
 * times as long.
 */
export async function runSagaSeed(
  seed: number,
  journal: JournalKind = seed % 12 === 0 ? "database" : "memory",
): Promise<void> {
  const prng = new Prng(seed);
  const faults = Array.from({ length: 1 + prng.below(4) }, (): Fault => {
    const at = prng.below(60);
    return prng.chance(0.5) ? { at, type: "death" } : { at, type: "pause", forMs: prng.below(12_000) };
  });
  const story = prng.pick(Object.keys(sagaStories));
  const options = { story, journal, seed, faults: isFaultFree(seed) ? [] : faults } as const;
  try {
    await runSagaStory(options);
  } catch (cause) {
    const why = cause instanceof Error ? cause.message : String(cause);
    throw new Error(`${why} (seed ${seed}: ${JSON.stringify(options)})`, { cause });
  }
}

export interface SagaRunOptions {
  readonly story: string;
  readonly journal: JournalKind;
  readonly seed: number;
  readonly faults?: readonly Fault[];
  /** The processes have had nothing to do for so long that they rest when the run begins. */
  readonly isRested?: boolean;
}

const RUN = "größe-語-𝄞";
/** Longer than any pause, lease and retry of one run together. */
const END_MS = 600_000;

/** Runs a story and checks it. Resolves with the number of points at which a process could have died. */
export async function runSagaStory({
  story: name,
  journal,
  seed,
  faults = [],
  isRested = false,
}: SagaRunOptions): Promise<number> {
  const story = sagaStories[name] ?? laterStories[name] ?? databaseStories[name];
  if (story === undefined) throw new Error(`there is no story ${name}`);
  const sagas = (call: ServicesOf) => [saga("tested", (ctx, input: unknown) => story.program(ctx, call, input))];
  const world = new SagaProcesses(journal, seed, sagas, faults);
  const { rig } = world;
  const client = await rig.engine([]);
  world.start();
  world.start();
  const [tested] = sagas(() => Promise.resolve());
  if (tested === undefined) throw new Error("there is no saga");
  if (isRested) await rig.clock.advance(IDLE_AFTER_MS + 2_000);
  const beganMs = rig.clock.monotonicMs();
  await rig.until(client.start(tested, undefined, { id: RUN }));
  if (story.meanwhile !== undefined) {
    const later = (ms: number): Promise<void> => new Promise((resolve) => void rig.clock.timer(ms, resolve));
    await rig.clock.advance(400);
    await rig.until(story.meanwhile(client, RUN, later));
  }
  for (const endMs = rig.clock.monotonicMs() + END_MS; ; await rig.clock.advance(50)) {
    const { status } = await rig.until(client.run(RUN).status());
    if (status === "completed" || status === "aborted") break;
    // Without the entry the run is only shown as parked, until a process has registered its saga.
    if (status === "parked" && (await rig.until(client.run(RUN).entries())).some(({ type }) => type === "parked"))
      break;
    if (rig.clock.monotonicMs() > endMs) throw new Error("the run does not end");
  }
  const endedMs = rig.clock.monotonicMs();
  checkDuration(faults, endedMs - beganMs, workerTimings.leaseMs);
  await rig.clock.advance(10_000); // what wakes up late must do no harm
  const view = await rig.until(client.run(RUN).status());
  const entries = await rig.until(client.run(RUN).entries());
  check(world, story, view, entries, endedMs);
  return world.points;
}

const endings: ReadonlySet<Entry["type"]> = new Set(["done", "failed", "cancelled"]);

function check(
  { services, faults }: SagaProcesses,
  story: SagaStory,
  view: RunView,
  entries: readonly Entry[],
  endedMs: number,
): void {
  const { status, data, note } = view;
  const end: unknown = status === "completed" ? (data === undefined ? undefined : JSON.parse(data)) : note;
  const { or = story } = story;
  const expected = faults.length > 0 && or.status === status && or.end === end ? or : story;
  demand(status === expected.status && end === expected.end, "it ends as it should", { status, end });

  const undone = services.done.filter((what) => what.startsWith("undo ")).map((what) => what.slice(5));
  const left = services.done.filter((what) => !what.startsWith("undo ") && !undone.includes(what)).sort();
  demand(left.join() === expected.left.join(), "what is left at the services is what should be", { left });
  demand(new Set(services.done).size === services.done.length, "each effect happens once", { done: services.done });

  const begun = entries.filter((entry) => entry.type === "step").map(({ path }) => path);
  const undos = entries.filter((entry) => entry.type === "undone").map(({ path }) => path);
  demand(new Set(undos).size === undos.length, "saga/reverse-order: each compensation is recorded once", { undos });
  const called = new Set(services.calls.map(({ key }) => key));
  for (const path of undos) {
    const isCalled = called.has(stepKey(view, path));
    demand(isCalled || faults.length > 0, "saga/reverse-order: only what was started is compensated", { path });
  }
  const inOrder = undos.toSorted((a, b) => begun.indexOf(b) - begun.indexOf(a));
  if (status === "aborted")
    demand(undos.join() === inOrder.join(), "saga/reverse-order: in reverse order of start", { begun, undos });

  demand(new Set(begun).size === begun.length, "saga-journal/fenced: each step is announced once", { begun });
  const ended = new Set(
    entries.filter(({ type }) => endings.has(type)).map((entry) => ("path" in entry ? entry.path : "")),
  );
  demand(
    begun.every((path) => ended.has(path)) && entries.filter(({ type }) => type === "ended").length === 1,
    "saga-journal/fenced: what was announced has ended, and so has the run",
    { entries },
  );
  for (const { what, key, process, atMs } of services.calls) {
    if (!what.startsWith("undo ")) continue;
    // No service takes as long as a lease. A process whose request does has stood still and lost the run; it may have
    // it back when the request arrives.
    const own = services.calls.filter(
      (call) => `${call.key}/undo` === key && call.process === process && atMs - call.atMs < workerTimings.leaseMs,
    );
    demand(
      own.every(({ endMs = Number.POSITIVE_INFINITY }) => endMs <= atMs),
      "saga/durable-decision: nothing is undone while it is done",
      { what, own },
    );
  }

  // saga-worker/live-session: the next owner of a run begins later than the one before has stopped to begin attempts.
  for (const [index, call] of services.calls.entries()) {
    const before = services.calls[index - 1];
    const isTakenOver = before !== undefined && before.process !== call.process && !call.isAfterDeath;
    const gapMs = isTakenOver ? call.atMs - before.atMs : Number.POSITIVE_INFINITY;
    demand(gapMs >= workerTimings.leaseMs / 5, "saga-worker/live-session: two processes never execute one run", {
      before,
      call,
    });
    demand(call.atMs <= endedMs, "saga-worker/live-session: no process continues a run that has ended", { call });
  }
}

export function demand(isTrue: boolean, what: string, details: object): void {
  if (!isTrue) throw new Error(`${what}: ${JSON.stringify(details)}`);
}
