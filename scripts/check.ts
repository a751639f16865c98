/**
 * `npm test`: every check in one command, the same on every machine. `npm run check` leaves out real processes and
 * deliberate faults. Two steps run at a time, and the real processes alone. Each prints one line with its time, and its whole output only if it
 * fails. The last line is `N passed, N failed`: it counts tests, and a step that fails in another way counts as one.
 *
 * `node scripts/check.ts unit sim` runs only the named steps.
 */
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { killRunningSteps, runStep, type Step, type StepResult } from "./lib/step.ts";
import { readTestReport } from "./lib/test-report.ts";

const NODE_MAJOR_MIN = 24;
const PARALLEL_MAX = 2;
const seconds = 1_000;

function tool(name: string, command: Step["command"], limitMs: number): Step {
  return { name, command, after: [], limitMs, report: undefined };
}

function tests(reports: string, project: string, after: readonly string[], limitMs: number): Step {
  const report = join(reports, `${project}.json`);
  const reporters = ["--reporter=default", "--reporter=json", `--outputFile.json=${report}`];
  const run = ["vitest", "run", "--project", project, ...reporters] as const;
  if (project !== "e2e") return { name: project, command: run, after, limitMs, report };
  // Real nodes take a peer that gets no processor for a dead one, and tell their clients so.
  return { name: project, command: ["env", "ALTHING_TEST_BUNDLE=1", ...run], after, limitMs, report, isAlone: true };
}

/**
 * A few simulated runs that find most bugs within a minute, for every commit. `npm test` runs all of them, as `sim`.
 */
function fewSeeds(reports: string): Step {
  const names = ["determinism", "coordination", "wal", "group-raft", "group.test", "group-faults"];
  const files = [...names.map((name) => `test/sim/${name}`), "test/txn/"];
  const report = join(reports, "seeds.json");
  const reporters = ["--reporter=default", "--reporter=json", `--outputFile.json=${report}`];
  const command = ["vitest", "run", "--project", "sim", ...reporters, ...files] as const;
  return { name: "seeds", command, after: [], limitMs: 600 * seconds, report };
}

/**
 * In the order of their start. The longest steps come early, so that both lanes end at about the same time. Test
 * runners write their reports to `reports`.
 */
function planSteps(reports: string): readonly Step[] {
  return [
    tool("build", ["npm", "run", "--silent", "build"], 900 * seconds),
    tool("lint", ["oxlint"], 900 * seconds),
    tool("format", ["biome", "format", "."], 900 * seconds),
    tests(reports, "unit", [], 3_600 * seconds),
    tests(reports, "sim", [], 3_600 * seconds),
    tests(reports, "scenario", [], 3_600 * seconds),
    tests(reports, "tidy", ["build"], 1_200 * seconds),
    tool("mutants", ["node", "scripts/mutants.ts", "--sample", "5", "--seed", "1"], 1_200 * seconds),
    tests(reports, "e2e", ["build"], 3_600 * seconds),
  ];
}

export interface Tally {
  passed: number;
  failed: number;
}

export async function check(chosen: readonly Step[]): Promise<Tally> {
  const tally: Tally = { passed: 0, failed: 0 };
  const waiting = [...chosen];
  const done = new Map<string, boolean>();
  const underWay = new Map<string, Promise<void>>();
  const isReady = (step: Step): boolean =>
    (underWay.size === 0 ||
      !chosen.some((other) => other.isAlone === true && (other === step || underWay.has(other.name)))) &&
    step.after.every((name) => done.has(name) || !chosen.some((other) => other.name === name));

  while (waiting.length > 0 || underWay.size > 0) {
    const next = underWay.size < PARALLEL_MAX ? waiting.findIndex(isReady) : -1;
    const step = waiting[next];
    if (step === undefined) {
      await Promise.race(underWay.values());
      continue;
    }
    waiting.splice(next, 1);
    const missing = step.after.find((name) => done.get(name) === false);
    if (missing !== undefined) {
      say(`✗ ${step.name}: not run, because ${missing} failed`);
      tally.failed += 1;
      done.set(step.name, false);
      continue;
    }
    say(`… ${step.name}`);
    const run = runStep(step).then((result) => {
      done.set(step.name, settle(step, result, tally));
      underWay.delete(step.name);
    });
    underWay.set(step.name, run);
  }
  return tally;
}

/** Counts and prints a finished step. Returns true if it passed. */
export function settle(step: Step, result: StepResult, tally: Tally): boolean {
  const counts = step.report === undefined ? undefined : readTestReport(step.report);
  const testsFailed = (counts?.failed ?? 0) + (counts?.skipped ?? 0);
  const isOver = result.ending === "passed" || result.ending === "failed"; // a killed step has written no report
  const hollow = step.report !== undefined && isOver && (counts === undefined || counts.passed + counts.failed === 0);
  const passed = result.ending === "passed" && testsFailed === 0 && !hollow;
  tally.passed += counts?.passed ?? 0;
  tally.failed += passed ? 0 : Math.max(testsFailed, 1);
  const summary = counts === undefined ? "" : `, ${counts.passed} passed`;
  const skipped = counts === undefined || counts.skipped === 0 ? "" : `, ${counts.skipped} switched off (a failure)`;
  say(`${passed ? "✓" : "✗"} ${step.name} ${(result.elapsedMs / 1000).toFixed(1)} s${summary}${skipped}`);
  if (!passed) say(`${result.output.trimEnd()}${hollow ? "\nNo test was run" : ""}\n`);
  return passed;
}

function say(line: string): void {
  process.stdout.write(`${line}\n`);
}

function fail(line: string): never {
  process.stderr.write(`${line}\n`);
  process.exit(2);
}

if (import.meta.main) {
  const major = Number(process.versions.node.split(".")[0]);
  if (major < NODE_MAJOR_MIN) {
    fail(
      `Cannot check under Node.js ${process.versions.node}: the tests need ${NODE_MAJOR_MIN}. ` +
        "Run it as npm test: npm ci brings Node.js 24 and npm scripts find it first",
    );
  }
  const reports = mkdtempSync(join(tmpdir(), "althing-check-"));
  process.on("exit", () => rmSync(reports, { recursive: true, force: true }));
  const usual = planSteps(reports);
  const steps = [...usual, fewSeeds(reports)];
  const names = process.argv.slice(2);
  const unknown = names.find((name) => !steps.some((step) => step.name === name));
  if (unknown !== undefined) {
    fail(`Cannot run step ${unknown}: the steps are ${steps.map((step) => step.name).join(", ")}`);
  }
  for (const signal of ["SIGINT", "SIGTERM"] as const) {
    process.on(signal, () => {
      killRunningSteps();
      process.exit(130);
    });
  }
  if (names.length === 0) {
    const long =
      process.env["ALTHING_LONG"] === "1"
        ? "with the long ones, which take an hour or more"
        : "about twenty minutes on two cores";
    say(`Running all tests: ${long}. Each step prints a line when it starts and when it ends.`);
  }
  const tally = await check(names.length === 0 ? usual : steps.filter((step) => names.includes(step.name)));
  say(`${tally.passed} passed, ${tally.failed} failed`);
  process.exitCode = tally.failed === 0 ? 0 : 1;
}
