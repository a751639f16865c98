/** ON CONFLICT with many rows. With batches of one key, each row is locked alone, which is the control. */
import { describe, expect, onTestFinished, test, vi } from "vitest";
import { Prng } from "../../base/prng.ts";
import { MemoryServer, type TestSession } from "../session/testing/memory-server.ts";
import { defaultBatchSizes } from "../storage/batch-sizes.ts";
import { SqlStatement } from "../storage/sql-statement.ts";
import { WriteSet } from "../storage/write-set.ts";

const SEEDS = process.env["ALTHING_LONG"] === "1" ? 400 : 6;
const COLUMNS = "(id int primary key, u text unique, n int)";
const UPDATE = "do update set n = t.n + 1";

/** Two rows are enough for a large batch, and it has up to 48 keys. */
const LARGE = { batchSizes: { ...defaultBatchSizes, largeKeys: 8 } };
const KINDS = [
  ["small", {}],
  ["large", LARGE],
] as const;

/** Ids 2, 4, … 40 exist. The first session has the options. */
async function evenRows(
  options: Parameters<MemoryServer["newServer"]>[1] = {},
): Promise<{ readonly server: MemoryServer; readonly sessions: readonly TestSession[] }> {
  const server = new MemoryServer();
  const sessions = [await server.connect(server.newServer(2, options)), await server.connect(), await server.connect()];
  await sessions[1]?.run(
    `create table t ${COLUMNS}; insert into t select i, 'é' || i, 0 from generate_series(2, 40, 2) i`,
  );
  server.cluster.link.readsNow = false;
  return { server, sessions };
}

const upsert = (clause: string, from = 1, to = 40): string =>
  `insert into t select i, 'é' || i, 0 from generate_series(${from}, ${to}) i on conflict ${clause}`;

/** Resolves when a lock is requested again because it was busy. */
function firstWait(server: MemoryServer): Promise<void> {
  const waits = Promise.withResolvers<void>();
  server.cluster.link.onSend = (request) => {
    if (request.type === "lock" && request.waitMs > 0) waits.resolve();
    return undefined;
  };
  return waits.promise;
}

describe.each(["do nothing", "(u) do nothing", `(id) ${UPDATE}`, `(u) ${UPDATE}`])("ON CONFLICT %s", (clause) => {
  test("the number of requests does not grow with the rows", async () => {
    const requestsFor = async (rows: number): Promise<number> => {
      const { server, sessions } = await evenRows();
      const { sent } = server.cluster.link;
      const before = sent.length;
      await sessions[0]?.run(upsert(clause, 1, rows));
      expect(await sessions[0]?.run(`select count(*) from t where id <= ${rows}`)).toEqual([String(rows)]);
      return sent.length - before;
    };
    expect(await requestsFor(100)).toBe(await requestsFor(10));
  });

  test("thousands of rows need no lock requests", async () => {
    const { server, sessions } = await evenRows();
    const { sent } = server.cluster.link;
    const before = sent.length;
    expect(await sessions[0]?.run(upsert(clause, 1, 1_000))).toEqual([
      `INSERT 0 ${clause.includes(UPDATE) ? 1_000 : 980}`,
    ]);
    expect(sent.length - before).toBeLessThan(25);
    expect(await sessions[1]?.run("select count(*), sum(n) from t")).toEqual([
      `1000|${clause.includes(UPDATE) ? 20 : 0}`,
    ]);
  });

  test.each([
    ["updates a row", "update t set n = 5 where id = 2", 5, 2],
    ["inserts an absent key", "insert into t values (3, 'é3', 5)", 5, 3],
    ["deletes a row", "delete from t where id = 2", 0, 1],
  ])(
    "conflict-batch/unchanged: another transaction %s between the read and the locks",
    async (_, change, sum, found) => {
      const { sessions } = await evenRows(LARGE);
      const [session, other] = sessions as [TestSession, TestSession];
      const spy = vi.spyOn(SqlStatement.prototype, "lockUnchanged");
      onTestFinished(() => spy.mockRestore());
      spy.mockImplementationOnce(async function (this: SqlStatement, ...args) {
        await other.start(change);
        return await this.lockUnchanged(...args);
      });
      expect((await session.run(upsert(clause, 1, 4))).join()).toMatch(/^INSERT/);
      const updated = clause.includes(UPDATE) ? found : 0;
      expect(await other.run("select count(*), sum(n) from t where id <= 4")).toEqual([`4|${sum + updated}`]);
    },
  );

  test.each(
    KINDS.flatMap(([kind, options]) => [
      [kind, "an existing row", "delete from t where id = 20; insert into t values (20, 'é20', 7)", options] as const,
      [kind, "a new row", "insert into t values (21, 'é21', 7)", options] as const,
    ]),
  )("conflict-batch/all-or-none: a %s batch locks no later row while it waits for %s", async (_, __, held, options) => {
    const { server, sessions } = await evenRows(options);
    const [session, holder, other] = sessions as [TestSession, TestSession, TestSession];
    await holder.run(`begin; ${held}`);
    const waiting = session.start(upsert(clause));
    await server.until(firstWait(server));
    await other.run("set lock_timeout = '1s'");
    expect(await other.run("insert into t values (31, 'é31', 5); update t set n = 5 where id = 30")).toEqual([
      "INSERT 0 1",
      "UPDATE 1",
    ]);
    await holder.run("commit");
    await server.until(waiting);
    const added = clause.includes(UPDATE) ? 1 : 0;
    expect(await other.run("select count(*), sum(n) filter (where id in (30, 31)), max(n) from t")).toEqual([
      `40|${10 + 2 * added}|${7 + added}`,
    ]);
  });

  test("rows that share one large value are sent before the batch ends", async () => {
    const session = await new MemoryServer().connect();
    await session.run(`create table t (id int primary key, u text unique, n int, body text)`);
    const flush = vi.spyOn(WriteSet.prototype, "flush");
    onTestFinished(() => flush.mockRestore());
    const rows = `select i, 'é' || i, 0, '${"x".repeat(300_000)}' from generate_series(1, 24) i`;
    expect(await session.run(`insert into t ${rows} on conflict ${clause}`)).toEqual(["INSERT 0 24"]);
    expect(flush, "after every fourth row but the last").toHaveBeenCalledTimes(5);
  });

  test.each(KINDS)("the keys of new rows stay locked after a %s batch", async (_, options) => {
    const { sessions } = await evenRows(options);
    const [session, other] = sessions as [TestSession, TestSession];
    await session.run(`begin; ${upsert(clause)}`);
    await other.run("set lock_timeout = '1s'");
    expect((await other.run("insert into t values (99, 'é39', 0)"))[0]).toMatch(/^55P03/);
  });
});

