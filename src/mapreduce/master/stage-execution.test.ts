import { describe, expect, it } from "vitest";
import { AlthingError } from "../../base/errors.ts";
import { MemoryCluster } from "../../database/testing/memory-database.ts";
import type { JobStorage } from "../job-storage.ts";
import type { JobEntry } from "./job-events.ts";
import { defaultJobRules } from "./job-machine.ts";
import { type StagePlan, StageExecution } from "./stage-execution.ts";
import type { Executors, StageDescription } from "./task-messages.ts";

const unreachable = (): Promise<never> => Promise.reject(new AlthingError("UNREACHABLE", "Cannot reach the node"));
const winner = { task: "map-00000", attempt: "map-00000.0", node: "n1", output: { files: ["part"] }, counters: {} };
const ignore = (): void => undefined;

/** Publishes the output of one map. `entries`: the log of a previous master. */
async function publish(
  storage: Partial<JobStorage>,
  entries: readonly JobEntry[] = [],
  isLast = true,
  before: readonly string[] = [],
) {
  const { link } = new MemoryCluster();
  const plan: StagePlan = {
    ...{ stage: 0, splits: [[]], nodes: [[]], partitioning: undefined, staging: "b/staging" },
    description: { suffix: ".txt" } as StageDescription,
    output: { type: "cluster", path: "b/result" },
    named: { folder: "b/named", before: isLast ? before : undefined, firstOutput: "b/stage-0" },
  };
  const run = new StageExecution(
    plan,
    {
      ...{ params: {}, rules: defaultJobRules, runsAt: "node", compress: false, signal: undefined },
      ...{ onRetry: ignore, onWarning: ignore, discard: ignore },
      log: { entries, append: () => Promise.resolve() },
    },
    { use: ignore } as unknown as Executors,
    { storage: { renameFile: () => Promise.resolve(), ...storage } as JobStorage, clock: link.clock },
  );
  return { ...(await link.until(run.run(entries.length === 0 ? [winner] : []))), isUnknown: run.mayBePublished };
}

it("job-stage/log-before-effect a map waits for every entry except winners, and a reduce for all", async () => {
  const { link } = new MemoryCluster();
  const plan = { stage: 0, splits: [[], []], nodes: [], partitioning: { type: "job", count: 1 }, description: {} };
  const appends: (() => void)[] = [];
  const sent: string[] = [];
  const run = new StageExecution(
    plan as unknown as StagePlan,
    {
      ...{ params: {}, rules: defaultJobRules, runsAt: "node", compress: false, signal: undefined },
      ...{ onRetry: ignore, onWarning: ignore, discard: ignore },
      log: { entries: [], append: () => new Promise((resolve) => appends.push(resolve)) },
    },
    { use: ignore, stop: ignore, send: (_, { attempt }) => void sent.push(attempt) },
    { storage: {} as JobStorage, clock: link.clock },
  );
  const finishTask = (): Promise<void> => {
    const output = { runs: [], stored: [], files: [] };
    run.onReport("e", { type: "done", attempt: sent.at(-1) ?? "", output, counters: {} });
    return Promise.resolve();
  };
  const finishAppend = async (): Promise<void> => {
    appends.shift()?.();
    await Promise.resolve();
  };
  void run.run();
  run.onJoined("e", "n1");
  const counts = [sent.length];
  for (const step of [finishAppend, finishTask, finishTask, finishAppend, finishAppend]) {
    await step();
    counts.push(sent.length);
  }
  expect(counts).toEqual([0, 1, 2, 2, 2, 3]);
});

describe("job-stage/unknown-publish", () => {
  const unknown = { reason: expect.stringMatching(/^Cannot tell whether b\/result was written/), isUnknown: true };

  it("the response to the last rename is lost, and the storage stays unreachable", async () => {
    let attempts = 0;
    const lost = (): Promise<never> => Promise.reject(new AlthingError("OUTCOME_UNKNOWN", "Cannot rename"));
    const renameFolder = () => (attempts++ === 0 ? lost() : unreachable());
    expect(await publish({ renameFolder, exists: unreachable })).toMatchObject(unknown);
  });

  it("the last rename may still be in flight when its retries are rejected", async () => {
    let attempts = 0;
    const lost = (): Promise<never> => Promise.reject(new AlthingError("OUTCOME_UNKNOWN", "Cannot rename"));
    const renameFolder = () => (attempts++ === 0 ? lost() : unreachable());
    expect(await publish({ renameFolder, exists: () => Promise.resolve(true) })).toMatchObject(unknown);
    attempts = 0;
    expect(await publish({ renameFolder, exists: unreachable }, [], false)).toMatchObject({ isUnknown: false });
  });

  it("a previous master was publishing, and the storage is unreachable", async () => {
    const entries: JobEntry[] = [{ type: "winner", winner }, { type: "publishing" }];
    expect(await publish({ renameFile: unreachable, exists: unreachable }, entries)).toMatchObject(unknown);
  });

  it("the failure is definite if no rename was delivered, or if the folder has not moved", async () => {
    const failed = { type: "failed", reason: "Cannot reach the node", isUnknown: false };
    expect(await publish({ renameFolder: unreachable, exists: unreachable })).toEqual(failed);
    const entries: JobEntry[] = [{ type: "winner", winner }, { type: "publishing" }];
    expect(await publish({ renameFolder: unreachable, exists: () => Promise.resolve(true) }, entries)).toEqual(failed);
  });
});

describe("a named output of an earlier stage that has no files", () => {
  const publishWith = (paths: readonly string[]) =>
    publish(
      { renameFolder: () => Promise.resolve(), exists: (path) => Promise.resolve(paths.includes(path)) },
      [],
      true,
      ["errors"],
    );

  it("is omitted if the stage wrote nothing to it", async () => {
    expect(await publishWith(["b/stage-0"])).toMatchObject({ type: "done" });
  });

  it("fails the job if the staging folder was moved", async () => {
    const reason = expect.stringMatching(/^Cannot write b\/result: the files of earlier stages were moved/);
    expect(await publishWith([])).toEqual({ type: "failed", reason, isUnknown: false });
  });
});
