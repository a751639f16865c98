/**
 * The failure matrix of two-phase commit on a real PostgreSQL and a real MariaDB. Each test deposits 1 in an account of
 * both, injects one fault at one point, and checks that both have the same outcome, and that no lock and no prepared
 * branch remains. The simulation of the manager uses the same row numbers. Most cases run only
 * with ALTHING_LONG=1.
 */
import { isDeepStrictEqual } from "node:util";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { start } from "../../../src/althing.ts";
import { connect } from "../../../src/client.ts";
import {
  openTransactionManager,
  type Resource,
  TransactionAborted,
  TransactionHeuristic,
  TransactionInDoubt,
} from "../../../src/two-phase-commit.ts";
import { althingSpec } from "../lib/althing-spec.ts";
import { Cluster } from "../lib/cluster.ts";
import { describeWithNeeds, isLong } from "../lib/faults/needs.ts";
import { freePorts } from "../lib/free-ports.ts";
import {
  type Bank,
  type BankName,
  type Banks,
  bankNames,
  bankNeeds,
  type Client,
  deposit,
  intercepted,
  link,
  startBanks,
} from "../lib/two-phase/banks.ts";
import { type Point, startCoordinator } from "../lib/two-phase/coordinator.ts";
import { until } from "../lib/until.ts";

const LIMIT_MS = 120_000;
/** The deadline of a transaction that must reach it. */
const DEADLINE_MS = 5_000;

type Outcome = "committed" | "aborted";

let banks: Banks;
let node: Awaited<ReturnType<typeof start>>;

const open = (resources: Readonly<Record<BankName, Resource<Client>>>) =>
  openTransactionManager({ resources, log: node, onEvent: () => undefined });

type Manager = Awaited<ReturnType<typeof open>>;

async function expectOutcome(tm: Manager, txId: string, account: number, outcome: Outcome, used: readonly BankName[]) {
  const state = async () => ({
    prepared: [...(await banks.postgres.prepared()), ...(await banks.mariadb.prepared())].filter((xid) =>
      xid.includes(txId),
    ),
    balances: await Promise.all(used.map((name) => banks[name].balance(account))),
    inDoubt: (await tm.inDoubt()).filter((it) => it.txId === txId),
    outcome: await tm.outcome(txId),
  });
  const balances = used.map(() => (outcome === "committed" ? 1 : 0));
  const expected = { prepared: [], balances, inDoubt: [], outcome };
  // `expect.poll` does not work in concurrent tests.
  const isReached = async () => isDeepStrictEqual(await state().catch(() => undefined), expected) || undefined;
  await until("the outcome", LIMIT_MS, isReached, 100).catch(async () => expect(await state()).toEqual(expected));
}

const coordinatorCases: readonly (readonly [row: number, point: Point, outcome: Outcome])[] = [
  [1, "before any prepare", "aborted"],
  [1, "before a one-phase commit", "aborted"],
  [2, "after one prepare", "aborted"],
  [2, "after all prepares", "aborted"],
  [3, "after the decision", "committed"],
  [4, "after one commit", "committed"],
  [5, "after all commits", "committed"],
  [5, "after a one-phase commit", "committed"],
];

interface DatabaseCase {
  readonly row: number;
  readonly point: string;
  readonly step: "prepare" | "commit" | "commitOnePhase";
  /** The fault comes when the server has executed this statement, and its response is lost. Default: before the step. */
  readonly statement?: RegExp;
  readonly outcome: Outcome;
}

const databaseCases: readonly DatabaseCase[] = [
  { row: 7, point: "before its vote", step: "prepare", outcome: "aborted" },
  { row: 8, point: "before its vote arrives", step: "prepare", statement: /PREPARE/, outcome: "aborted" },
  { row: 9, point: "after its vote", step: "commit", outcome: "committed" },
  { row: 10, point: "before its commit is confirmed", step: "commit", statement: /COMMIT/, outcome: "committed" },
  {
    row: 10,
    point: "before its one-phase commit is confirmed",
    step: "commitOnePhase",
    statement: /COMMIT/,
    outcome: "committed",
  },
];

