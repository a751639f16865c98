/**
 * `npm run mutants`: the mutation gate. It applies each deliberate bug in `test/mutants`, one at a time, and checks
 * that simulated runs detect it. Progress goes to stderr, a table to stdout. The exit code is 1 if a mutant survives,
 * and 2 for an invalid option.
 *
 *   --only NAME      mutants to run, comma-separated
 *   --sample N       a random sample of N mutants, selected by --seed S, by default from the commit
 *   --engine NAME    raft, paxos, host, wal, oracle, txn, node, saga or unit
 *   --list           prints the names and what each mutant breaks
 *   --workers N      concurrent processes, default 2
 *   --budget S       CPU seconds per mutant, default 120
 *   --json           prints JSON lines instead of the table
 *   --write FILE     writes the results as a Markdown page
 *   --ledger FILE    records each result, and reuses results for the same code, so that a run can be resumed.
 *                    Results for other code determine which run to try first
 */
import { execFileSync } from "node:child_process";
import { writeFileSync } from "node:fs";
import { parseArgs } from "node:util";
import { Prng } from "../src/base/prng.ts";
import { mutants } from "../test/mutants/catalogue.ts";
import { Gate, type GateResult, hasPassed } from "../test/mutants/gate.ts";
import type { Mutant } from "../test/mutants/mutant.ts";
import { mutantsPage, summary } from "../test/mutants/page.ts";
import { root } from "./lib/repository.ts";

const BUDGET_SECONDS = 120;
const WORKERS = 2;

class UsageError extends Error {}

function parse(): ReturnType<typeof options>["values"] {
  try {
    return options().values;
  } catch (error) {
    throw new UsageError(error instanceof Error ? error.message : String(error));
  }
}

const options = () =>
  parseArgs({
    options: {
      only: { type: "string" },
      engine: { type: "string" },
      sample: { type: "string" },
      seed: { type: "string" },
      budget: { type: "string" },
      workers: { type: "string" },
      json: { type: "boolean" },
      list: { type: "boolean" },
      write: { type: "string" },
      ledger: { type: "string" },
    },
  });

function positive(text: string | undefined, otherwise: number, name: string): number {
  const value = text === undefined ? otherwise : Number(text);
  if (!Number.isSafeInteger(value) || value < 1) throw new UsageError(`--${name} must be a number of at least 1`);
  return value;
}

/** Each commit tests another sample, and the same one each time. */
const commitSeed = (): number =>
  1 + Number.parseInt(execFileSync("git", ["rev-parse", "HEAD"], { cwd: root, encoding: "utf8" }).slice(0, 7), 16);

function choose(values: ReturnType<typeof parse>): readonly Mutant[] {
  let chosen: readonly Mutant[] = mutants;
  const { only, engine, sample, seed } = values;
  if (engine !== undefined) {
    chosen = chosen.filter((mutant) => mutant.engine === engine);
    if (chosen.length === 0) throw new UsageError(`there is no mutant for the engine ${engine}`);
  }
  if (only !== undefined) {
    const names = only.split(",");
    const unknown = names.find((name) => !chosen.some((mutant) => mutant.name === name));
    if (unknown !== undefined) throw new UsageError(`there is no mutant ${unknown}: --list shows them`);
    chosen = chosen.filter(({ name }) => names.includes(name));
  }
  if (sample !== undefined) {
    const shuffled = new Prng(positive(seed, commitSeed(), "seed")).shuffle([...chosen]);
    chosen = shuffled.slice(0, positive(sample, 1, "sample"));
  }
  return chosen;
}

async function main(): Promise<void> {
  const values = parse();
  const chosen = choose(values);
  if (values.list === true) {
    for (const { name, engine, invariant, why } of chosen) {
      say(`${name} (${engine}, ${invariant}): ${why}`);
    }
    return;
  }
  const isWhole = chosen.length === mutants.length;
  const budgetSeconds = positive(values.budget, BUDGET_SECONDS, "budget");
  let done = 0;
  const gate = new Gate({
    mutants: chosen,
    budgetSeconds,
    workers: positive(values.workers, WORKERS, "workers"),
    baseline: isWhole,
    ledger: values.ledger,
    report: (line) => {
      if (/^[✓✗]/.test(line)) done++;
      process.stderr.write(`${String(done).padStart(3)}/${chosen.length} ${line}\n`);
    },
  });
  for (const signal of ["SIGINT", "SIGTERM"] as const) {
    process.on(signal, () => {
      gate.close();
      process.exit(130);
    });
  }
  let result: GateResult;
  try {
    result = await gate.run();
  } finally {
    gate.close();
  }
  report(result, values.json === true);
  if (values.write !== undefined) writeFileSync(values.write, mutantsPage(result, budgetSeconds));
  if (!hasPassed(result)) process.exitCode = 1;
}

function report(result: GateResult, asJson: boolean): void {
  const { results, baseline } = result;
  for (const { mutant, verdict, unproven } of results) {
    const { name, engine, invariant } = mutant;
    if (asJson) {
      say(JSON.stringify({ name, engine, invariant, ...verdict, unproven }));
      continue;
    }
    const found = verdict.type === "killed" ? verdict.attempt : verdict.type;
    const seconds = verdict.type === "broken" ? "" : `${verdict.cpuSeconds.toFixed(1)} s`;
    say(`${name.padEnd(46)} ${invariant.padEnd(12)} ${found.padEnd(24)} ${seconds.padStart(7)}`);
  }
  const disturbed = baseline.filter(({ verdict }) => verdict.type !== "survived");
  for (const { engine, verdict } of disturbed) {
    process.stderr.write(
      `✗ Cannot run the gate: a run of ${engine} fails without a mutant: ${JSON.stringify(verdict)}\n`,
    );
  }
  const hunted = [...new Set(results.map(({ mutant }) => mutant.engine))];
  const parts = hunted.map((engine) => `${engine}: ${summary(results.filter((r) => r.mutant.engine === engine))}`);
  for (const line of hunted.length > 1 ? [...parts, summary(results)] : [summary(results)]) {
    if (asJson) process.stderr.write(`${line}\n`);
    else say(line);
  }
}

function say(line: string): void {
  process.stdout.write(`${line}\n`);
}

if (import.meta.main) {
  try {
    await main();
  } catch (error) {
    if (!(error instanceof UsageError)) throw error;
    process.stderr.write(`Cannot run the mutation gate: ${error.message}\n`);
    process.exitCode = 2;
  }
}
