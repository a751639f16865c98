/**
 * The timestamp oracle on each consensus engine under faults; `lib/timestamp-oracle-scenario.ts` says what must hold.
 * To repeat a run: `ORACLE_RUN=lease:3:7:12000 npx vitest run test/sim/timestamp-oracle.test.ts` (kind, nodes, seed,
 * milliseconds).
 */
import { describe, expect, test } from "vitest";
import { type OracleKind, type OracleRun, oracleKinds, runOracle } from "./lib/timestamp-oracle-scenario.ts";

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

interface Run {
  readonly kind: OracleKind;
  readonly nodes: number;
  readonly seed: number;
  readonly durationMs: number;
}

async function run({ kind, nodes, seed, durationMs }: Run): Promise<OracleRun> {
  try {
    return await runOracle(kind, { nodes, seed, durationMs });
  } catch (cause) {
    const replay = `ORACLE_RUN=${kind}:${nodes}:${seed}:${durationMs} npx vitest run test/sim/timestamp-oracle.test.ts`;
    const what = cause instanceof Error ? cause.message : String(cause);
    // The simulator names the replay command of its own standard run, which does not fit here. As a `cause` it would be
    // printed too.
    throw new Error(`${what.replace(/Replay it with: .*/, "")}\nReplay it with: ${replay}`);
  }
}

function parse(text: string): Run {
  const [name, ...rest] = text.split(":");
  const kind = oracleKinds.find((one) => one === name);
  const [nodes = 0, seed = Number.NaN, durationMs = 0] = rest.map(Number);
  if (kind === undefined || !(nodes > 0) || !Number.isSafeInteger(seed) || !(durationMs > 0)) {
    throw new Error(`ORACLE_RUN must be kind:nodes:seed:milliseconds with one of ${oracleKinds.join(", ")}`);
  }
  return { kind, nodes, seed, durationMs };
}

const asked = process.env["ORACLE_RUN"];
if (asked === undefined) {
  describe.each(oracleKinds)("timestamps, %s", (kind) => {
    const totals = new Map<string, number>();
    let takings = 0;

    test.each([1, 2, 3, 4, 5, 6, 7, 8])("are unique and rise over all nodes, seed %i", async (seed) => {
      const seen = await run({ kind, nodes: seed % 4 === 0 ? 5 : 3, seed, durationMs: 8_000 });
      takings += seen.takings;
      for (const [type, count] of seen.counts) totals.set(type, (totals.get(type) ?? 0) + count);
    });

    test("the runs had many calls, changes of the leader, and the faults of their kind", () => {
      expect(takings).toBeGreaterThan(1_000);
      expect(totals.get("role") ?? 0).toBeGreaterThan(30);
      for (const type of reached[kind]) expect(totals.get(type) ?? 0, type).toBeGreaterThan(0);
    });
  });
} else {
  test(asked, async () => {
    await run(parse(asked));
  });
}
