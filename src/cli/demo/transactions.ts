/** The scenarios on the transactional keyspace: two-phase commit across tablets, and sagas with compensation. */
import { tabletRoutes } from "../../api/tablets.ts";
import { hasCode } from "../../base/errors.ts";
import { Prng } from "../../base/prng.ts";
import { clock } from "../../client/clock.ts";
import { openRemoteTransactions } from "../../client/remote-database.ts";
import { type Database, openDatabase } from "../../database/database.ts";
import { NodeRandom } from "../../host/node-random.ts";
import { SagaAbort } from "../../saga/failure.ts";
import { saga } from "../../saga/saga.ts";
import { withSagas } from "../sagas/connection.ts";
import { countWords } from "./input.ts";
import {
  adminClient,
  differences,
  runWorkload,
  type ScenarioOutcome,
  type Stage,
  until,
  withRetry,
} from "./scenario.ts";

const ACCOUNTS = 40;
const TRANSFERS = 120;
const SAGAS = 60;

/**
 * The most frequent words are accounts, and their counts are the balances. Each transfer moves an amount between two
 * tablets. The killed node is the client's gateway, which coordinates the transactions that are in flight.
 */
export async function twoPhaseCommit(stage: Stage): Promise<ScenarioOutcome> {
  const balances = new Map([...countWords(stage.input.files)].sort((a, b) => b[1] - a[1]).slice(0, ACCOUNTS));
  const accounts = [...balances.keys()].map((word, index) => ({ word, key: ["account", index % 2, word] as const }));
  const sides = [0, 1].map((side) => accounts.filter(({ key }) => key[1] === side));
  const prng = new Prng(1);
  const transfers = Array.from({ length: TRANSFERS }, (_, id) => ({
    id,
    from: prng.pick(sides[id % 2] ?? []),
    to: prng.pick(sides[1 - (id % 2)] ?? []),
    amount: 1 + (id % 10),
  }));
  const expected = new Map(balances);
  for (const { from, to, amount } of transfers) {
    expected.set(from.word, (expected.get(from.word) ?? 0) - amount);
    expected.set(to.word, (expected.get(to.word) ?? 0) + amount);
  }
  return await withDatabase(stage, async (db) => {
    await withRetry(stage, () =>
      db.transaction((tx) => {
        for (const { word, key } of accounts) tx.put(key, balances.get(word) ?? 0);
      }),
    );
    await splitAt(stage, ["account", 1]);
    await runWorkload(stage, {
      items: transfers,
      unit: "transfers",
      concurrency: 4,
      run: ({ id, from, to, amount }) =>
        db.transaction(async (tx) => {
          const [done, source, target] = await tx.getMany<number>([["transfer", id], from.key, to.key]);
          if (done !== undefined) return; // an earlier attempt committed, but its response was lost
          tx.put(from.key, (source ?? 0) - amount);
          tx.put(to.key, (target ?? 0) + amount);
          tx.put(["transfer", id], amount);
        }),
      midway: () => stage.kill(1, "the coordinator"),
    });
    if (stage.corrupt) await withRetry(stage, () => db.put(prng.pick(accounts).key, 0.5));
    const stored = await withRetry(stage, () => db.getMany<number>(accounts.map(({ key }) => key)));
    return {
      verified: `${TRANSFERS} transfers between two tablets; all ${accounts.length} balances match the ledger`,
      problems: differences(expected, new Map(accounts.map(({ word }, index) => [word, stored[index]]))),
    };
  });
}

/** Splits the tablet that contains the key. A split of any other tablet is rejected, so each one is tried. */
async function splitAt(stage: Stage, tuple: readonly (string | number)[]): Promise<void> {
  const api = adminClient(stage);
  await until(stage, "the accounts are not split into two tablets", async () => {
    const { tablets } = await api.call(tabletRoutes.list);
    if (tablets.some(({ from }) => JSON.stringify(from) === JSON.stringify({ tuple }))) return true;
    await Promise.any(tablets.map(({ tablet }) => api.call(tabletRoutes.split, { tablet, at: { tuple } })));
    return false;
  });
}

/**
 * Publishes each file in three steps: charge for its size, list it, review it. The review rejects files above the
 * median size, and the first two steps are then compensated. A step that ran twice would show in the charge.
 */
export async function sagas(stage: Stage): Promise<ScenarioOutcome> {
  const files = stage.input.files.slice(0, SAGAS).map(({ name, text }, id) => ({ id, name, size: text.length }));
  const sizeMax = files.map(({ size }) => size).sort((a, b) => a - b)[Math.floor((files.length - 1) / 2)] ?? 0;
  const publish = saga("publish", async (ctx, { id, size }: (typeof files)[number]) => {
    const key = ["charge", id];
    await ctx.tx("charge", async (tx) => tx.put(key, ((await tx.get<number>(key)) ?? 0) + size), {
      compensate: async ({ tx }) => tx.put(key, ((await tx.get<number>(key)) ?? 0) - size),
    });
    await ctx.tx("list", (tx) => tx.put(["listed", id], 1), { compensate: ({ tx }) => tx.delete(["listed", id]) });
    await ctx.step("review", () =>
      size > sizeMax ? Promise.reject(new SagaAbort("the file is too large")) : "accepted",
    );
  });
  await withSagas(
    stage.context,
    { endpoints: stage.endpoints.join() },
    async (engine) => {
      await runWorkload(stage, {
        items: files,
        unit: "sagas",
        concurrency: 12,
        run: async (file) => {
          const run = await engine.start(publish, file, { id: `publish-${file.id}` });
          await run.result().catch((error: unknown) => {
            if (!hasCode(error, "SAGA_ABORTED")) throw error;
          });
        },
        midway: () => stage.kill(1, "the saga engine's gateway"),
      });
    },
    { sagas: [publish], allowPrivate: false },
  );
  return await withDatabase(stage, async (db) => {
    if (stage.corrupt) await withRetry(stage, () => db.put(["charge", 0], -1));
    const [charges, listed] = await withRetry(stage, () =>
      Promise.all(["charge", "listed"].map((table) => db.getMany<number>(files.map(({ id }) => [table, id])))),
    );
    const state = (charge: number | undefined, isListed: boolean): string => `charge ${charge}, listed ${isListed}`;
    const expected = files.map(({ name, size }) => [name, state(size > sizeMax ? 0 : size, size <= sizeMax)] as const);
    const actual = files.map(({ name, id }) => [name, state(charges?.[id], listed?.[id] !== undefined)] as const);
    const rejected = files.filter(({ size }) => size > sizeMax).length;
    return {
      verified: `${files.length - rejected} completed, ${rejected} compensated; each step took effect exactly once`,
      problems: differences(new Map(expected), new Map(actual)),
    };
  });
}

/** The client connects to node 1 while that node is up. */
async function withDatabase(stage: Stage, work: (db: Database) => Promise<ScenarioOutcome>): Promise<ScenarioOutcome> {
  const transactions = await openRemoteTransactions(stage.endpoints);
  try {
    return await work(openDatabase(transactions, { clock, random: new NodeRandom() }));
  } finally {
    transactions.close();
  }
}
