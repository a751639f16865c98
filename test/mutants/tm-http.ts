/** Bugs in HTTP participants, and in transactions that are steps of sagas. */
import type { Mutant } from "./mutant.ts";

const step = "src/saga/run/atomic-step.ts";
const stepTest = "src/saga/run/atomic-step.test.ts";
const branches = "src/tm/http/branches.ts";

const mutant = (
  [name, invariant, test]: readonly [string, string, string],
  [file, find, replace]: readonly [string, string, string],
  why: string,
): Mutant => ({ name, engine: "unit", invariant, test, edits: [{ file, find, replace }], why });

export const tmHttpMutants: readonly Mutant[] = [
  mutant(
    ["atomic-step-fails-without-its-key", "saga-atomic/final-failure", stepTest],
    [step, "if (hasPivoted || attempt.signal.aborted ||", "if (attempt.number > 0 ||"],
    "a run ends as aborted, although the transaction of a suspended worker has committed",
  ),
  mutant(
    ["atomic-step-undone-unsettled", "saga-atomic/undo-committed", stepTest],
    [step, "if (!host.isDone(path)) {", "if (!host.isDone(path) && attempt.number === 0) {"],
    "a transaction that has not committed is compensated, and commits afterwards",
  ),
  mutant(
    ["participant-forgets-an-early-rollback", "tm-participant/no-late-work", "src/tm/http/participant.test.ts"],
    [branches, 'undefined) return ["rolled-back", this.#stored("rolled-back")];', 'undefined) return ["rolled-back"];'],
    "a call that arrives after its rollback reserves something",
  ),
  mutant(
    ["participant-expires-a-prepared-branch", "tm-participant/prepared-waits", "src/tm/http/participant.test.ts"],
    [branches, 'branch?.state === "active" ? await', 'branch?.calls.startsWith("[{") === true ? await'],
    "a participant rolls back after it has voted, while the others commit",
  ),
];
