/**
 * The timestamp oracle on each consensus engine under faults; `lib/timestamp-oracle-scenario.ts` says what must hold.
 */
import { describe, expect } from "vitest";
import { sumOf, testSeeds } from "./lib/seeds.ts";
import { type OracleKind, oracleKinds, runOracle } from "./lib/timestamp-oracle-scenario.ts";

/** Events that must have happened in the runs of a kind. */
const usual = ["fault-crash", "fault-pause", "fault-partition", "fault-clock-jump", "snapshot-installed"];
const reached: Readonly<Record<OracleKind, readonly string[]>> = {
  raft: usual,
  paxos: usual,
  lease: usual,
  severed: ["fault-partition", "fault-reset"],
  pairs: ["fault-partition", "fault-reset"],
  lulls: ["fault-crash", "fault-clock-jump"],
};

describe.each(oracleKinds)("timestamps, %s", (kind) => {
  testSeeds(
    "are unique and rise over all nodes",
    { usual: 8 },
    (seed) => runOracle(kind, { nodes: seed % 4 === 0 ? 5 : 3, seed, durationMs: 8_000 }),
    (runs) => {
      const total = (type: string): number => sumOf(runs, ({ counts }) => counts.get(type) ?? 0);
      expect(sumOf(runs, ({ takings }) => takings)).toBeGreaterThan(1_000);
      expect(total("role")).toBeGreaterThan(30);
      for (const type of reached[kind]) expect(total(type), type).toBeGreaterThan(0);
    },
  );
});
