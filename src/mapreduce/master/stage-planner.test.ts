/** The rest of the planner is tested with whole jobs, in `test/sim/jobs.test.ts`. */
import { expect, test } from "vitest";
import { utf8 } from "../../base/bytes.ts";
import { messageOf } from "../../base/errors.ts";
import { MemoryCluster } from "../../database/testing/memory-database.ts";
import type { JobStorage, OnFile, StoredFile } from "../job-storage.ts";
import { InputHold, type PlannedStage, type PlannerOptions, planStage } from "./stage-planner.ts";
import type { ExecutorListener, StageDescription, TaskCommand } from "./task-messages.ts";

const description: StageDescription = {
  name: "sorted",
  inputs: [{ paths: [], canSplit: false }],
  hasReduce: true,
  isSorted: true,
  partitions: 2,
  output: undefined,
  suffix: "",
  outputs: {},
  badRecordsMax: 0,
  sideFiles: {},
};
const options = {
  executorCount: 1,
  splitBytes: undefined,
  partitions: undefined,
  params: {},
  maxAttempts: 1,
  taskTimeoutMs: 1_000,
  signal: undefined,
};

test("rows are held while a job waits for an executor that samples them, and until its end", async () => {
  let held = 0;
  const hold = (): ReturnType<NonNullable<JobStorage["hold"]>> => {
    held++;
    const end = (): void => {
      held--;
    };
    return { end: () => Promise.resolve(end()), leave: end };
  };
  const files = [{ path: "[]", size: 9, version: "snapshot" }];
  // The planner uses nothing else
  const storage = { list: () => Promise.resolve(files), hold } as unknown as JobStorage;
  const storages = { at: () => Promise.resolve(storage) };
  let heldWhileWaiting = 0;
  let user: ExecutorListener | undefined;
  const executors = {
    use(next: ExecutorListener) {
      heldWhileWaiting = held;
      user = next;
      next.onJoined("e", "1");
    },
    send: () => user?.onReport("e", { type: "sampled", bounds: [] }),
    stop: () => undefined,
  };
  const input = new InputHold(storages);
  const ports = { executors, storages, clock: new MemoryCluster().link.clock, hold: input };
  await planStage(ports, 0, description, [[{ type: "keyspace", path: "[]" }]], options);
  expect([heldWhileWaiting, held]).toEqual([1, 1]);
  await input.end();
  expect(held).toBe(0);
});

test("the planner ignores the response to a previous master's command", async () => {
  const list = () => Promise.resolve([{ path: "a", size: 9, version: "1" }]);
  const storages = { at: () => Promise.resolve({ list } as unknown as JobStorage) }; // the planner uses nothing else
  const [stale, current] = [[Uint8Array.of(1)], [Uint8Array.of(2)]];
  const executors = {
    use(listener: ExecutorListener) {
      listener.onJoined("old", "1", { task: "sample", attempt: "sample", revision: 0 });
      listener.onJoined("new", "2");
      listener.onReport("old", { type: "sampled", bounds: stale });
      listener.onReport("old", { type: "failed", attempt: undefined, reason: "lost", isFinal: false, lost: undefined });
      listener.onReport("new", { type: "sampled", bounds: current });
    },
    send: () => undefined,
    stop: () => undefined,
  };
  const ports = { executors, storages, clock: new MemoryCluster().link.clock, hold: new InputHold(storages) };
  const { partitioning } = await planStage(ports, 0, description, [[{ type: "cluster", path: "a" }]], options);
  expect(partitioning).toEqual({ type: "ranges", bounds: current });
});

test.each([
  [2, false, "ranges"],
  [3, false, "unreachable"],
  [1, true, "unreachable"],
])("sampling with three attempts and %i failures (final: %s) ends with %s", async (failures, isFinal, expected) => {
  const list = () => Promise.resolve([{ path: "a", size: 9, version: "1" }]);
  const storages = { at: () => Promise.resolve({ list } as unknown as JobStorage) }; // the planner uses nothing else
  const failed = { type: "failed", attempt: "sample", reason: "unreachable", isFinal, lost: undefined } as const;
  let sent = 0;
  let listener: ExecutorListener | undefined;
  const executors = {
    use(next: ExecutorListener) {
      listener = next;
      next.onJoined("e", "1");
    },
    send: () => listener?.onReport("e", sent++ < failures ? failed : { type: "sampled", bounds: [] }),
    stop: () => undefined,
  };
  const ports = { executors, storages, clock: new MemoryCluster().link.clock, hold: new InputHold(storages) };
  const planned = planStage(ports, 0, description, [[{ type: "cluster", path: "a" }]], { ...options, maxAttempts: 3 });
  expect(await planned.then(({ partitioning }) => partitioning?.type, messageOf)).toBe(expected);
});

