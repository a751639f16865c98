/** `pg_current_xact_id()` and `pg_current_snapshot()` on two nodes, and the limits of `xmin`. */
// @slow
import { expect, test } from "vitest";
import { Prng } from "../../base/prng.ts";
import { sleep } from "../../ports/clock.ts";
import { eightTablets, MemoryServer, type TestSession } from "./testing/memory-server.ts";

const SETTLED =
  "select string_agg(body, ' ' order by tx) from outbox where tx < pg_snapshot_xmin(pg_current_snapshot())";
const OPEN = "select count(*) from pg_snapshot_xip(pg_current_snapshot())";
const put = (body: string): string => `insert into outbox (body) values ('${body}')`;

async function setUp(): Promise<[TestSession, TestSession, MemoryServer]> {
  const memory = new MemoryServer(eightTablets);
  const [a, b] = [await memory.connect(), await memory.connect(memory.newServer(2))];
  await a.run(`create table outbox (tx xid8 default pg_current_xact_id(), body text); ${put("first")}`);
  return [a, b, memory];
}

const wait = (memory: MemoryServer, ms: number): Promise<void> => memory.until(sleep(memory.cluster.link.clock, ms));

test.each([
  ["commit", "first slow fast"],
  ["rollback", "first fast"],
  ["rollback to s; commit", "first fast"],
])(
  "xid/open-before-use: an open transaction holds back later ones until %s, however long it runs",
  async (end, all) => {
    const [a, b, memory] = await setUp();
    await a.run(`begin; savepoint s; ${put("slow")}`);
    await b.run(put("fast"));
    for (let round = 0; round < 3; round++) {
      expect(await b.run(`${SETTLED}; ${OPEN}`)).toEqual(["first", "1"]);
      await wait(memory, 10_000);
    }
    await a.run(end);
    await wait(memory, 100);
    expect(await b.run(`${SETTLED}; ${OPEN}`)).toEqual([all, "0"]);
  },
);

test("a snapshot is that of the transaction's reads", async () => {
  const [a, b] = await setUp();
  await a.run(`begin; ${put("slow")}`);
  const [, before] = await b.run("begin isolation level repeatable read; select pg_current_snapshot()");
  await a.run(`commit; ${put("later")}`);
  expect(await b.run("select pg_current_snapshot(); commit")).toEqual([before, "COMMIT"]);
  const unseen = `select body from outbox where not pg_visible_in_snapshot(tx, '${before}') order by tx`;
  expect(await b.run(unseen)).toEqual(["slow\nlater"]);
});

test.each([
  ["commit", "first slow fast"],
  ["rollback", "first fast"],
])("a prepared transaction stays open until %s prepared", async (end, all) => {
  const [a, b, memory] = await setUp();
  await a.run(`begin; ${put("slow")}; prepare transaction 'p'`);
  await b.run(put("fast"));
  for (let round = 0; round < 3; round++) {
    await wait(memory, 10_000);
    expect(await b.run(SETTLED)).toEqual(["first"]);
  }
  await b.run(`${end} prepared 'p'`);
  await b.run(SETTLED);
  await wait(memory, 100);
  expect(await b.run(SETTLED)).toEqual([all]);
});

test.each(["read committed", "repeatable read", "serializable"])(
  "xid/closed-with-writes: at %s, a transaction whose id has expired cannot commit",
  async (level) => {
    const [a, b, memory] = await setUp();
    const { clock } = memory.cluster.link;
    // For this node, every renewal is too old.
    const ahead = Object.assign(Object.create(clock) as typeof clock, {
      wallMs: () => clock.wallMs() + 60_000,
      monotonicMs: () => clock.monotonicMs(),
      timer: clock.timer.bind(clock),
    });
    const reader = await memory.connect(memory.newServer(3, { clock: ahead }));
    await a.run(`begin isolation level ${level}; ${put("renewed")}`);
    await wait(memory, 4_000);
    expect(await a.run("commit")).toEqual(["COMMIT"]);
    await a.run(`begin isolation level ${level}; ${put("slow")}`);
    await b.run(put("fast"));
    await reader.run(SETTLED);
    await wait(memory, 100);
    expect(await reader.run(SETTLED)).toEqual(["first renewed fast"]);
    expect(await a.run("commit")).toEqual([expect.stringMatching(/^40001 the id of transaction \d+ has expired/)]);
  },
);

test("a consumer that follows pg_snapshot_xmin gets every row once, while leaders change", async () => {
  const [, reader, memory] = await setUp();
  const [prng, other] = [new Prng(1), memory.newServer(3)];
  const { link } = memory.cluster;
  const write = async (session: TestSession, name: number): Promise<void> => {
    for (let i = 0; i < 20; i++) {
      await session.start(`begin; ${put(`${name}-${i}`)}; select pg_sleep(${prng.below(20) / 1_000})`);
      if (prng.chance(0.03)) link.changeLeaders();
      await session.start(prng.chance(0.2) ? "rollback" : "commit");
    }
  };
  const consumed: string[] = [];
  let position = "0";
  const consume = async (): Promise<void> => {
    const [rows = ""] = await reader.start(`select tx, body from outbox
      where tx > '${position}' and tx < pg_snapshot_xmin(pg_current_snapshot()) order by tx`);
    for (const [, tx = "", body = ""] of rows.matchAll(/(\d+)\|(.+)/g)) {
      position = tx;
      consumed.push(body);
    }
  };
  const poll = async (): Promise<void> => {
    for (let i = 0; i < 100; i++) await sleep(link.clock, 3).then(consume);
  };
  const writers = await Promise.all([memory.server, memory.server, other, other].map((it) => memory.connect(it)));
  await memory.until(Promise.all([poll(), ...writers.map(write)]));
  expect(consumed.length).toBeGreaterThan(20);
  for (const ms of [20_000, 100, 100]) await memory.until(sleep(link.clock, ms).then(consume));
  expect([consumed.join("\n")]).toEqual(await reader.run("select body from outbox order by tx"));
});

test.each([
  "select xmin::text::bigint from t",
  "select age(xmin) from t",
  "select from t where xmin::text = txid_current()::text",
  "select pg_current_xact_id()::xid",
])("row-version/only-equality: %s", async (sql) => {
  const [a] = await setUp();
  await a.run("create table t as select 1 as n");
  expect(await a.run(sql)).toEqual([expect.stringMatching(/^0A000/)]);
});

test("xmin reveals nothing of a column that the role may not read", async () => {
  const [a] = await setUp();
  await a.run("create role clerk; grant select (tx) on outbox to clerk; set role clerk");
  expect(await a.run("select xmin from outbox")).toEqual(["42501 permission denied for table outbox"]);
});
