/** `althing demo` with real processes: all eight scenarios pass, and each check fails if a stored value is wrong. */
import { mkdtemp, readFile, rm, writeFile } from "node:fs/promises";
import os from "node:os";
import path from "node:path";
import { afterAll, beforeAll, expect, onTestFinished, test } from "vitest";
import { root } from "../../../scripts/lib/repository.ts";
import { demoSystems } from "../../../src/cli/choices.ts";
import { jsonLines, runCli } from "../../../src/cli/testing/run-cli.ts";
import { InstalledProject } from "../lib/installed-project.ts";

const DEMO_MS = 600_000;
let directory = "";

beforeAll(async () => {
  directory = await mkdtemp(path.join(os.tmpdir(), "althing-demo-test-"));
});
afterAll(() => rm(directory, { recursive: true, force: true }));

const checksOf = (stdout: string): readonly object[] => jsonLines(stdout).filter(({ event }) => event === "checked");

test(
  "the installed package runs all eight systems on its own documentation, and kills a node in each",
  async () => {
    const project = await InstalledProject.create([]);
    onTestFinished(() => project.close());
    const { code, stdout, stderr } = await project.althing("demo", "--json");
    expect(checksOf(stdout), stderr).toMatchObject(
      demoSystems.map((system) => ({ system, passed: true, killed: [expect.any(Number)] })),
    );
    expect(code).toBe(0);
  },
  DEMO_MS,
);

test(
  "with --corrupt every check reports the changed value, and the exit code is 1",
  async () => {
    const file = path.join(directory, "it's a license.txt");
    await writeFile(file, await readFile(path.join(root, "LICENSE")));
    const { code, stdout, stderr } = await runCli(["demo", "--json", "--corrupt", "--input", file]);
    const problems = expect.arrayContaining([expect.stringMatching(/ is (.+, expected .+|missing)$/)]);
    expect(checksOf(stdout), stderr).toMatchObject(demoSystems.map((system) => ({ system, passed: false, problems })));
    expect(code).toBe(1);
  },
  DEMO_MS,
);

test("input without text is rejected before a node starts", async () => {
  const file = path.join(directory, "binary");
  await writeFile(file, Uint8Array.of(0, 255));
  expect(await runCli(["demo", "--input", file])).toMatchObject({ code: 2, stderr: expect.stringContaining("UTF-8") });
  expect((await runCli(["demo", "--input", path.join(directory, "missing")])).code).toBe(4);
});
