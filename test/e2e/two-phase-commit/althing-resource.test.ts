/** Althing's own SQL as a resource: through `node.sql`, through a client's `sql`, and through a `pg` pool. */
import pg from "pg";
import { afterAll, expect, test } from "vitest";
import { start } from "../../../src/althing.ts";
import { sqlInternals } from "../../../src/client/sql/sql.ts";
import { SPARE_CONNECTIONS } from "../../../src/client/sql/sql-service.ts";
import { CONNECTIONS_MAX, TRANSACTIONS_MAX } from "../../../src/client/sql/sql-sessions.ts";
import { connect } from "../../../src/client.ts";
import { formatXid } from "../../../src/tm/xid.ts";
import {
  althingResource,
  openTransactionManager,
  postgresResource,
  type Resource,
} from "../../../src/two-phase-commit.ts";
import { until } from "../lib/until.ts";

const node = await start({ memory: true });
const client = await until("the node", 120_000, () => connect(node.address).catch(() => undefined));
const pool = new pg.Pool({ connectionString: `postgres://althing@${node.address}/althing` });
await node.sql.exec("create table notes (name text primary key)");
const resources = {
  embedded: althingResource(node.sql),
  remote: althingResource(client.sql),
  pool: postgresResource(pool),
};
const tm = await openTransactionManager({ resources, log: node });

afterAll(async () => {
  await tm.close();
  await pool.end();
  await client.close();
  await node.close();
});

const notesLike = async (prefix: string): Promise<readonly string[]> =>
  (await node.sql<{ name: string }>`select name from notes where starts_with(name, ${prefix}) order by 1`).map(
    ({ name }) => name,
  );

test("three branches commit together, or roll back together", async () => {
  const write = (prefix: string, last: string) =>
    tm.run(async (tx) => {
      await (await tx.use("embedded"))`insert into notes values (${`${prefix} é`})`;
      await (await tx.use("remote")).transaction((sql) => sql.exec(`insert into notes values ('${prefix} r')`));
      await (await tx.use("pool")).query(last).catch(() => undefined);
    });
  await expect(write("a", "select 1 / 0")).rejects.toThrow("one of its statements has failed");
  await write("a", "insert into notes values ('a p')");
  expect((await notesLike("a ")).toSorted()).toEqual(["a p", "a r", "a é"]);
  expect(await node.sql`select gid from pg_prepared_xacts`).toEqual([]);
});

test.each(["remote", "pool"] as const)("a deferred constraint that fails in %s is no reason to retry", async (name) => {
  await node.sql`create table if not exists seats (number int unique deferrable initially deferred)`;
  const run = tm.run(async (tx) => {
    await (await tx.use("embedded"))`insert into notes values ('seats')`;
    const branch: { query(text: string): Promise<unknown> } = await tx.use(name);
    await branch.query("insert into seats values (1), (1)");
  });
  await expect(run).rejects.toMatchObject({ code: "CHECK_FAILED", retry: "never", cause: { code: "23505" } });
});

test("a single writer commits in one phase concurrently with readers", async () => {
  const { txId } = await tm.run(async (tx) => {
    await (await tx.use("pool")).query("select count(*) from notes");
    await (await tx.use("remote"))`select count(*) from notes`;
    await (await tx.use("embedded")).exec("insert into notes values ('b')");
  });
  expect(await node.sql`select state from althing_witness where strpos(xid, ${txId}) > 0`).toEqual([
    { state: "one-phase" },
  ]);
});

test.each(["embedded", "remote"] as const)("the sql of %s can neither end its branch nor outlive it", async (name) => {
  const script = "insert into notes values ('c'); commit";
  const run = tm.run(async (tx) => await (await tx.use(name)).exec(script).catch(() => undefined));
  await expect(run).rejects.toThrow("Cannot run COMMIT in a branch");
  const { value } = await tm.run(async (tx) => ({ sql: await tx.use(name) }));
  await expect(value.sql`insert into notes values ('c')`).rejects.toThrow("its transaction has ended");
  expect(await notesLike("c")).toEqual([]);
});

