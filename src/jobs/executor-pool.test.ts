import { mkdtemp, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, test } from "vitest";
import { ExecutorPool } from "./executor-pool.ts";

test("an executor that never finishes loading its job is ended", async () => {
  const directory = await mkdtemp(join(tmpdir(), "althing-pool-"));
  const program = join(directory, "waits.mjs");
  await writeFile(program, "await new Promise(() => undefined);");
  const stuck = Promise.withResolvers<string>();
  const pool = new ExecutorPool({
    ...{ program, directory, access: { urls: [] }, heapMb: 64, loadTimeoutMs: 1 },
    onLine: () => undefined,
    onStuck: stuck.resolve,
  });
  try {
    pool.resize(1);
    expect(await stuck.promise).toContain("It has not loaded the job's file");
  } finally {
    pool.close();
    await pool.exited();
    await rm(directory, { recursive: true, force: true });
  }
});
