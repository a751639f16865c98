/** Bugs in evictions, keys, delays and schedules. Most lose a wake-up, so that a run waits forever without an error. */
import type { Mutant } from "./mutant.ts";

const ofJournals = "src/saga/journals/evictions.test.ts";
const ofEvictor = "src/saga/engine/evictor.test.ts";
const ofAdmitter = "src/saga/admission/admitter.test.ts";
const edit = (file: string, find: string, replace: string): Mutant["edits"] => [
  { file: `src/saga/${file}`, find, replace },
];

export const sagaFlowMutants: readonly Mutant[] = [
  {
    name: "evicted-with-an-unseen-signal",
    engine: "unit",
    invariant: "saga-journal/wake",
    test: ofJournals,
    edits: edit("journals/evictions.ts", "signaled[index] !== undefined &&", "signaled[index] === undefined &&"),
    why: "a signal that arrives just before the eviction is never received",
  },
  {
    name: "evicted-after-a-dropped-wake-up",
    engine: "unit",
    invariant: "saga-evict/no-lost-wake-up",
    test: ofEvictor,
    edits: edit("engine/evictor.ts", "activity.events !== events", "activity.events < events"),
    why: "a parent whose child ends during its eviction waits forever",
  },
  {
    name: "next-lock-holder-not-woken",
    engine: "unit",
    invariant: "saga-lock/wake-next",
    test: ofEvictor,
    edits: edit("engine/locks.ts", "if (holder !== owner || next", "if (holder === owner || next"),
    why: "an evicted run gets its lock, never learns of it, and blocks all later runs",
  },
  {
    name: "paused-run-releases-its-key",
    engine: "unit",
    invariant: "saga-key/concurrency",
    test: ofAdmitter,
    edits: edit("engine/queue-slots.ts", "hasEnded(status) ? keyIdOf(run) : undefined", "keyIdOf(run)"),
    why: "the second event of a row is handled while the first one is paused",
  },
  {
    name: "occurrence-decided-twice",
    engine: "unit",
    invariant: "saga-schedule/missed",
    test: "src/saga/schedules/schedules.test.ts",
    edits: edit("schedules/scheduler.ts", "!== JSON.stringify(before)) return false;", '=== "") return false;'),
    why: "two workers report the same missed occurrence, and one overwrites a pause",
  },
];