test.each(KINDS)("conflict-batch/same-locks: DO NOTHING keeps no lock for a skipped row, %s", async (_, options) => {
  const { sessions } = await evenRows(options);
  const [session, other] = sessions as [TestSession, TestSession];
  const rows = "(1, 'a'), (2, 'b'), (3, 'c'), (3, 'd'), (5, 'e'), (9, 'e'), (7, 'é4')";
  expect(await session.run(`begin; insert into t values ${rows} on conflict do nothing`)).toContain("INSERT 0 3");
  await other.run("set lock_timeout = '1s'");
  expect(await other.run("insert into t values (7, 'b'), (9, 'd'); delete from t where id in (2, 4)")).toEqual([
    "INSERT 0 2",
    "DELETE 2",
  ]);
});

test("conflict-batch/all-or-none: an existing row is waited for without the key of a later new row", async () => {
  const { server, sessions } = await evenRows();
  const [session, holder] = sessions as [TestSession, TestSession];
  await holder.run("begin; select from t where id = 20 for update");
  const waiting = session.start(`begin isolation level repeatable read; ${upsert(`(u) ${UPDATE}`)}`);
  await server.until(firstWait(server));
  expect(await holder.run("insert into t values (99, 'é31', 0); rollback")).toEqual(["INSERT 0 1", "ROLLBACK"]);
  expect(await server.until(waiting)).toEqual(["BEGIN", "INSERT 0 40"]);
});

test.each(["f()", "default", "(select n from t where id = 40 for update)", "length(pg_advisory_xact_lock(40)::text)"])(
  "SET n = %s waits without the locks of later rows",
  async (value) => {
    const { server, sessions } = await evenRows();
    const [session, holder] = sessions as [TestSession, TestSession];
    await holder.run("create function f() returns int language sql as 'select n from t where id = 40 for update'");
    await holder.run("alter table t alter n set default f()");
    await holder.run("begin; select f(), pg_advisory_xact_lock(40)");
    const waiting = session.start(upsert(`(id) do update set n = ${value}`, 1, 9));
    await server.until(firstWait(server));
    expect(await holder.run("update t set n = 1 where id = 8; commit")).toEqual(["UPDATE 1", "COMMIT"]);
    expect(await server.until(waiting)).toEqual(["INSERT 0 9"]);
  },
);

test.each([
  [
    "swaps two entries",
    "update t set u = null where id = 2; update t set u = 'é2' where id = 4; update t set u = 'é4' where id = 2",
    "1|0\n2|1\n3|0\n4|1",
  ],
  ["inserts an absent key", "insert into t values (3, 'é3', 5)", "1|0\n2|1\n3|6\n4|1"],
])("another transaction %s between the read of the entries and the locks", async (_, change, rows) => {
  const { sessions } = await evenRows();
  const [session, other] = sessions as [TestSession, TestSession];
  const spy = vi.spyOn(SqlStatement.prototype, "getLockedIfFree");
  onTestFinished(() => spy.mockRestore());
  spy.mockImplementationOnce(async function (this: SqlStatement, keys, strength) {
    expect((await other.start(change)).at(-1)).toMatch(/^(UPDATE|INSERT 0) 1$/);
    return await this.getLockedIfFree(keys, strength);
  });
  expect(await session.run(upsert(`(u) ${UPDATE}`, 1, 4))).toEqual(["INSERT 0 4"]);
  expect(spy, "the statement is not restarted").toHaveBeenCalledTimes(2); // the second call is the one above
  expect(await other.run("select id, n from t where id <= 4 order by id")).toEqual([rows]);
});