const faults = {
  killed: async (bank: Bank) => {
    await bank.kill();
    await bank.start();
  },
  terminated: (bank: Bank) => bank.terminate(),
  paused: (bank: Bank) => bank.pause(),
} as const;

const alwaysRun: readonly string[] = [
  "row 2: the coordinator is killed after all prepares",
  "rows 6 and 15: the coordinator is paused after the decision",
  "row 8: mariadb is terminated before its vote arrives",
  "row 9: postgres is killed after its vote",
  "row 10: postgres is terminated before its one-phase commit is confirmed",
];

const isRun = (name: string): boolean => isLong || alwaysRun.includes(name);

async function failCoordinator(point: Point, signal: "SIGKILL" | "SIGSTOP", outcome: Outcome): Promise<void> {
  await using postgres = link(banks.postgres.url);
  await using mariadb = link(banks.mariadb.url);
  await using tm = await open({ postgres: postgres.resource, mariadb: mariadb.resource });
  const account = banks.newAccount();
  const databases = { postgres: banks.postgres.url, mariadb: banks.mariadb.url };
  // The server ends a branch that is not prepared, and whose process is paused, only at the deadline.
  const timeoutMs = signal === "SIGSTOP" && /before|one prepare/.test(point) ? DEADLINE_MS : LIMIT_MS;
  using coordinator = startCoordinator({ log: node.address, databases, account, point, signal, timeoutMs });
  const txId = await coordinator.txId;
  const used = point.includes("one-phase") ? (["mariadb"] as const) : bankNames;
  await expectOutcome(tm, txId, account, outcome, used);
  if (signal === "SIGKILL") return;
  coordinator.process.kill("SIGCONT");
  expect(await coordinator.result).toMatch(new RegExp(`^${outcome}$|^TransactionInDoubt`));
  await expectOutcome(tm, txId, account, outcome, used);
}

async function failDatabase(name: BankName, fault: keyof typeof faults, { step, statement, outcome }: DatabaseCase) {
  await using postgres = link(banks.postgres.url);
  await using mariadb = link(banks.mariadb.url);
  const [bank, victim, account] = [banks[name], { postgres, mariadb }[name], banks.newAccount()];
  const hasExecuted = async (): Promise<boolean> =>
    step === "prepare" ? (await bank.prepared()).length > 0 : (await bank.balance(account)) === 1;
  let injected: Promise<void> | undefined;
  const faulty = intercepted(victim.resource, step, async (call) => {
    if (statement === undefined) await (injected ??= faults[fault](bank));
    else {
      victim.onStatement = (text, socket) => {
        if (injected !== undefined || !statement.test(text)) return;
        socket.pause();
        injected = until("the statement", LIMIT_MS, async () => (await hasExecuted()) || undefined)
          .then(() => faults[fault](bank))
          .then(() => {
            if (fault !== "paused") socket.destroy();
          });
      };
    }
    return await call();
  });
  await using tm = await open({ postgres: postgres.resource, mariadb: mariadb.resource, [name]: faulty });
  const used = step === "commitOnePhase" ? [name] : bankNames;
  let txId = "";
  const ended = await tm
    .run(
      async (tx) => {
        txId = tx.id;
        for (const each of used) await (await tx.use(each)).query(deposit(account));
      },
      { timeoutMs: fault === "paused" ? DEADLINE_MS : LIMIT_MS },
    )
    .catch((error: unknown) => error);
  expect(injected).toBeDefined();
  await injected;
  bank.resume();
  if (outcome === "aborted") expect(ended).toBeInstanceOf(TransactionAborted);
  else if (fault !== "paused") expect(ended).toMatchObject({ txId, replayed: false });
  else expect(ended).toEqual(expect.objectContaining({ name: TransactionInDoubt.name, committed: step === "commit" }));
  await expectOutcome(tm, txId, account, outcome, used);
}

