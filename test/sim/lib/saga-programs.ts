/**
 * Sagas that a seed makes up: branches, races, save-points and children inside each other, which fail, are paused and cancelled, while their processes
 * die. Stories that people write have one rare thing each; these have several at a time.
 */
import { Prng } from "../../../src/base/prng.ts";
import type { SagaContext } from "../../../src/saga/context.ts";
import type { Run } from "../../../src/saga/engine/run-handle.ts";
import { decodeEntries } from "../../../src/saga/entry.ts";
import { Abort } from "../../../src/saga/failure.ts";
import type { RunView } from "../../../src/saga/journal.ts";
import { hasEnded } from "../../../src/saga/journals/journal-rules.ts";
import { replayRun } from "../../../src/saga/rehearsal/replay.ts";
import { type AnySaga, saga } from "../../../src/saga/saga.ts";
import type { JournalKind } from "../../../src/saga/testing/saga-rig.ts";
import { type Fault, SagaProcesses, type ServicesOf } from "./saga-processes.ts";
import { demand } from "./saga-stories.ts";

const leaves = ["step", "step", "step", "step", "step", "sleep", "refused", "abort"] as const;
const groups = ["sequence", "sequence", "all", "map", "map", "race", "any", "scope", "catch", "child"] as const;

interface Part {
  readonly type: (typeof leaves)[number] | (typeof groups)[number];
  readonly name: string;
  readonly ms: number;
  readonly parts: readonly Part[];
}

function partOf(prng: Prng, name: string, depth: number): Part {
  const ms = prng.pick([0, 5, 30, 200]);
  if (depth === 0 || prng.chance(0.2)) return { type: prng.pick(leaves), name, ms, parts: [] };
  const parts = Array.from({ length: 2 + prng.below(3) }, (_, index) => partOf(prng, `${name}${index}`, depth - 1));
  return { type: prng.pick(groups), name, ms, parts };
}

/** A part returns the keys of the steps that it counts on. */
function sagaOf(call: ServicesOf): AnySaga {
  const inOrder = async (ctx: SagaContext, parts: readonly Part[]): Promise<readonly string[]> => {
    const kept: string[] = [];
    for (const part of parts) kept.push(...(await play(ctx, part)));
    return kept;
  };
  const play = async (ctx: SagaContext, { type, name, ms, parts }: Part): Promise<readonly string[]> => {
    const branches = Object.fromEntries(parts.map((part) => [part.name, (c: SagaContext) => play(c, part)]));
    const otherwise = (error: unknown): readonly string[] => {
      if (error instanceof Abort) return [];
      throw error;
    };
    switch (type) {
      case "step":
      case "refused": {
        const action = async ({ key }: { readonly key: string }): Promise<readonly string[]> => {
          await call(key, key, ms);
          if (type === "refused") throw new Abort(name);
          return [key];
        };
        return await ctx.step(name, action, { compensate: ({ key }) => call(key, key, ms) });
      }
      case "sleep":
        return await ctx.sleep(ms).then(() => []);
      case "abort":
        throw new Abort(name);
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

const END_MS = 300_000;

export async function runProgramSeed(seed: number, journal: JournalKind = "memory"): Promise<void> {
  try {
    await runProgram(seed, journal);
  } catch (cause) {
    throw new Error(`${cause instanceof Error ? cause.message : String(cause)} (seed ${seed})`, { cause });
  }
}

async function runProgram(seed: number, journal: JournalKind): Promise<void> {
  const prng = new Prng(seed);
  const parts = [partOf(prng, "a", 3), partOf(prng, "b", 2)];
  const faults = Array.from({ length: prng.below(4) }, (): Fault => ({ at: prng.below(80), type: "death" }));
  const world = new SagaProcesses(journal, seed, (call) => [sagaOf(call)], faults);
  const { rig } = world;
  const client = await rig.engine([]);
  world.start();
  const tested = sagaOf(() => Promise.resolve());
  const run = await rig.until(client.start(tested, parts, { id: "r" }));
  for (const deed of prng.pick([[], ["cancel"], ["pause", "cancel"], ["pause", "resume"]] as const)) {
    await rig.clock.advance(prng.below(1_000));
    await rig.until(run[deed]().catch(() => undefined)); // it may have ended
  }
  const view = await endOf(world, run);
  for (const other of await rig.until(client.list({ limit: 1_000 }))) {
    demand(hasEnded(other.status), "S7: no child goes on after its parent has ended", { view, other });
    await checkRun(world, tested, other);
  }
}

async function endOf({ rig }: SagaProcesses, run: Run): Promise<RunView> {
  for (const endMs = rig.clock.monotonicMs() + END_MS; ; await rig.clock.advance(200)) {
    const view = await rig.until(run.look());
    if (hasEnded(view.status)) return view;
    if (view.status === "paused") await rig.until(run.resume().catch(() => undefined)); // a cancellation may be faster
    demand(view.status !== "parked" && rig.clock.monotonicMs() < endMs, "the run ends", view);
  }
}

async function checkRun({ rig, services }: SagaProcesses, tested: AnySaga, view: RunView): Promise<void> {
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
    demand(!begun.some((path) => isLeft(`${id}/${path}`)), "S4: an aborted run leaves nothing", { id, entries });
    const last = entries.slice(entries.findIndex(({ type }) => type === "unwinding"));
    const undone = last.filter((entry) => entry.type === "undone").map(({ path }) => path);
    demand(new Set(undone).size === undone.length, "S4: each compensation is recorded once", { id, undone });
  }
  for (let count = 1; count < rows.length; count++) {
    const exported = { ...view, run: id, entries: rows.slice(0, count).flat() };
    const { difference } = await replayRun([tested], exported, () => new Promise(setImmediate));
    demand(difference === undefined, "P3: the same program can go on after each write", { difference, exported });
  }
}
