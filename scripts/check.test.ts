/** Tests that the check can fail: each way in which a step can go wrong must be counted as a failure. */
// @slow
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, afterEach, beforeEach, describe, expect, it, vi } from "vitest";
import { check, settle, type Tally } from "./check.ts";
import { repositoryTree } from "../test/repository/lib/tree.ts";
import { testSelector } from "./lib/changes.ts";
import { root } from "./lib/repository.ts";
import { runStep, type Step, type StepResult } from "./lib/step.ts";
import { missingPackages, missingPackagesText } from "./lib/system-packages.ts";

const folder = mkdtempSync(join(tmpdir(), "althing-check-test-"));
afterAll(() => rmSync(folder, { recursive: true, force: true }));

const step = (script: string, more: Partial<Step> = {}): Step => ({
  name: "step",
  command: ["sh", "-c", script],
  after: [],
  limitMs: 60_000,
  report: undefined,
  ...more,
});

function report(
  counts: { readonly passed: number; readonly failed?: number; readonly pending?: number },
  testResults: readonly object[] = [],
): string {
  const path = join(folder, "report.json");
  const { passed, failed = 0, pending = 0 } = counts;
  const fields = { numPassedTests: passed, numFailedTests: failed, numPendingTests: pending, numTodoTests: 0 };
  writeFileSync(path, JSON.stringify({ ...fields, testResults }));
  return path;
}

describe("runStep()", () => {
  it("keeps the command's output and its success", async () => {
    expect(await runStep(step("echo out; echo err >&2"))).toMatchObject({ ending: "passed", output: "out\nerr\n" });
  });
  it("reports an exit code other than 0, a signal, and a missing program as failures", async () => {
    expect(await runStep(step("exit 3"))).toMatchObject({ ending: "failed" });
    expect(await runStep(step("kill -9 $$"))).toMatchObject({
      ending: "failed",
      output: expect.stringContaining("SIGKILL"),
    });
    const missing = step("", { command: ["no-such-program-of-althing"] });
    expect(await runStep(missing)).toMatchObject({ ending: "failed", output: expect.stringContaining("ENOENT") });
  });
  it("kills a step at its time limit, with all its processes", async () => {
    const pidFile = join(folder, "pid");
    const result = await runStep(step(`sleep 60 & echo $! > ${pidFile}; wait`, { limitMs: 2_000 }));
    expect(result).toMatchObject({ ending: "late", output: expect.stringContaining("Killed after 2 s") });
    const pid = Number(readFileSync(pidFile, "utf8"));
    await expect.poll(() => isAlive(pid)).toBe(false);
  });
});

