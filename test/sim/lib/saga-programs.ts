/**
 * Sagas that a seed makes up: branches, races, save-points and children inside each other, which fail, are paused and
 * cancelled, while their processes die. Stories that people write have one rare thing each; these have several at a
 * time.
 */
import { Prng } from "../../../src/base/prng.ts";
import { sleep } from "../../../src/ports/clock.ts";
import type { SagaContext } from "../../../src/saga/context.ts";
import type { Run } from "../../../src/saga/engine/run-handle.ts";
import { decodeEntries, type RecordedEntry } from "../../../src/saga/entry.ts";
import { failureOfProgram, SagaAbort } from "../../../src/saga/failure.ts";
import { type RunView, stepKey } from "../../../src/saga/journal.ts";
import { hasEnded } from "../../../src/saga/journals/journal-rules.ts";
import { replayRun } from "../../../src/saga/rehearsal/replay.ts";
import { type AnySaga, saga } from "../../../src/saga/saga.ts";
import { type JournalKind, SagaRig } from "../../../src/saga/testing/saga-rig.ts";
import { ManualClock, settle } from "../../../src/sim/testing/manual-clock.ts";
import { type Fault, SagaProcesses, type ServicesOf } from "./saga-processes.ts";
import { demand } from "./saga-stories.ts";
import { checkDuration, STALL_MS } from "./stalls.ts";

const leaves = ["step", "step", "step", "step", "step", "sleep", "refused", "abort"] as const;
/** The combinators of `Promise`. Their losers continue, and share the context of the winner. */
const natives = ["Promise.race", "Promise.any", "Promise.all", "Promise.allSettled"] as const;
const groups = ["sequence", "sequence", "all", "map", "map", "race", "any", "scope", "catch", "child"] as const;

interface Part {
  readonly type: (typeof leaves)[number] | (typeof groups)[number] | (typeof natives)[number] | "signal";
  readonly name: string;
  readonly ms: number;
  /** Microtasks between the end of the part and its caller, as in nested async helpers. */
  readonly hops: number;
  readonly parts: readonly Part[];
}

function partOf(prng: Prng, name: string, depth: number): Part {
  const ms = prng.pick([0, 5, 30, 200]);
  if (depth === 0 || prng.chance(0.2)) return { type: prng.pick(leaves), name, ms, hops: 0, parts: [] };
  const parts = Array.from({ length: 2 + prng.below(3) }, (_, index) => partOf(prng, `${name}${index}`, depth - 1));
  return { type: prng.pick(groups), name, ms, hops: 0, parts };
}

/** Replaces some parts by signals and combinators, and adds microtasks. */
function withPromises(prng: Prng, part: Part): Part {
  const parts = part.parts.map((inner) => withPromises(prng, inner));
  const other = parts.length === 0 ? "signal" : prng.pick(natives);
  const type = prng.chance(parts.length === 0 ? 0.15 : 0.5) ? other : part.type;
  return { ...part, type, hops: prng.pick([0, 0, 1, 3, 20]), parts };
}

const signalsOf = ({ type, name, parts }: Part): readonly string[] =>
  type === "signal" ? [name] : parts.flatMap(signalsOf);

/**
 * The order in which the parts ended becomes the name of the next step. So a replay in another order asks for a step
 * that the journal does not have.
 */
async function combine(
  ctx: SagaContext,
  { type, name, parts }: Part,
  play: (part: Part) => Promise<readonly string[]>,
): Promise<readonly string[]> {
  const order: number[] = [];
  const begun = parts.map((part, index) => play(part).finally(() => order.push(index)));
  try {
    if (type === "Promise.race") return await Promise.race(begun);
    if (type === "Promise.any") return await Promise.any(begun);
    if (type === "Promise.all") return (await Promise.all(begun)).flat();
    return (await Promise.allSettled(begun)).flatMap((end) => (end.status === "fulfilled" ? end.value : []));
  } finally {
    await ctx.step(`${name} ended in the order ${order.join(" → ")}`, () => undefined);
  }
}

