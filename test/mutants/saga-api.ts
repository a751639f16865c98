/** Bugs in what runs publish, in their errors, and in their jobs. */
import type { Mutant } from "./mutant.ts";

const ofUpdates = "src/saga/updates.test.ts";
const ofJobs = "src/saga/run/job-step.test.ts";

export const sagaApiMutants: readonly Mutant[] = [
  {
    name: "replay-publishes-again",
    engine: "unit",
    invariant: "saga-publish/once",
    test: ofUpdates,
    edits: [{ file: "src/saga/run/publisher.ts", find: "this.#recorded.add(entry.call);", replace: "continue;" }],
    why: "after each takeover, readers receive the run's progress again, and its state returns to the first one",
  },
  {
    name: "checkpoint-restarts-update-ids",
    engine: "unit",
    invariant: "saga-updates/numbered",
    test: ofUpdates,
    edits: [{ file: "src/saga/run/publisher.ts", find: "entry.updates ?? 0;", replace: "0;" }],
    why: "updates after a checkpoint replace earlier ones, and a reader that has passed those ids never receives them",
  },
  {
    name: "stream-ends-before-its-last-read",
    engine: "unit",
    invariant: "saga-stream/complete",
    test: ofUpdates,
    edits: [{ file: "src/saga/engine/run-stream.ts", find: "if (isEnded) continue;", replace: "if (isEnded) return;" }],
    why: "the update that a run writes together with its end is lost",
  },
  {
    name: "updates-without-permission",
    engine: "unit",
    invariant: "saga-access/by-name",
    test: "src/server/saga-runs.test.ts",
    edits: [{ file: "src/services/saga-access.ts", find: "isHidden ? [] : updates;", replace: "updates;" }],
    why: "any user reads the published state of any run",
  },
  {
    name: "job-submitted-by-each-attempt",
    engine: "unit",
    invariant: "saga-job/derived-id",
    test: ofJobs,
    edits: [
      {
        file: "src/saga/run/job-step.ts",
        find: "if ((await this.#runner.find(id)) === undefined) await this.#submit(",
        replace: "await this.#submit(",
      },
    ],
    why: "the worker that takes over a run submits its job again",
  },
  {
    name: "job-outlives-its-cancelled-run",
    engine: "unit",
    invariant: "saga/await-child",
    test: ofJobs,
    edits: [{ file: "src/saga/run/job-step.ts", find: "isCancelled = true;", replace: "return undefined;" }],
    why: "the compensation deletes the output of a job that is still running, and may yet publish it",
  },
  {
    name: "error-loses-its-class-in-a-parent",
    engine: "unit",
    invariant: "saga-error/declared-classes",
    test: "src/saga/error-record.test.ts",
    edits: [
      {
        file: "src/saga/error-record.ts",
        find: "recordedClasses.get(error) ?? classesOf(error);",
        replace: "classesOf(error);",
      },
    ],
    why: "an error that passes through a saga that does not declare its class reaches the caller as a plain SagaAbort",
  },
];
