/** Without a sandbox. With one: `test/e2e/jobs/job-confinement.test.ts`. */
// @slow
import { mkdirSync, mkdtempSync, readdirSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { ExecutorPool } from "../executor-pool.ts";
import { HEAP_MB } from "../executor-process.ts";
import { type JobWorkspace, Workspaces } from "./job-workspace.ts";

function setUp() {
  const folder = mkdtempSync(join(tmpdir(), "althing-workspace-"));
  const [directory, runsDirectory] = [join(folder, "work"), join(folder, "runs")];
  mkdirSync(directory);
  const confinement = { type: "none", reason: "a test" } as const;
  const site = { directory, runsDirectory, reserveBytes: 0, hidden: [], confinement };
  const workspaces = new Workspaces(site, () => Promise.resolve({ socket: join(folder, "unused.sock") }));
  onTestFinished(async () => {
    await workspaces.close();
    rmSync(folder, { recursive: true, force: true });
  });
  return { workspaces, directory, runsDirectory };
}

/** Loads a job, and returns the working directory of its executor. */
async function loadIn({ directory, programDirectory, spare }: JobWorkspace): Promise<string> {
  const program = join(programDirectory, "job.mjs");
  writeFileSync(program, "console.log(process.cwd()); await new Promise(() => undefined);");
  const { promise, resolve } = Promise.withResolvers<string>();
  const pool = new ExecutorPool({ program, directory, spare, access: { urls: [] }, heapMb: HEAP_MB, onLine: resolve });
  pool.resize(1);
  const line = await promise;
  pool.close();
  await pool.exited();
  return line;
}

test("job-workspace/one-job spare-executor/one-job only one job gets the prepared executor", async () => {
  const { workspaces, directory } = setUp();
  workspaces.prepare();
  const take = (id: string): Promise<JobWorkspace> => workspaces.take({ id, memoryMb: HEAP_MB, network: false });
  const [first, second] = await Promise.all([take("a"), take("b")]);
  expect(second.spare).toBeUndefined();
  expect(await loadIn(first)).toMatch(/spare$/);
  expect(await loadIn(first)).toMatch(/executor-0$/);
  await Promise.all([first.remove(), second.remove()]);
  expect(readdirSync(directory)).toEqual([]);
});

test("job-workspace/same-sandbox a job with other limits, or with map output here, gets a new workspace", async () => {
  const { workspaces, directory, runsDirectory } = setUp();
  workspaces.prepare();
  mkdirSync(join(runsDirectory, "resumed"), { recursive: true });
  const usual = { id: "a", memoryMb: HEAP_MB, network: false };
  for (const other of [{ memoryMb: 64 }, { network: true }, { id: "resumed" }]) {
    const workspace = await workspaces.take({ ...usual, ...other });
    expect(workspace.spare).toBeUndefined();
    await workspace.remove();
  }
  expect(readdirSync(directory)).toHaveLength(1);
  await workspaces.close();
  expect(readdirSync(directory)).toEqual([]);
});
