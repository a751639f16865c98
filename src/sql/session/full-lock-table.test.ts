/**
 * statement/flush-when-full: transactions give the same results while another one has filled their tablet's lock table.
 */
import { expect, test } from "vitest";
import { fromUtf8, utf8 } from "../../base/bytes.ts";
import { Prng } from "../../base/prng.ts";
import type { IsolationLevel, StepResult, TransactionStep } from "../../txn/transaction-service.ts";
import { defaultTxnLimits } from "../../txn/txn-limits.ts";
import { MemoryServer, type TestSession } from "./testing/memory-server.ts";

const SEEDS = process.env["ALTHING_LONG"] === "1" ? 12 : 1;
/** lock-table/reserve leaves 20 locks to each further transaction. */
const LOCKS_MAX = 8_000;
const LEVELS: readonly IsolationLevel[] = ["read-committed", "repeatable-read", "serializable"];

async function open(isFull: boolean): Promise<MemoryServer> {
  const server = new MemoryServer([], {}, { ...defaultTxnLimits, locksMax: LOCKS_MAX });
  const keys = Array.from({ length: isFull ? LOCKS_MAX : 1 }, (_, i) => utf8(`held ${i}`));
  const holder = server.cluster.newGateway().begin({ level: "read-committed" });
  const result = await server.until(holder.run([], { type: "lock", keys, strength: "update" }));
  expect([result.type, server.cluster.link.sent.some(({ type }) => type === "flush")]).toEqual(["locked", false]);
  return server;
}

function statements(prng: Prng): readonly string[] {
  const from = prng.below(80);
  const to = from + 5 + prng.below(60);
  const [series, where] = [`generate_series(${from}, ${to}) i`, `where id between ${from} and ${to}`];
  return prng.pick([
    [`update p set n = n + 1 ${where}`],
    [`update p set u = u + 1000 ${where}`],
    [`delete from p ${where}`, `insert into p select i, i, 7 from ${series}`],
    [`insert into p select i, i, 0 from ${series} on conflict (id) do update set n = p.n + 2`],
    [`insert into p select i, i, 0 from ${series} on conflict do nothing`],
    [`insert into c select id from p ${where}`],
    [`select * from p ${where} order by id for update ${prng.pick(["", "nowait", "skip locked"])}`],
    ["savepoint s", `update p set n = 0 ${where}`, `insert into p select i, i, 0 from ${series}`, "rollback to s"],
    Array.from({ length: 24 }, (_, i) => `update p set n = n * 2 % 97 where id = ${from + i} returning n`),
  ]);
}

async function runSql(server: MemoryServer, level: IsolationLevel, seed: number): Promise<readonly unknown[]> {
  const [session, prng] = [await server.connect(), new Prng(seed)];
  const script = [
    "create table p (id int primary key, u int unique, n int)",
    "create table c (p int references p on delete cascade)",
    "insert into p select i, i, i from generate_series(0, 99) i",
    `begin isolation level ${level.replace("-", " ")}`,
    ...Array.from({ length: 8 }, () => statements(prng)).flat(),
    "commit",
    "select *, (select count(*) from c where c.p = p.id) from p order by id",
  ];
  const results: unknown[] = [];
  for (const text of script) results.push([text, await session.run(text)]);
  return results;
}

test.each(LEVELS)("SQL at %s", async (level) => {
  for (let i = 0; i < SEEDS; i++) {
    const seed = 3 * i + LEVELS.indexOf(level);
    const [free, full] = [await open(false), await open(true)];
    expect(await runSql(full, level, seed), `seed ${seed}`).toEqual(await runSql(free, level, seed));
    expect(full.cluster.link.sent.some(({ type }) => type === "flush")).toBe(true);
  }
});

test.each(LEVELS)("an interrupted statement sees committed rows and earlier writes at %s", async (level) => {
  const server = await open(true);
  const { gateway } = server.cluster;
  const keysOf = (prefix: string): Uint8Array[] => Array.from({ length: 50 }, (_, i) => utf8(`${prefix}${10 + i}`));
  const put = (key: Uint8Array, value: string) => ({ key, value: utf8(value) });
  const old = keysOf("a").map((key) => put(key, "old"));
  await server.until(gateway.begin({ level }).commit(old));
  const run = async (step: TransactionStep, value: string | undefined): Promise<StepResult> => {
    const transaction = gateway.begin({ level });
    const earlier = { key: utf8("a10"), value: value === undefined ? undefined : utf8(value) };
    const result = await server.until(transaction.run([earlier], step));
    transaction.abort();
    return result;
  };
  const insert = (keys: readonly Uint8Array[]): TransactionStep => ({
    type: "write",
    writes: keys.map((key) => ({ ...put(key, "new"), ifAbsent: true, locks: true })),
  });

  const read = await run({ type: "read", keys: keysOf("a"), lock: "update" }, "own");
  const values = read.type === "values" ? read.values.map((value) => value && fromUtf8(value)) : read;
  expect(values).toEqual(["own", ...Array.from({ length: 49 }, () => "old")]);
  const [own, committed] = [utf8("a10"), utf8("a11")];
  expect(await run(insert([own, ...keysOf("b")]), undefined)).toEqual({ type: "written" });
  expect(await run(insert([own, ...keysOf("b")]), "own")).toEqual({ type: "exists", key: own });
  expect(await run(insert([...keysOf("b"), committed]), "own")).toEqual({ type: "exists", key: committed });
});

test("the locks that an interrupted statement has taken still exclude others", async () => {
  const server = await open(true);
  const [first, second] = [await server.connect(), await server.connect()];
  await first.run("create table t (id int primary key); insert into t select generate_series(1, 60)");
  await first.run("begin; select from t where id < 60 order by id for update");
  expect(await second.rows("select id from t for update skip locked")).toEqual([["60"]]);
  await first.run("commit");
  expect(await second.rows("select id from t for update skip locked")).toHaveLength(60);
});

test("lock-table/user-share: while one role's transactions flush, those of another do not", async () => {
  const server = new MemoryServer([], {}, { ...defaultTxnLimits, locksMax: LOCKS_MAX });
  const [batch, other] = [await server.connect(), await server.connect()];
  await batch.run(`create table t (id int primary key); insert into t select generate_series(1, 7400);
    create role web login; grant all on t to web`);
  const web = await server.connect(undefined, undefined, "web");
  const flushes = async (session: TestSession, from: number, to: number): Promise<boolean> => {
    const { sent } = server.cluster.link;
    sent.length = 0;
    const text = `begin; select count(*) from (select from t where id between ${from} and ${to} for update) s`;
    expect(await session.run(text)).toEqual(["BEGIN", `${to - from + 1}`]);
    return sent.some(({ type }) => type === "flush");
  };
  expect([await flushes(batch, 1, 7_090), await flushes(web, 7_201, 7_300)]).toEqual([false, false]);
  expect(await flushes(other, 7_301, 7_400)).toBe(true);
});
