/**
 * `npm run torture -- --minutes 30`: the long run of faults on real processes. The tests run a short one. It prints one
 * line per round on stderr, and on stdout which faults happened and what was measured. The exit code is 1 if an
 * acknowledged write was lost or a history was not linearizable.
 *
 *   --rounds N    end after N rounds; default 100, or no limit with --minutes
 *   --minutes N   end after this time; the current round is finished
 *   --seed N      default: random, and printed. It determines the faults and the clients' choices, not the timing
 *   --faults LIST names separated by commas; default: all that are possible on this machine
 *   --system NAME althing (default) or etcd, to check the test itself with another system
 *   --jobs        instead of clients, MapReduce jobs run meanwhile: those of `examples/`, whose output must be that of a sequential run
 *   --soak        clients of all systems run over TLS for --minutes. From 60 minutes on, memory and disk must be flat
 *
 * On Paxos: `ALTHING_CONSENSUS=paxos npm run torture`. The nodes read this variable.
 */
import { parseArgs } from "node:util";
import { tortureSpec } from "./lib/althing-spec.ts";
import { etcdSpec } from "./lib/etcd-spec.ts";
import { type JobFault, jobFaults, possibleJobFaults } from "./lib/job-faults.ts";
import { tortureJobs } from "./lib/job-torture.ts";
import { soak } from "./lib/soak.ts";
import { allFaults, type Fault, missingFor, ownFaults } from "./lib/torture-faults.ts";
import { roundLine, summary } from "./lib/torture-report.ts";
import { torture } from "./lib/torture-run.ts";

const { values } = parseArgs({
  options: {
    rounds: { type: "string" },
    minutes: { type: "string" },
    seed: { type: "string" },
    faults: { type: "string" },
    jobs: { type: "boolean", default: false },
    soak: { type: "boolean", default: false },
    system: { type: "string", default: "althing" },
  },
});

if (import.meta.main) {
  try {
    await main();
  } catch (error) {
    process.stderr.write(`${error instanceof Error ? error.message : String(error)}\n`);
    process.exitCode = 1;
  }
}

async function main(): Promise<void> {
  const seed = values.seed === undefined ? Math.floor(Math.random() * 2 ** 32) : whole("seed", values.seed);
  const { rounds, endMs } = bounds();
  const say = (line: string): void => void process.stderr.write(`${line}\n`);
  if (values.soak) {
    const others = [values.rounds, values.jobs || undefined, values.system !== "althing" || undefined];
    if (values.minutes === undefined || others.some((value) => value !== undefined))
      throw new Error("Cannot run --soak: it needs --minutes, and takes no other options than --seed and --faults");
    const faults = values.faults === undefined ? possible(false) : named(values.faults);
    say(`seed ${seed}, ${faults.join(", ")}`);
    process.stdout.write(await soak({ seed, durationMs: Number(values.minutes) * 60_000, faults, say }));
    return;
  }
  if (values.jobs) {
    const faults = values.faults === undefined ? possibleJobFaults() : values.faults.split(",").map(jobFaultOf);
    say(`seed ${seed}, ${faults.join(", ")}`);
    const done = await tortureJobs({ seed, rounds, endMs, faults, say });
    process.stdout.write(`${done} jobs, and each output was that of a sequential run\n`);
    return;
  }
  const isEtcd = values.system === "etcd";
  if (!isEtcd && values.system !== "althing") throw new Error(`Cannot run ${values.system}: there are althing, etcd`);
  const faults = values.faults === undefined ? possible(isEtcd) : named(values.faults);
  process.stderr.write(`seed ${seed}, ${faults.join(", ")}\n`);
  const report = await torture({
    spec: isEtcd ? etcdSpec : tortureSpec(),
    seed,
    rounds,
    endMs,
    faults,
    onRound: (round) => process.stderr.write(`${roundLine(round)}\n`),
  });
  process.stdout.write(summary(report));
}

function bounds(): { readonly rounds: number; readonly endMs: number } {
  const { rounds, minutes } = values;
  if (minutes === undefined) {
    return { rounds: whole("rounds", rounds ?? "100"), endMs: Number.POSITIVE_INFINITY };
  }
  const length = Number(minutes);
  if (!(length > 0)) throw new Error(`Cannot use --minutes ${minutes}: it takes a number above 0`);
  return {
    rounds: rounds === undefined ? Number.POSITIVE_INFINITY : whole("rounds", rounds),
    endMs: performance.now() + length * 60_000,
  };
}

/** Leaves out the kinds that are not possible here, and reports them. */
function possible(isEtcd: boolean): readonly Fault[] {
  return allFaults.filter((fault) => {
    if (isEtcd && ownFaults.includes(fault)) return false;
    const missing = missingFor(fault);
    if (missing.length > 0) process.stderr.write(`NOT RUN: ${fault} needs ${missing.join(" and ")}\n`);
    return missing.length === 0;
  });
}

function named(list: string): readonly Fault[] {
  return list.split(",").map((name) => {
    const fault = allFaults.find((known) => known === name);
    if (fault === undefined) throw new Error(`Cannot make the fault ${name}: there are ${allFaults.join(", ")}`);
    const missing = missingFor(fault);
    if (missing.length > 0) throw new Error(`Cannot make the fault ${name}: it needs ${missing.join(" and ")}`);
    return fault;
  });
}

function jobFaultOf(name: string): JobFault {
  const fault = jobFaults.find((known) => known === name);
  if (fault === undefined) throw new Error(`Cannot make the fault ${name}: there are ${jobFaults.join(", ")}`);
  return fault;
}

function whole(flag: string, text: string): number {
  const value = Number(text);
  if (!Number.isSafeInteger(value) || value < 0) {
    throw new Error(`Cannot use --${flag} ${text}: it takes an integer`);
  }
  return value;
}