/** The decision is sent when all nodes but one are paused, so it may or may not commit after they continue. */
async function loseMajority(): Promise<void> {
  await using cluster = await Cluster.start(althingSpec(), { ports: await freePorts(6) });
  await using log = await connect(cluster.endpoints);
  await using postgres = link(banks.postgres.url);
  await using mariadb = link(banks.mariadb.url);
  const majority = cluster.nodes.slice(1);
  const last = intercepted(mariadb.resource, "prepare", async (call) => {
    const vote = await call();
    for (const { process } of majority) process.pause();
    return vote;
  });
  const resources = { postgres: postgres.resource, mariadb: last };
  await using tm = await openTransactionManager({ resources, log, onEvent: () => undefined });
  const account = banks.newAccount();
  const work: Parameters<Manager["run"]>[0] = async (tx) => {
    for (const each of bankNames) await (await tx.use(each)).query(deposit(account));
  };
  const error: unknown = await tm.run(work, { timeoutMs: DEADLINE_MS }).catch((thrown: unknown) => thrown);
  const balances = await Promise.all(bankNames.map((name) => banks[name].balance(account)));
  for (const { process } of majority) process.resume();
  if (!(error instanceof TransactionInDoubt)) throw error;
  expect([error.committed, balances]).toEqual([false, [undefined, undefined]]); // both are still locked
  const outcome = await until("a decision", LIMIT_MS, async () => {
    const found = await tm.outcome(error.txId).catch(() => undefined);
    return found === "committed" || found === "aborted" ? found : undefined;
  });
  await expectOutcome(tm, error.txId, account, outcome, bankNames);
}

describeWithNeeds("two-phase commit over PostgreSQL and MariaDB has one outcome", bankNeeds, () => {
  beforeAll(async () => {
    [node, banks] = await Promise.all([start({ memory: true }), startBanks()]);
  });
  afterAll(async () => {
    await node?.close();
    await banks?.[Symbol.asyncDispose]();
  });

  describe("coordinator", { concurrent: !isLong }, () => {
    for (const [row, point, outcome] of coordinatorCases) {
      const killed = `row ${row}: the coordinator is killed ${point}`;
      if (isRun(killed)) test(killed, () => failCoordinator(point, "SIGKILL", outcome));
      const paused = `rows 6 and 15: the coordinator is paused ${point}`;
      if (isRun(paused)) test(paused, () => failCoordinator(point, "SIGSTOP", outcome));
    }
  });

  for (const each of databaseCases) {
    for (const name of bankNames) {
      for (const fault of ["killed", "terminated", "paused"] as const) {
        const row = fault === "paused" && each.step === "commit" ? `rows ${each.row} and 13` : `row ${each.row}`;
        const title = `${row}: ${name} is ${fault} ${each.point}`;
        if (isRun(title)) test(title, () => failDatabase(name, fault, each));
      }
    }
  }

  if (isLong) test("row 12: the log loses its majority before the decision", loseMajority);

  test.each(bankNames)("row 11: an administrator rolls back the branch of %s after the decision", async (name) => {
    await using postgres = link(banks.postgres.url);
    await using mariadb = link(banks.mariadb.url);
    await using administrator = link(banks[name].url);
    const signal = AbortSignal.timeout(LIMIT_MS);
    await administrator.resource.identify?.({ signal });
    const tampered = intercepted({ postgres, mariadb }[name].resource, "commit", async (call, xid) => {
      await administrator.resource.rollback(xid, { signal });
      await banks[name].query(`delete from althing_witness where xid = '${xid}'`); // by hand it would leave no row
      return await call();
    });
    await using tm = await open({ postgres: postgres.resource, mariadb: mariadb.resource, [name]: tampered });
    const account = banks.newAccount();
    const error: unknown = await tm
      .run(async (tx) => {
        for (const each of bankNames) await (await tx.use(each)).query(deposit(account));
      })
      .catch((thrown: unknown) => thrown);
    if (!(error instanceof TransactionHeuristic)) throw error;
    expect(error.message).toContain(`${name}: rolled-back`);
    expect(await banks[name].balance(account)).toBe(0);
    expect(await tm.inDoubt()).toMatchObject([{ txId: error.txId, state: "heuristic" }]);
    await tm.forget(error.txId);
    await expect.poll(() => tm.inDoubt()).toEqual([]);
  });
});
