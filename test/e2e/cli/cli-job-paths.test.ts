/** Where `althing job run` writes if it cannot ask the cluster whether a path begins with a bucket. */
import { existsSync, mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterEach, beforeEach, expect, test } from "vitest";
import { type CliResult, runCli } from "../../../src/cli/testing/run-cli.ts";

const DOWN = "http://127.0.0.1:1";
let cwd: string;
const run = (output: string, env: Readonly<Record<string, string>>): Promise<CliResult> =>
  runCli(["job", "run", "--mapper", "cat", "--input", "./lines.txt", "--output", output], { cwd, env });

beforeEach(() => {
  cwd = mkdtempSync(join(tmpdir(), "althing-job-paths-"));
  writeFileSync(join(cwd, "lines.txt"), "a\n");
  writeFileSync(join(cwd, "profile.json"), JSON.stringify({ endpoints: [DOWN] }));
});
afterEach(() => rmSync(cwd, { recursive: true }));

test.each([{ ALTHING_ENDPOINTS: DOWN }, { ALTHING_PROFILE: "profile.json" }])(
  "a job does not write a local directory instead of a bucket if the cluster of %o is down",
  async (env) => {
    const { code, stderr } = await run("lake/out", env);
    expect([code, existsSync(join(cwd, "lake"))], stderr).toEqual([7, false]);
  },
);

test("a job with explicit local paths does not need the cluster", async () => {
  const { code, stderr } = await run("./out", { ALTHING_ENDPOINTS: DOWN });
  expect([code, existsSync(join(cwd, "out"))], stderr).toEqual([0, true]);
});

test("a job is local if the cluster of `althing dev` in its directory is stopped", async () => {
  mkdirSync(join(cwd, ".althing"), { mode: 0o700 });
  writeFileSync(join(cwd, ".althing/cluster.json"), JSON.stringify({ endpoints: [DOWN], nodes: [] }));
  const { code, stderr } = await run("out", {});
  expect([code, existsSync(join(cwd, "out"))], stderr).toEqual([0, true]);
});

test.each([
  ["--combiner", "cat"],
  ["--partitions", "2"],
])("%s is rejected without a reducer", async (name, value) => {
  const job = ["job", "run", "--mapper", "cat", "--input", "./lines.txt", "--output", "./out"];
  const { stderr } = await runCli([...job, name, value], { cwd });
  expect(stderr).toContain(`${name} needs --reducer`);
  expect(existsSync(join(cwd, "out"))).toBe(false);
});
