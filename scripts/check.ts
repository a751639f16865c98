/**
 * Runs the checks of one tier:
 *
 *     npm run check        `changed`  types, and lint, format and the closest tests of the changed files
 *     npm test             `quick`    the build and the quick tier of `test/tiers.ts`; needs only Node.js and npm
 *     npm run test:full    `full`     types, lint, format, mutants and all other tests; needs Debian packages
 *
 * Further arguments select steps, as in `npm run test:full -- unit sim`. Two steps run at a time. Real processes run
 * last, and the simulations use the CPU time that they leave idle. A step prints its output only if it fails. The last
 * line is `N passed, N failed`: it counts tests, and a step that fails in another way counts as one. The failed files
 * are listed above it, and the slowest files of each step in `tmp/durations-COMMAND.log`.
 */
import { appendFileSync, mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { availableParallelism, tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { repositoryTree } from "../test/repository/lib/tree.ts";
import { type Project, type Tier, testFiles } from "../test/tiers.ts";
import { changedFiles, testSelector } from "./lib/changes.ts";
import { lowestNode } from "./lib/manifest.ts";
import { root } from "./lib/repository.ts";
import { killRunningSteps, runStep, type Step, type StepResult } from "./lib/step.ts";
import { POSTGRES_ADVICE, postgresBinDirectory } from "../src/host/postgres/testing/postgres-server.ts";
import { missingPackages, missingPackagesText, neededPackages } from "./lib/system-packages.ts";
import { readTestReport, type TestFile } from "./lib/test-report.ts";

const PARALLEL_MAX = 2;
const UNIT_SHARDS = 2;
const PROGRESS_MS = 10_000;
const SLOWEST_FILES = 30;
/** These timeouts only stop a step that hangs. */
const TOOL_LIMIT_MS = 1_200_000;
const TESTS_LIMIT_MS = (process.env["ALTHING_LONG"] === "1" ? 6 : 1) * 3_600_000;

function tool(name: string, command: Step["command"], after: readonly string[] = []): Step {
  return { name, command, after, limitMs: TOOL_LIMIT_MS, report: undefined };
}

/** Creates a vitest step that writes its report to the directory `reports`. */
function vitest(reports: string, name: string, args: readonly string[]): Step {
  const report = join(reports, `${name}.json`);
  const reporters = ["--reporter=default", "--reporter=json", `--outputFile.json=${report}`];
  return { name, command: ["vitest", "run", ...reporters, ...args], after: [], limitMs: TESTS_LIMIT_MS, report };
}

function tests(reports: string, tier: Tier, project: Project): Step {
  // These two outlast the other lane, and vitest would leave one of two cores idle.
  const workers = project === "unit" || project === "sim" ? [`--maxWorkers=${availableParallelism()}`] : [];
  return {
    ...vitest(reports, project, ["--project", project, ...workers]),
    fileCount: testFiles(project, tier).length,
    env: { ALTHING_TIER: tier, ...(project === "e2e" && { ALTHING_TEST_BUNDLE: "1" }) },
    after: project === "e2e" || project === "repository" ? ["build"] : [],
    // A real node treats a CPU-starved peer as failed, and reports that to its clients.
    isAlone: project === "e2e",
    isBackground: project === "sim" || project === "scenario",
  };
}

/** A worker retains the fixtures of all files that it has run, and after a hundred it mostly collects garbage. */
function unitShards(reports: string): readonly Step[] {
  const whole = tests(reports, "full", "unit");
  return Array.from({ length: UNIT_SHARDS }, (_, i) => ({
    ...whole,
    ...vitest(reports, `unit-${i + 1}`, [
      "--project",
      "unit",
      `--maxWorkers=${availableParallelism()}`,
      `--shard=${i + 1}/${UNIT_SHARDS}`,
    ]),
    fileCount: Math.floor(((whole.fileCount ?? 0) + UNIT_SHARDS - 1 - i) / UNIT_SHARDS),
  }));
}

function changedSteps(reports: string): readonly Step[] {
  const changed = changedFiles();
  const modules = changed.filter((path) => /\.tsx?$/.test(path));
  const files = [...new Set([...changed.flatMap(testSelector(repositoryTree())), "test/repository/tidy.test.ts"])];
  return [
    tool("types", ["npm", "run", "--silent", "types"]),
    { ...vitest(reports, "tests", files), fileCount: files.length },
    tool("format", ["biome", "format", "."]),
    ...(modules.length === 0 ? [] : [tool("lint", ["oxlint", ...modules], ["types"])]),
  ];
}

/** `npm run build` without the type check, which takes most of its time, and with the console that `npm ci` has built. */
const quickBuild =
  "tsc -b tsconfig.entries.json --noCheck && node scripts/bundle.ts && { test -d dist/console || node scripts/console.ts; }";

/** The steps of each command, in start order. Long steps come early, so that both lanes finish together. */
const plans: Readonly<Record<string, (reports: string) => readonly Step[]>> = {
  changed: changedSteps,
  quick: (reports) => [
    tool("build", ["sh", "-c", quickBuild]),
    tests(reports, "quick", "unit"),
    tests(reports, "quick", "e2e"),
    { ...tests(reports, "quick", "repository"), isBackground: true },
    tests(reports, "quick", "sim"),
    tests(reports, "quick", "scenario"),
  ],
  full: (reports) => [
    tool("build", ["npm", "run", "--silent", "build"]),
    ...unitShards(reports),
    tool("lint", ["oxlint"], ["build"]),
    tests(reports, "full", "repository"),
    tool("mutants", ["node", "scripts/mutants.ts", "--sample", "3"]),
    tool("format", ["biome", "format", "."]),
    tests(reports, "full", "e2e"),
    tests(reports, "full", "sim"),
    tests(reports, "full", "scenario"),
  ],
};

export interface Tally {
  passed: number;
  failed: number;
  /** One line for each failed file, and for each step that failed in another way. */
  readonly failures: string[];
}

interface CheckOptions {
  /** The interval of the progress line. */
  readonly progressMs?: number;
  /** Receives the durations of each step. */
  readonly log?: (text: string) => void;
}

export async function check(chosen: readonly Step[], options: CheckOptions = {}): Promise<Tally> {
  const { progressMs = PROGRESS_MS, log } = options;
  const tally: Tally = { passed: 0, failed: 0, failures: [] };
  const waiting = [...chosen];
  const done = new Map<string, boolean>();
  const underWay = new Map<Step, Promise<void>>();
  const isReady = (step: Step): boolean => {
    if (step.after.some((name) => !done.has(name) && chosen.some((other) => other.name === name))) return false;
    const running = [...underWay.keys()];
    const foreground = running.filter(({ isBackground }) => isBackground !== true);
    if (step.isBackground === true)
      return running.length - foreground.length < PARALLEL_MAX && !waiting.some(({ isAlone }) => isAlone === true);
    const hasAlone = [step, ...foreground].some(({ isAlone }) => isAlone === true);
    return foreground.length < (hasAlone ? 1 : PARALLEL_MAX);
  };

  const progress = new Map<string, () => string>();
  using _reporting = setInterval(() => say(`  ${[...progress.values()].map((text) => text()).join("; ")}`), progressMs);

  while (waiting.length > 0 || underWay.size > 0) {
    const next = waiting.findIndex(isReady);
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
      tally.failures.push(`${step.name}: not run`);
      done.set(step.name, false);
      continue;
    }
    say(`… ${step.name}`);
    const started = performance.now();
    let filesDone = 0;
    progress.set(step.name, () => {
      const files = step.fileCount === undefined ? "" : `, ${filesDone} of ${step.fileCount} files`;
      return `${step.name} ${Math.round((performance.now() - started) / 1000)} s${files}`;
    });
    const countFile = (line: string): void => {
      if (/^ [✓❯] .*\.test\.ts \(/.test(line)) filesDone++;
      if (/^ ❯ .*\.test\.ts \(|^ +× /.test(line)) say(line); // the details follow when the step ends
    };
    const yieldsUntil = [...underWay].find(([{ isAlone }]) => isAlone === true)?.[1];
    const run = runStep(step, { onLine: countFile, yieldsUntil }).then((result) => {
      progress.delete(step.name);
      done.set(step.name, settle(step, result, tally, log));
      underWay.delete(step);
    });
    underWay.set(step, run);
  }
  return tally;
}

/** Counts and prints a finished step. Returns true if it passed. */
export function settle(step: Step, result: StepResult, tally: Tally, log?: CheckOptions["log"]): boolean {
  const counts = step.report === undefined ? undefined : readTestReport(step.report);
  const testsFailed = (counts?.failed ?? 0) + (counts?.skipped ?? 0);
  const isOver = result.ending === "passed" || result.ending === "failed"; // a killed step has written no report
  const hollow = step.report !== undefined && isOver && (counts === undefined || counts.passed + counts.failed === 0);
  const passed = result.ending === "passed" && testsFailed === 0 && !hollow;
  tally.passed += counts?.passed ?? 0;
  tally.failed += passed ? 0 : Math.max(testsFailed, 1);
  const summary = counts === undefined ? "" : `, ${counts.passed} passed`;
  const skipped = counts === undefined || counts.skipped === 0 ? "" : `, ${counts.skipped} switched off (a failure)`;
  const headline = `${passed ? "✓" : "✗"} ${step.name} ${seconds(result.elapsedMs)}${summary}${skipped}`;
  say(headline);
  const files = counts?.files ?? [];
  const slowest = files.slice(0, SLOWEST_FILES).map(({ path, elapsedMs }) => `  ${seconds(elapsedMs)} ${path}\n`);
  log?.(`${headline}\n${slowest.join("")}`);
  const failedFiles = files.filter(({ failures }) => failures.length > 0).map(failureLine);
  if (!passed) tally.failures.push(...(failedFiles.length > 0 ? failedFiles : [`${step.name}: see its output above`]));
  if (!passed) say(`${result.output.trimEnd()}${hollow ? "\nNo test was run" : ""}\n`);
  // Tests that need root or a device print a notice if they cannot run.
  else for (const [line] of result.output.matchAll(/^NOT RUN: .*/gm)) say(`  ${line}`);
  return passed;
}

function failureLine({ path, failures: [first = "", ...others] }: TestFile): string {
  return `${path}: ${first.split("\n")[0]?.slice(0, 120)}${others.length === 0 ? "" : ` (and ${others.length} more)`}`;
}

const seconds = (ms: number): string => `${(ms / 1000).toFixed(1)} s`;

function say(line: string): void {
  process.stdout.write(`${line}\n`);
}

function fail(line: string): never {
  process.stderr.write(`${line}\n`);
  process.exit(2);
}

if (import.meta.main) {
  const major = Number(process.versions.node.split(".")[0]);
  if (major < lowestNode()) {
    fail(
      `Cannot check under Node.js ${process.versions.node}: the tests need ${lowestNode()}. ` +
        "Install it from https://nodejs.org",
    );
  }
  const reports = mkdtempSync(join(tmpdir(), "althing-check-"));
  process.on("exit", () => rmSync(reports, { recursive: true, force: true }));
  const [command = "", ...names] = process.argv.slice(2);
  const plan = Object.hasOwn(plans, command) ? plans[command] : undefined;
  if (plan === undefined) fail(`Cannot run the checks "${command}": write one of ${Object.keys(plans).join(", ")}`);
  const missing = command === "full" ? missingPackages(neededPackages()) : [];
  if (missing.length > 0) fail(missingPackagesText(missing));
  if (command === "full" && postgresBinDirectory === undefined)
    fail(`Cannot run the full tests: PostgreSQL 17 is missing. No test was run.\nTo get it, ${POSTGRES_ADVICE}.`);
  const steps = plan(reports);
  const isNamed = (step: Step, name: string): boolean => step.name === name || step.name.startsWith(`${name}-`);
  const unknown = names.find((name) => !steps.some((step) => isNamed(step, name)));
  if (unknown !== undefined) {
    fail(`Cannot run step ${unknown}: the steps are ${steps.map((step) => step.name).join(", ")}`);
  }
  for (const signal of ["SIGINT", "SIGTERM"] as const) {
    process.on(signal, () => {
      killRunningSteps();
      process.exit(130);
    });
  }
  const durations = join(root, `tmp/durations-${command}.log`);
  mkdirSync(dirname(durations), { recursive: true });
  writeFileSync(durations, "");
  const chosen = steps.filter((step) => names.length === 0 || names.some((name) => isNamed(step, name)));
  const tally = await check(chosen, { log: (text) => appendFileSync(durations, text) });
  for (const line of tally.failures) say(`FAILED ${line}`);
  say(`${tally.passed} passed, ${tally.failed} failed`);
  process.exitCode = tally.failed === 0 ? 0 : 1;
}