test.each([
  ["tm/awaited-work", "remote", "tx.use"],
  ["resource/awaited-work", "embedded", "a statement"],
] as const)("%s: a helper that is not awaited commits no part of its work", async (_, first, what) => {
  const run = tm.run(async (tx) => {
    await (await tx.use("embedded")).exec("insert into notes values ('unawaited 1')");
    const helper = async (): Promise<void> => {
      await (await tx.use(first)).exec("insert into notes values ('unawaited 2')");
      await (await tx.use("pool")).query("insert into notes values ('unawaited 3')");
    };
    helper().catch(() => undefined);
  });
  await expect(run).rejects.toThrow(`returned before ${what} had finished; add the missing await`);
  await expect(run).rejects.toMatchObject({ name: "TransactionAborted", resource: first, retry: "never" });
  expect(await notesLike("unawaited")).toEqual([]);
});

test("another resource finishes a prepared branch, and forbids a late one", async () => {
  const call = { signal: new AbortController().signal, timeoutMs: 120_000 };
  const owner = resources.remote as Required<typeof resources.remote>;
  const other = resources.pool as Required<Resource>;
  const txId = "00000000-0000000100000000-0000000001";
  const [prepared, late] = [formatXid(txId, 0), formatXid(txId, 1)];
  expect(await other.identify(call)).toBe(await owner.identify(call));
  await (await owner.begin(prepared, call))`insert into notes values ('d prepared')`;
  await (await owner.begin(late, call))`insert into notes values ('d late')`;
  await owner.prepare(prepared, call);
  expect(await other.recover(call)).toEqual([{ xid: prepared, preparedAtMs: expect.any(Number) }]);
  expect(await other.commit(prepared, call)).toBe("committed");
  expect(await owner.commit(prepared, call)).toBe("committed");
  expect(await other.rollback(late, call)).toBe("rolled-back");
  await expect(owner.prepare(late, call)).rejects.toThrow("another manager has already rolled it back");
  expect(await owner.rollback(late, call)).toBe("rolled-back");
  expect(await notesLike("d")).toEqual(["d prepared"]);
  await other.prune({ from: prepared, to: late }, call);
  expect(await node.sql`select xid from althing_witness where strpos(xid, ${txId}) > 0`).toEqual([{ xid: late }]);
});

test.each(["embedded", "remote"] as const)("resource/spare-connection: %s scans with a full pool", async (name) => {
  const { service } = sqlInternals.get({ embedded: node, remote: client }[name].sql) ?? expect.unreachable();
  const opening = Array.from({ length: CONNECTIONS_MAX }, (_, i) => service.open({ isUrgent: i >= TRANSACTIONS_MAX }));
  const sessions = await Promise.all(opening);
  const waiting = service.open();
  try {
    for (let scans = 0; scans <= SPARE_CONNECTIONS; scans++)
      expect(await resources[name].recover({ signal: AbortSignal.timeout(30_000) })).toEqual([]);
  } finally {
    await Promise.all(sessions.map((session) => service.close(session)));
    await service.close(await waiting);
  }
});

test("a pool that has ended is not a reason to retry", async () => {
  const ended = new pg.Pool(node.pgConfig());
  await using own = await openTransactionManager({
    log: node,
    namespace: "ended",
    resources: { a: postgresResource(ended) },
  });
  await ended.end();
  await expect(own.run((tx) => tx.use("a"))).rejects.toMatchObject({ reason: "begin-failed", retry: "never" });
});

test("resource/awaited-work: a branch with an inner transaction that has not ended does not commit", async () => {
  const { promise: hasBegun, resolve } = Promise.withResolvers<void>();
  const run = tm.run(async (tx) => {
    void (await tx.use("embedded")).transaction(() => new Promise(() => resolve()));
    await hasBegun;
  });
  await expect(run).rejects.toThrow("add the missing await");
});

test("invalid arguments are rejected", async () => {
  await expect(node.sql.transaction(async (sql) => althingResource(sql))).rejects.toThrow("outside a transaction");
  expect(() => postgresResource(new pg.Client() as never)).toThrow("needs a pg.Pool");
  expect(() => postgresResource(pool, { witnessTable: "a; drop table b" })).toThrow("witnessTable");
  expect(() => postgresResource(pool, { lockTimeoutMs: 0 })).toThrow("lockTimeoutMs");
});
