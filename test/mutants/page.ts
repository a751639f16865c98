/** The results of the gate as a Markdown page. */
import { type GateResult, isKilled, type MutantResult } from "./gate.ts";
import { type Engine, engines } from "./mutant.ts";

/** Bugs that are not mutants, and why no run can detect them. */
const excluded = [
  "group-session/at-most-once: a gap in a session's sequence numbers is not reported. The handle resends automatically if there is no progress.",
  "peers/one-directory-per-id: the vote of another data directory counts, and nothing else is broken. Such a node does not vote (`wiped-disk-votes` breaks both).",
  "wal/new-sector: batches share a sector. The simulated disk damages only bytes that are being written.",
  "wal/durable-note: a flush that finds nothing new does not wait for the batch in progress. The writers in the simulated runs always have new records.",
] as const;

const titles = {
  raft: "Raft",
  paxos: "Paxos",
  host: "Consensus groups",
  wal: "The write-ahead log",
  oracle: "The timestamp oracle",
  txn: "Transactions over tablets",
  node: "Tablets on complete nodes",
  saga: "Sagas",
  unit: "Detected by a named test",
} as const satisfies Record<Engine, string>;

export function mutantsPage({ results, baseline }: GateResult, budgetSeconds: number): string {
  const lines = [
    "# Mutants",
    "",
    "Each mutant is the product with one deliberate bug. The tables name the simulated run or the test that detects it.",
    "`npm run mutants -- --only NAME` applies the bug and searches for that run again. Seconds are the CPU time of the",
    `search; a mutant that survives for ${budgetSeconds} s fails the gate. A run that detects a mutant must pass without it.`,
    "",
  ];
  for (const engine of engines) lines.push(...section(engine, { results, baseline }));
  lines.push("## Excluded", "", ...excluded.map((line) => `- ${line}`), "");
  return `${lines.join("\n").trimEnd()}\n`;
}

function section(engine: Engine, { results, baseline }: GateResult): readonly string[] {
  const of = results.filter(({ mutant }) => mutant.engine === engine);
  if (of.length === 0) return [];
  const clean = baseline.find((b) => b.engine === engine)?.verdict;
  return [
    `## ${titles[engine]}`,
    "",
    ...(clean?.type === "survived" ? [`Without a mutant, ${clean.attempts} runs passed.`] : []),
    `${summary(of)}.`,
    "",
    "| Mutant | Breaks | Consequence | Detected by | Runs | Seconds | Failure |",
    "|---|---|---|---|---|---|---|",
    ...of.map(row),
    "",
  ];
}

/** How many were killed, with the median and the maximum cost. */
export function summary(results: readonly MutantResult[]): string {
  const kills = results.filter(isKilled).flatMap(({ verdict }) => (verdict.type === "killed" ? [verdict] : []));
  const spread = (values: readonly number[], digits: number): string => {
    const ordered = [...values].sort((a, b) => a - b);
    return `${(ordered[ordered.length >> 1] ?? 0).toFixed(digits)} (max ${(ordered.at(-1) ?? 0).toFixed(digits)})`;
  };
  const runs = spread(
    kills.map(({ attempts }) => attempts),
    0,
  );
  const seconds = spread(
    kills.map(({ cpuSeconds }) => cpuSeconds),
    1,
  );
  return `${kills.length} of ${results.length} mutants killed; median ${runs} runs, ${seconds} s`;
}

function row({ mutant, verdict }: MutantResult): string {
  const { name, invariant, why } = mutant;
  if (verdict.type !== "killed") return `| \`${name}\` | ${invariant} | ${why} | nothing | – | – | – |`;
  const { attempt, attempts, cpuSeconds, caught } = verdict;
  const cost = `${attempts} | ${cpuSeconds.toFixed(1)}`;
  return `| \`${name}\` | ${invariant} | ${why} | \`${attempt}\` | ${cost} | ${withoutValues(caught)} |`;
}

/** A failure without the values that belong to its run. */
function withoutValues(caught: string): string {
  const text = caught
    .replace(/^seed \d+ failed[^:]*: /, "")
    .replace(/\s*[[{].*$/, "")
    .replaceAll("|", "\\|");
  return text.length > 90 ? `${text.slice(0, 90)}…` : text;
}