/** A part returns the keys of the steps that it counts on. */
function sagaOf(call: ServicesOf): AnySaga {
  const inOrder = async (ctx: SagaContext, parts: readonly Part[]): Promise<readonly string[]> => {
    const kept: string[] = [];
    for (const part of parts) kept.push(...(await play(ctx, part)));
    return kept;
  };
  const play = async (ctx: SagaContext, part: Part): Promise<readonly string[]> => {
    try {
      return await perform(ctx, part);
    } finally {
      for (let hop = 0; hop < part.hops; hop++) await Promise.resolve();
    }
  };
  const perform = async (ctx: SagaContext, whole: Part): Promise<readonly string[]> => {
    const { type, name, ms, parts } = whole;
    const branches = Object.fromEntries(parts.map((part) => [part.name, (c: SagaContext) => play(c, part)]));
    const otherwise = (error: unknown): readonly string[] => {
      if (failureOfProgram(error).type === "abort") return [];
      throw error;
    };
    switch (type) {
      case "step":
      case "refused": {
        const action = async ({ key }: { readonly key: string }): Promise<readonly string[]> => {
          await call(key, key, ms);
          if (type === "refused") throw new SagaAbort(name);
          return [key];
        };
        return await ctx.step(name, action, { compensate: ({ key }) => call(key, key, ms) });
      }
      case "sleep":
        return await ctx.sleep(ms).then(() => []);
      case "signal":
        return await ctx.signal(name, { timeoutMs: 2 * ms }).then(() => []);
      case "Promise.race":
      case "Promise.any":
      case "Promise.all":
      case "Promise.allSettled":
        return await combine(ctx, whole, (part) => play(ctx, part));
      case "abort":
        throw new SagaAbort(name);
      case "sequence":
        return await inOrder(ctx, parts);
      case "all":
        return Object.values(await ctx.all(branches)).flat();
      case "map":
        return (await ctx.map(parts, play, { concurrency: 2 })).flat();
      case "race":
        return (await ctx.race(branches)).value;
      case "any":
        return (await ctx.any(branches)).value;
      case "scope":
        return await ctx.scope(name, (c) => inOrder(c, parts)).catch(otherwise);
      case "catch":
        return await inOrder(ctx, parts).catch(otherwise);
      case "child":
        return await ctx.child(name, made, parts);
    }
  };
  const made = saga("made", (ctx, parts: readonly Part[]) => inOrder(ctx as SagaContext, parts));
  return made;
}

const real = { tick: settle, afterMicrotasks: (callback: () => void) => new ManualClock().afterMicrotasks(callback) };

const END_MS = 300_000;
/** More than the sleeps, timeouts and retries of any program. */
const OWN_WAITS_MS = 5_000;

/** `deathAt`: the only point at which a process dies. Resolves with the number of points that were passed. */
export async function runProgramSeed(seed: number, journal: JournalKind = "memory", deathAt?: number): Promise<number> {
  try {
    return await runProgram(seed, journal, deathAt);
  } catch (cause) {
    throw new Error(`${cause instanceof Error ? cause.message : String(cause)} (seed ${seed}, death at ${deathAt})`, {
      cause,
    });
  }
}

async function runProgram(seed: number, journal: JournalKind, deathAt: number | undefined): Promise<number> {
  const prng = new Prng(seed);
  const plain = [partOf(prng, "a", 3), partOf(prng, "ß語𝄞", 2)];
  const parts = seed % 3 === 0 ? plain : plain.map((part) => withPromises(prng, part));
  const drawn = Array.from({ length: prng.below(4) }, (): Fault => ({ at: prng.below(80), type: "death" }));
  const faults: readonly Fault[] = deathAt === undefined ? drawn : [{ at: deathAt, type: "death" }];
  const world = new SagaProcesses(journal, seed, (call) => [sagaOf(call)], faults);
  const { rig } = world;
  const client = await rig.engine([]);
  world.start();
  const tested = sagaOf(() => Promise.resolve());
  const run = await rig.until(client.start(tested, parts, { id: "größe-𝄞" }));
  for (const name of parts.flatMap(signalsOf)) {
    rig.clock.timer(prng.below(600), () => void run.signal(name).catch(() => undefined)); // it may have ended
  }
  for (const deed of prng.pick([[], ["cancel"], ["pause", "cancel"], ["pause", "resume"]] as const)) {
    await rig.clock.advance(prng.below(1_000));
    await rig.until(run[deed]().catch(() => undefined)); // it may have ended
  }
  const beganMs = rig.clock.monotonicMs();
  const view = await endOf(world, run);
  checkDuration(faults, rig.clock.monotonicMs() - beganMs, OWN_WAITS_MS + STALL_MS);
  for (const other of await rig.until(client.list({ limit: 1_000 }))) {
    demand(hasEnded(other.status), "saga/await-child: no child continues after its parent has ended", { view, other });
    await checkRun(world, tested, other);
  }
  return world.points;
}

/** saga-worker/graceful-shutdown: one process after the other executes the program for a moment, and shuts down. */
export async function runProgramWithShutdowns(seed: number, journal: JournalKind): Promise<void> {
  const prng = new Prng(seed);
  const parts = [partOf(prng, "a", 3), partOf(prng, "ß語𝄞", 2)].map((part) => withPromises(prng, part));
  const rig = new SagaRig(journal, seed);
  const keys: string[] = [];
  const tested = sagaOf((_, key, tookMs = 0) => {
    keys.push(key);
    return sleep(rig.clock, tookMs);
  });
  const run = await rig.until((await rig.engine([])).start(tested, parts));
  for (let round = 1; ; round++) {
    const engine = await rig.engine([tested]);
    await rig.clock.advance(prng.below(20 * round));
    if (prng.chance(0.03)) await rig.until(run.cancel().catch(() => undefined)); // it may have ended
    await rig.until(engine.close(), 2_000);
    const { status, note, crashes } = await rig.until(run.status());
    if (hasEnded(status)) break;
    const isSound = crashes === undefined && rig.events.every(({ type }) => type === "run-ended");
    demand(isSound && round < 200, "the run continues", { seed, status, note, events: rig.events });
  }
  const repeated = keys.filter((key, index) => keys.indexOf(key) < index);
  demand(repeated.length === 0, "saga-worker/graceful-shutdown: an orderly shutdown repeats nothing", {
    seed,
    repeated,
  });
}