test.each([
  ["long paths", 1_500, 1, 330, undefined],
  ["small files in a large split", 20_000, 1, 10, 2 ** 32],
  ["large files", 600, 3_000_000, 330, 1_000_000],
])("splits/command-size the commands for %s fit into a row", async (_, count, size, nameChars, splitBytes) => {
  const name = "語".repeat(nameChars);
  const files = Array.from({ length: count }, (_, i) => ({ path: `${i}/${name}`, size, version: "1" }));
  const storages = { at: () => Promise.resolve({ list: () => Promise.resolve(files) } as unknown as JobStorage) };
  const commands: unknown[] = [];
  let listener: ExecutorListener | undefined;
  const executors = {
    use(next: ExecutorListener) {
      listener = next;
      next.onJoined("e", "1");
    },
    send(_executor: string, command: TaskCommand) {
      commands.push(command);
      if (command.type !== "align") return;
      const starts = command.splits.map(({ start }) => ({ start: start + 1 }));
      listener?.onReport("e", { type: "aligned", starts });
    },
    stop: () => undefined,
  };
  const ports = { executors, storages, clock: new MemoryCluster().link.clock, hold: new InputHold(storages) };
  const inputs = [{ paths: [], canSplit: true, needsStarts: true, hasSchema: true }];
  const stage = { ...description, inputs, hasReduce: false };
  const { splits } = await planStage(ports, 0, stage, [[{ type: "cluster", path: "a" }]], { ...options, splitBytes });
  const sizes = [...commands, ...splits].map((one) => utf8(JSON.stringify(one)).length);
  expect(Math.max(...sizes)).toBeLessThan(600_000);
  const starts = size === 1 ? [0] : [0, 1_000_001, 2_000_001];
  expect(splits.flat().map(({ start }) => start)).toEqual(files.flatMap(() => starts));
});

/** Each of the `paths` is a folder with `count` files. */
function listing(paths: readonly string[], count: number, nameChars = 1) {
  const listed = { files: 0 };
  const name = "é".repeat(nameChars);
  const list = (path: string, _like?: StoredFile, onFile?: OnFile): Promise<readonly StoredFile[]> =>
    Promise.resolve(
      Array.from({ length: count }, () => {
        const file = { path: path + name, size: 1, version: "1" };
        listed.files++;
        onFile?.(file);
        return file;
      }),
    );
  const storages = { at: () => Promise.resolve({ list } as unknown as JobStorage) }; // the planner uses nothing else
  const executors = { use: () => undefined, send: () => undefined, stop: () => undefined };
  const ports = { executors, storages, clock: new MemoryCluster().link.clock, hold: new InputHold(storages) };
  const locations = [paths.map((path) => ({ type: "cluster" as const, path }))];
  const plan = (more: Partial<PlannerOptions>): Promise<PlannedStage> =>
    planStage(ports, 0, { ...description, hasReduce: false }, locations, { ...options, ...more });
  return { listed, plan };
}

test("a job on the local machine can read more files than a call can have arguments", async () => {
  expect((await listing(["b/"], 300_000).plan({})).inputBytes).toBe(300_000);
});

test.each([
  ["one folder", ["b/"], 300_000, 1, 100_001],
  ["repeated folders", Array.from({ length: 8_000 }, () => "b/"), 1_000, 1, 100_001],
  ["long names", ["b/"], 50_000, 998, 16_001],
])("planner/bounded-input: the listing of %s ends at the limit", async (_, paths, count, nameChars, files) => {
  const { listed, plan } = listing(paths, count, nameChars);
  await expect(plan({ isShared: true })).rejects.toMatchObject({ code: "REQUEST_TOO_LARGE" });
  expect(listed.files).toBe(files);
});

test("a node lists nothing for a pattern with too many stars, and stops listing for a cancelled job", async () => {
  const starred = listing([`b/${"**/".repeat(9)}`], 10);
  await expect(starred.plan({ isShared: true })).rejects.toThrow("at most 16 stars");
  const cancelled = listing(["b/"], 10);
  await expect(cancelled.plan({ signal: AbortSignal.abort() })).rejects.toMatchObject({ code: "ABORTED" });
  const midway = listing(["b/"], 10);
  const signal = Object.defineProperty(new AbortController().signal, "aborted", { get: () => midway.listed.files > 0 });
  await expect(midway.plan({ signal })).rejects.toMatchObject({ code: "ABORTED" });
  expect([starred.listed.files, cancelled.listed.files, midway.listed.files]).toEqual([0, 0, 1]);
});
