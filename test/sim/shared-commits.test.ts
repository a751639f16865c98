/** Concurrent transactions that share a commit (`txn/local/shared-commits.ts`), on whole nodes under faults. */
import { afterEach, expect, vi } from "vitest";
import { assert } from "../../src/base/assert.ts";
import { hasCode } from "../../src/base/errors.ts";
import type { Database } from "../../src/database/database.ts";
import { encodeKey } from "../../src/database/database-key.ts";
import { checkRwRegister } from "../../src/sim/checkers/rw-register.ts";
import { type RegisterOp, TransactionHistory } from "../../src/sim/checkers/transaction.ts";
import { verdictText } from "../../src/sim/checkers/txn-verdict.ts";
import type { SimClient } from "../../src/sim/sim-client.ts";
import { runSimulation } from "../../src/sim/simulate.ts";
import { GatewayTransaction } from "../../src/txn/gateway/gateway-transaction.ts";
import { SharedPart } from "../../src/txn/local/local-participant.ts";
import type { Client, End, Load } from "./lib/keyspace-loads.ts";
import { type KeyspaceNode, type KeyspaceRunOptions, keyspaceScenario, shapeOf } from "./lib/keyspace-scenario.ts";
import { sumOf, testSeeds } from "./lib/seeds.ts";
import { checkCaught, runSeeded } from "./lib/stalls.ts";

afterEach(() => void vi.restoreAllMocks());

/** Each begins a tablet. */
const PREFIXES = ["a", "m", "t"] as const;
const KEYS = 24;
const BURST = 6;
const CALL_MS = 45_000;

/** The scenario of this load has whole nodes. */
const wholeNodes = (client: Client): SimClient<KeyspaceNode> => client as SimClient<KeyspaceNode>;

interface Plan {
  readonly reads: readonly string[];
  readonly writes: readonly Extract<RegisterOp, { readonly type: "write" }>[];
}

interface Result {
  readonly end: End;
  readonly ops: readonly RegisterOp[];
}

async function execute(client: Client, database: Database, { reads, writes }: Plan): Promise<Result> {
  try {
    const ops = await database.transaction(
      async (tx) => {
        const values = reads.length === 0 ? [] : await tx.getMany<number>(reads);
        for (const { key, value } of writes) tx.put(key, value);
        return [...reads.map((key, i): RegisterOp => ({ type: "read", key, value: values[i] })), ...writes];
      },
      { maxAttempts: 2, timeoutMs: 10_000 },
    );
    return { end: "committed", ops };
  } catch (error) {
    checkCaught(client, error);
    return { end: hasCode(error, "OUTCOME_UNKNOWN") ? "unknown" : "aborted", ops: writes };
  }
}

/** Bursts of transactions at the oracle's node. */
function burstLoad(): Load {
  const history = new TransactionHistory<RegisterOp>();
  let last = 0;
  let isSplit = false;

  const split = async (client: Client): Promise<boolean> => {
    const call = await wholeNodes(client).call(client.anyNode(), async ({ keyspace: { admin } }) => {
      for (const prefix of PREFIXES.slice((await admin.tablets()).length))
        for (const { tablet } of (await admin.tablets()).slice(-1))
          await admin.split(tablet, encodeKey("split", prefix, 64));
    });
    return call.type === "response";
  };

  const planOf = ({ random }: Client): Plan => {
    const prefixes = PREFIXES.slice(0, random.chance(0.8) ? 2 : 3);
    const keyIn = (prefix: string): string => `${prefix}/${random.between(1, KEYS)}`;
    const reads = Array.from({ length: random.between(0, 2) }, () => keyIn(random.pick(prefixes)));
    return { reads, writes: prefixes.map((prefix) => ({ type: "write", key: keyIn(prefix), value: ++last })) };
  };

  const run = async (client: Client, plans: readonly Plan[]): Promise<End> => {
    const oracle = await wholeNodes(client).call(client.anyNode(), async ({ node }) => node.group.leader);
    const node = (oracle.type === "response" ? oracle.value : undefined) ?? client.anyNode();
    const ids = plans.map(() => history.begin(++last));
    const burst = ({ database }: { readonly database: Database }): Promise<Result[]> =>
      Promise.all(plans.map((plan) => execute(client, database, plan)));
    const call = await client.call(node, burst, { timeoutMs: CALL_MS });
    assert(call.type !== "unknown" || call.why === "died", "a transaction ends in time on a living node");
    const results = call.type === "response" ? call.value : [];
    for (const [i, id] of ids.entries())
      history.end(id, results[i]?.end ?? "unknown", results[i]?.ops ?? plans[i]?.writes ?? []);
    if (!results.some(({ end }) => end === "committed")) return "aborted";
    client.progress();
    return "committed";
  };

  return {
    step: async (client) => {
      if (client.number === 1 && !isSplit) isSplit = await split(client);
      const plans = Array.from({ length: BURST }, () => planOf(client));
      return await run(client, plans);
    },
    last: async (client) => {
      const reads = PREFIXES.flatMap((prefix) => Array.from({ length: KEYS }, (_, i) => `${prefix}/${i + 1}`));
      return (await run(client, [{ reads, writes: [] }])) === "committed";
    },
    check: () => {
      const options = { level: "strict-serializable", sources: { linearizableKeys: true } } as const;
      const verdict = checkRwRegister(history.transactions(), options);
      assert(verdict.type === "ok", `shared-commit/independent: ${verdictText(verdict)}`);
    },
  };
}

async function run(
  seed: number,
  options: Partial<KeyspaceRunOptions>,
  simulate = runSeeded,
): Promise<Record<"carriers" | "parts", number>> {
  const [carriers, parts] = [vi.spyOn(GatewayTransaction.prototype, "carry"), vi.spyOn(SharedPart.prototype, "add")];
  const { tuning, ...shape } = shapeOf(seed);
  const nodes = seed % 3 === 0 ? 1 : 3;
  const all = { ...shape, consensus: "raft", nodes, tuning: { ...tuning, commitForm: "staged" }, ...options } as const;
  await simulate(keyspaceScenario(seed, { loads: [burstLoad()], clients: 2, commitsMin: 30, ...all }));
  const counts = { carriers: carriers.mock.calls.length, parts: parts.mock.calls.length };
  vi.restoreAllMocks();
  return counts;
}

testSeeds(
  "their history is strictly serializable, under faults, splits and merges",
  { usual: [1], long: 200, further: 8 },
  (seed) => run(seed, { durationMs: 4_000, operations: ["gather", "gather", "split", "gather", "merge"] }),
  // A member has at most three parts.
  (runs) => expect(sumOf(runs, ({ carriers, parts }) => parts - 3 * carriers)).toBeGreaterThan(10),
);

testSeeds(
  "the same when all nodes lose power, at the write that the seed counts",
  { usual: [], long: 120 },
  (seed) => {
    const nodes = seed % 3 === 0 ? 1 : 3;
    const when = seed % 2 === 0 ? "after" : "before";
    const kill = {
      type: "kill-at-write",
      atMs: 2_000,
      write: 1 + (((seed - 1) >> 1) % 60),
      mode: "power",
      when,
    } as const;
    const faults = Array.from({ length: nodes }, (_, i) => ({ ...kill, node: i + 1, downMs: 200 }));
    return run(seed, { nodes, faults, operations: ["gather"], durationMs: 2_500 }, runSimulation);
  },
  (runs) => expect(sumOf(runs, ({ carriers }) => carriers)).toBeGreaterThan(0),
);