async function endOf({ rig }: SagaProcesses, run: Run): Promise<RunView> {
  for (const endMs = rig.clock.monotonicMs() + END_MS; ; await rig.clock.advance(200)) {
    const view = await rig.until(run.status());
    if (hasEnded(view.status)) return view;
    if (view.status === "paused") await rig.until(run.resume().catch(() => undefined)); // a cancellation may be faster
    // The first one died before it joined
    const isUnserved = view.note?.startsWith("no process has registered") === true;
    demand((view.status !== "parked" || isUnserved) && rig.clock.monotonicMs() < endMs, "the run ends", {
      ...view,
      input: undefined,
    });
  }
}

async function checkRun(world: SagaProcesses, tested: AnySaga, view: RunView): Promise<void> {
  const { rig, services } = world;
  const { id, status, data = "[]" } = view;
  const rows = (await rig.until(rig.openJournal().entries(id))).map(decodeEntries);
  const entries = rows.flat();
  const done = new Set(services.done);
  const isLeft = (key: string): boolean => done.has(key) && !done.has(`${key}/undo`);
  const begun = entries.filter((entry) => entry.type === "step").map(({ path }) => path);
  if (status === "completed") {
    const kept = JSON.parse(data) as readonly string[]; // what `inOrder` returned
    demand(kept.every(isLeft), "what the program counts on is done, and not undone", { id, kept });
  } else {
    demand(!begun.some((path) => isLeft(stepKey(view, path))), "saga/reverse-order: an aborted run leaves nothing", {
      id,
      entries,
    });
    const last = entries.slice(entries.findIndex(({ type }) => type === "unwinding"));
    const undone = last.filter((entry) => entry.type === "undone").map(({ path }) => path);
    demand(new Set(undone).size === undone.length, "saga/reverse-order: each compensation is recorded once", {
      id,
      undone,
    });
  }
  checkUndoOrder(world, view, entries);
  for (let count = 1; count < rows.length; count++) {
    const exported = { ...view, run: id, entries: rows.slice(0, count).flat() };
    const { difference } = await replayRun([tested], exported, real);
    demand(difference === undefined, "saga-branch/replay-all: the same program can continue after each write", {
      difference,
      exported,
    });
  }
}

/**
 * saga/reverse-order, as the services see it. When a compensation is called, those of all later steps have ended and
 * are not called again. That applies to the whole run once it is compensated, and before that to the innermost race or
 * scope that undoes the step.
 */
function checkUndoOrder({ rig, services }: SagaProcesses, view: RunView, entries: readonly RecordedEntry[]): void {
  const offsetMs = rig.clock.wallMs() - rig.clock.monotonicMs();
  const steps = entries
    .filter((entry) => entry.type === "step")
    .map(({ path }) => ({ path, undos: services.calls.filter(({ key }) => key === `${stepKey(view, path)}/undo`) }));
  const choices = entries.filter((entry) => entry.type === "choice").filter(({ undoes }) => undoes);
  const unwindingMs = entries.find(({ type }) => type === "unwinding")?.atMs ?? Number.POSITIVE_INFINITY;
  const hasLost = (step: string, { path, branch }: (typeof choices)[number]): boolean =>
    step.startsWith(`${path}/`) && !step.startsWith(`${path}/${branch}/`);
  for (const [at, { path, undos }] of steps.entries()) {
    for (const undo of undos) {
      const wallMs = undo.atMs + offsetMs;
      const lost = choices.filter((choice) => choice.atMs <= wallMs && hasLost(path, choice));
      const [innermost] = unwindingMs < wallMs ? [] : lost.toSorted((a, b) => b.path.length - a.path.length);
      demand(innermost !== undefined || unwindingMs <= wallMs, "saga/durable-decision: a compensation has a cause", {
        path,
        entries,
      });
      for (const [index, other] of steps.entries()) {
        const last = other.undos.at(-1);
        if (last === undefined || (innermost !== undefined && !hasLost(other.path, innermost))) continue;
        const hasBegun = services.calls.indexOf(last) < services.calls.indexOf(undo);
        const isOver = last.endMs !== undefined && last.endMs <= undo.atMs;
        demand(hasBegun || index <= at, "saga/reverse-order: in reverse order of start", { undo, last, entries });
        demand(!hasBegun || isOver, "saga/reverse-order: one at a time", { undo, last, entries });
      }
    }
  }
}