const SCHEMA = `
  create table a ${COLUMNS};
  create table b (id int, u text, n int, primary key (id), unique (id, u)) partition by hash (id);
  create table b0 partition of b for values with (modulus 2, remainder 0);
  create table b1 partition of b (unique (u)) for values with (modulus 2, remainder 1);
  create table c (id int unique, u text, n int); create unique index on c (lower(u)) where n < 5;
  create function evict(k int) returns int language sql as 'delete from a where id = k returning 1';
  create function hidden(k int) returns int stable language plpgsql as 'begin return evict(k); end'`;
const TARGETS = { a: ["(id)", "(u)"], b: ["(id)", "(id, u)"], c: ["(id)", "(lower(u)) where n < 5"] } as const;
const ASSIGNMENTS = [
  "n = t.n + 1",
  "n = t.n + 1 where t.id % 3 > 0",
  "u = t.u || '+'",
  "u = excluded.u",
  "u = null, n = excluded.n",
  "n = hidden(t.id + 1)",
];

function randomStatement(random: Prng): string {
  const table = random.pick(["a", "a", "b", "c"] as const);
  const key = (): number => random.between(1, 40);
  if (random.chance(0.15)) return `delete from ${table} where id % 3 = ${random.between(0, 2)}`;
  const isUpdate = random.chance(0.6);
  const drawn = Array.from({ length: random.between(2, 25) }, key);
  const ids = isUpdate && random.chance(0.9) ? [...new Set(drawn)] : drawn;
  const nameOf = (id: number): string => (random.chance(0.05) ? "null" : `'é${random.chance(0.05) ? key() : id}'`);
  const rows = ids.map((id) => `(${id}, ${nameOf(id)}, ${random.between(0, 5)})`).join(", ");
  const target = isUpdate || random.chance(0.5) ? random.pick(TARGETS[table]) : "";
  const action = isUpdate ? `update set ${random.pick(ASSIGNMENTS)}` : "nothing";
  return `insert into ${table} as t values ${rows} on conflict ${target} do ${action} returning id, u, n`;
}

test.each(Array.from({ length: SEEDS }, (_, i) => i + 1))(
  "conflict-batch/current: batch sizes change no result (seed %i)",
  async (seed) => {
    const random = new Prng(seed);
    const statements = Array.from({ length: 30 }, () => randomStatement(random));
    const level = ["read committed", "repeatable read", "serializable"][seed % 3];
    const resultsWith = async (options: Parameters<MemoryServer["newServer"]>[1]): Promise<readonly string[]> => {
      const server = new MemoryServer();
      const session = await server.connect(server.newServer(2, options));
      expect((await session.run(SCHEMA)).join()).not.toMatch(/\b[0-9]{2}[0-9A-Z]{3} /);
      const results: string[] = [];
      for (const [i, statement] of statements.entries()) {
        if (i % 3 === 0) await session.run(`begin isolation level ${level}`);
        const result = (await session.run(`savepoint s; ${statement}`)).at(-1) ?? "";
        // Which of several violations is reported depends on when the writes are sent.
        const isViolation = /^(23505|21000) /.test(result);
        results.push(`${statement}: ${isViolation ? "violation" : result}`);
        if (/^[0-9A-Z]{5} /.test(result)) await session.run("rollback to s");
        if (i % 3 === 2) expect(await session.run("commit")).toEqual(["COMMIT"]);
      }
      return [...results, ...(await session.run("table a order by id; table b order by id; table c order by id"))];
    };
    const sizes = (keys: number, largeKeys: number): Parameters<typeof resultsWith>[0] => ({
      batchSizes: { ...defaultBatchSizes, keys, largeKeys },
    });
    const { keys, largeKeys } = defaultBatchSizes;
    const [batch, flush] = [random.pick([4, keys]), seed % 3 === 0 ? largeKeys : random.pick([2, 5, 12])];
    const [found, wanted] = [await resultsWith(sizes(batch, flush)), await resultsWith(sizes(1, largeKeys))];
    // A statement that sends its writes early can meet a duplicate that a later row removes, as row by row.
    const at = found.findIndex((result, i) => result !== wanted[i]);
    const isTransient =
      found[at]?.endsWith(": violation") === true && (await resultsWith(sizes(1, 1)))[at] === found[at];
    expect(isTransient ? found.slice(0, at) : found).toEqual(isTransient ? wanted.slice(0, at) : wanted);
  },
);

test.each([
  ["int", "i"],
  ["text", "md5(i::text)"],
  ["uuid", "md5(i::text)::uuid"],
])(
  "read-set/near-first: a SERIALIZABLE upsert of many %s keys does not conflict with its sequence",
  async (type, key) => {
    const session = await new MemoryServer().connect();
    await session.run(`create table t (id serial, k ${type} primary key, u ${type} unique)`);
    await session.run("begin isolation level serializable");
    await session.run(
      `insert into t (k, u) select ${key}, ${key} from generate_series(1, 1100) i on conflict do nothing`,
    );
    expect(await session.run("commit")).toEqual(["COMMIT"]);
  },
);