describe("check()", () => {
  beforeEach(() => {
    vi.spyOn(process.stdout, "write").mockReturnValue(true);
  });
  afterEach(() => {
    vi.restoreAllMocks();
  });

  it("does not run a step after a failed one on which it depends, and counts it as failed", async () => {
    const steps = [
      step("exit 1", { name: "a" }),
      step("exit 0", { name: "b", after: ["a"] }),
      step("exit 0", { name: "c" }),
    ];
    expect(await check(steps)).toEqual({ passed: 0, failed: 2, failures: ["a: see its output above", "b: not run"] });
  });

  it("runs nothing beside a step that wants to be alone", async () => {
    const mark = (name: string): string =>
      `: > ${folder}/${name}.runs; sleep 0.1; ls ${folder}/*.runs >> ${folder}/${name}.saw; rm ${folder}/${name}.runs`;
    const steps = ["a", "b", "c", "d"].map((name) => step(mark(name), { name, isAlone: name === "b" }));
    expect(await check(steps)).toEqual({ passed: 0, failed: 0, failures: [] });
    expect(readFileSync(join(folder, "b.saw"), "utf8")).toBe(`${folder}/b.runs\n`);
  });

  it("starts a background step beside the step that runs alone, with a low priority", async () => {
    const until = (condition: string): string => `until ${condition}; do sleep 0.02; done`;
    const isNice = `[ "$(${process.execPath} -p 'os.getPriority()')" -ge 12 ]`;
    const steps = [
      step(`test -e ${folder}/first && ${until(isNice)} && : > ${folder}/nice`, { name: "a", isBackground: true }),
      step(`sleep 0.1; : > ${folder}/first`, { name: "b" }),
      step(until(`test -e ${folder}/nice`), { name: "c", isAlone: true }),
    ];
    expect(await check(steps.map((one) => ({ ...one, limitMs: 120_000 })))).toMatchObject({ failures: [] });
  });

  it("lists each failed file in one line, and logs the slowest file first", () => {
    const file = (path: string, endTime: number, status: string, message: string, tests: readonly string[]) => ({
      ...{ name: join(root, path), startTime: 0, endTime, status, message },
      assertionResults: tests.map((status, i) => ({ status, fullName: `test ${i}` })),
    });
    const files = [
      file("a.ts", 1_000, "passed", "", ["passed"]),
      file("b.ts", 2_000, "failed", "", ["passed", "failed", "failed"]),
      file("c.ts", 0, "failed", "Cannot import\n  at c.ts", []),
    ];
    const tally: Tally = { passed: 0, failed: 0, failures: [] };
    const log = vi.fn();
    settle(step("", { report: report({ passed: 2, failed: 2 }, files) }), { ...passed, ending: "failed" }, tally, log);
    expect(tally.failures).toEqual(["b.ts: test 1 (and 1 more)", "c.ts: Cannot import"]);
    expect(log.mock.calls).toEqual([["✗ step 0.0 s, 2 passed\n  2.0 s b.ts\n  1.0 s a.ts\n  0.0 s c.ts\n"]]);
  });

  it("prints the progress of a running step", async () => {
    const script = `echo " ✓ |unit| src/a.test.ts (2 tests) 5ms"; until [ -e ${folder}/seen ]; do sleep 0.02; done`;
    const checking = check([step(script, { fileCount: 3, limitMs: 60_000 })], { progressMs: 10 });
    const printed = (): string =>
      vi
        .mocked(process.stdout)
        .write.mock.calls.map(([text]) => text)
        .join("");
    await expect.poll(printed).toMatch(/step \d+ s, 1 of 3 files/);
    writeFileSync(join(folder, "seen"), "");
    await checking;
  });

  const passed: StepResult = { ending: "passed", output: "", elapsedMs: 1 };
  const tallyOf = (counts: Parameters<typeof report>[0] | undefined, result: StepResult): object => {
    const tally: Tally = { passed: 0, failed: 0, failures: [] };
    settle(step("", { report: counts === undefined ? join(folder, "none.json") : report(counts) }), result, tally);
    return { passed: tally.passed, failed: tally.failed };
  };

  it("counts tests, and nothing else, as passed", () => {
    expect(tallyOf({ passed: 7 }, passed)).toEqual({ passed: 7, failed: 0 });
  });
  it.each([
    ["a failed test", { passed: 7, failed: 2 }, { ...passed, ending: "failed" as const }, { passed: 7, failed: 2 }],
    ["a test that was switched off", { passed: 7, pending: 1 }, passed, { passed: 7, failed: 1 }],
    ["no tests at all", { passed: 0 }, passed, { passed: 0, failed: 1 }],
    ["no report", undefined, passed, { passed: 0, failed: 1 }],
    [
      "a test runner that failed after its tests passed",
      { passed: 7 },
      { ...passed, ending: "failed" as const },
      { passed: 7, failed: 1 },
    ],
    [
      "a test runner that reached its time limit",
      { passed: 7 },
      { ...passed, ending: "late" as const },
      { passed: 7, failed: 1 },
    ],
  ])("fails on %s", (_, counts, result, expected) => {
    expect(tallyOf(counts, result)).toEqual(expected);
  });
});

describe("testSelector()", () => {
  it("prefers a module's own test, then the nearest importers, then tests that are costly", () => {
    const select = testSelector(
      new Map([
        ["src/a/two.ts", 'import { three } from "./three.ts";'],
        ["src/a/one.test.ts", '// @slow\nimport { two } from "./two.ts";'],
        ["src/a/other.test.ts", 'import { one } from "./one.ts";'],
        ["src/a/three.test.ts", `${"when"}Installed(); import { three } from "./three.ts";`],
        ["src/b/far.test.ts", 'import { two } from "../a/two.ts";'],
        ["test/sim/a.test.ts", 'import "../../src/a/three.ts"; import { four } from "../../src/a/four.ts";'],
      ]),
    );
    expect(select("README.md")).toEqual([]);
    expect(select("src/a/one.ts")).toEqual(["src/a/one.test.ts"]);
    expect(select("src/a/two.ts")).toEqual(["src/a/one.test.ts", "src/b/far.test.ts"]);
    expect(select("src/a/three.ts")).toEqual(["src/a/one.test.ts", "src/b/far.test.ts"]);
    expect(select("src/a/four.ts")).toEqual(["test/sim/a.test.ts"]);
    expect(select("src/b/far.test.ts")).toEqual(["src/b/far.test.ts"]);
    expect(select("src/a/three.test.ts")).toEqual([]);
    expect(select("src/sql/any.ts")).toEqual(["src/sql/session/statements.test.ts"]);
  });

  it("selects a test that reaches it for every module of the product", () => {
    const tree = repositoryTree();
    const select = testSelector(tree);
    const modules = [...tree.keys()].filter((path) => /^src\/.*(?<!\.test|\.d)\.ts$/.test(path));
    const scripts = (path: string) => (path.startsWith("src/sql/") ? 1 : 0);
    expect(modules.filter((path) => select(path).length <= scripts(path))).toEqual([]);
  });
});

it("missing system packages are named with the command that installs them", () => {
  const missing = missingPackages(["no-such-package-of-althing"]);
  expect(missingPackagesText(missing)).toMatch(/apt-get install .*no-such-package-of-althing/);
});

function isAlive(pid: number): boolean {
  try {
    process.kill(pid, 0);
  } catch {
    return false;
  }
  // A zombie that has not been reaped is dead too.
  return !/^State:\s+Z/m.test(readFileSync(`/proc/${pid}/status`, "utf8"));
}
