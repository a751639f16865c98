// @slow
import { describe, expect, test } from "vitest";
import { defaultTimings } from "../../config/limits.ts";
import { MemoryDisk } from "../../host/memory-disk.ts";
import type { Watchdog } from "../../ports/watchdog.ts";
import { MemoryServer } from "../session/testing/memory-server.ts";
import { outcomeOf } from "../values/testing/test-environment.ts";
import { Budget, clearedByInterrupts } from "./budget.ts";
import { MemoryPool } from "./memory-pool.ts";
import { ITEMS_MAX, VALUE_BYTES_MAX } from "./size-limits.ts";
import { BudgetServer, hasLongStep, measuredAgainIf } from "./testing/budget-server.ts";

const MB = 1024 * 1024;

describe("sql-budget/time-slice, sql-budget/step-timeout: a statement pauses between expensive rows, and ends at its timeout", async () => {
  // Each row is far below the limit of a step, and a batch of them far above: a loop that does not pause gets 54000.
  const server = new BudgetServer({ stepMs: 100 });
  const client = await server.connect();
  await client.run(`
    CREATE TABLE t (g int PRIMARY KEY, s text); INSERT INTO t SELECT g, 'é' FROM generate_series(1, 1500) g;
    CREATE TABLE sink (g int, h text); SET statement_timeout = 200`);
  const slow = (g: string): string => `md5(repeat('é', 500000) || ${g})`;
  const series = "generate_series(1, 5000) g";
  test.for(
    [
      `SELECT upper(repeat('x', 1000000) || g) FROM ${series}`,
      `SELECT exp(900 + g % 50 + 1 / 7.0) FROM ${series}`,
      `SELECT g FROM ${series} WHERE ${slow("g")} = ''`,
      `SELECT g FROM t WHERE ${slow("g")} = ''`,
      `SELECT count(*) FROM t WHERE ${slow("g")} = (SELECT s FROM t u WHERE u.g = t.g)`,
      `SELECT g FROM t WHERE g = ANY (ARRAY(SELECT generate_series(1, 400))) AND ${slow("g")} = ''`,
      `SELECT (SELECT ${slow("g")}) FROM ${series}`,
      `SELECT max(${slow("g")}) FROM t`,
      `SELECT count(*) FROM ${series} GROUP BY ${slow("g")}`,
      `SELECT count(DISTINCT ${slow("g")}) FROM ${series}`,
      `SELECT DISTINCT ON (${slow("g")}) g FROM ${series}`,
      `SELECT g FROM ${series} ORDER BY ${slow("g")}`,
      `SELECT 1 FROM ${series} JOIN t ON ${slow("g.g")} = t.s`,
      `SELECT 1 FROM ${series} JOIN t ON t.g % 2 = g.g % 2 AND ${slow("g.g + t.g")} = ''`,
      `SELECT 1 FROM ${series} JOIN t ON ${slow("g.g + t.g")} < ''`,
      `SELECT 1 FROM t a JOIN t b ON a.g = b.g AND ${slow("a.g + b.g")} = ''`,
      `SELECT 1 FROM ${series}, LATERAL (SELECT ${slow("g")} h OFFSET 0) l WHERE h = ''`,
      `SELECT rank() OVER (ORDER BY ${slow("g")}) FROM ${series}`,
      `SELECT lag(${slow("g")}) OVER () FROM ${series}`,
      `SELECT string_to_table(${slow("g")}, ',') FROM ${series}`,
      // jsonpath/charged
      `SELECT jsonb_path_exists(('['||repeat('[', 30)||g||repeat(']', 31))::jsonb, 'strict $.**.**.** ? (@ == 0)') FROM ${series}`,
      `SELECT g FROM ${series} WHERE ${slow("g")} IN (SELECT s FROM t)`,
      `SELECT g FROM t WHERE s = ANY (SELECT ${slow("g")} FROM ${series})`,
      `SELECT g FROM ${series} WHERE -g = ANY (array_fill(g, ARRAY[200000]))`,
      `SELECT ${Array.from({ length: 300 }, () => `(g${" # g".repeat(30)})`).join(" + ")} FROM generate_series(1, 100000) g`,
      // Nothing to fold: the binder would compute all 400 strings in one step, which is close to this server's limit.
      `VALUES ${Array.from({ length: 400 }, () => "(md5(repeat('é', 500000 + random()::int)))").join(", ")}`,
      `INSERT INTO sink SELECT g, ${slow("g")} FROM t`,
      `INSERT INTO sink SELECT g FROM t RETURNING ${slow("g")}`,
      `INSERT INTO t SELECT g FROM t ON CONFLICT (g) DO UPDATE SET s = ${slow("t.g")}`,
      `UPDATE t SET s = ${slow("g")}`,
      `DELETE FROM t RETURNING ${slow("g")}`,
      `CREATE INDEX ON t ((${slow("g::text")}))`,
      `ALTER TABLE t ADD CHECK (${slow("g::text")} <> '')`,
      `ALTER TABLE t ALTER s TYPE text USING ${slow("g::text")}`,
      `COPY (SELECT x FROM repeat('é\\', 30000) x, ${series}) TO STDOUT`,
      `SELECT x FROM array_fill(1, ARRAY[20000]) x, ${series}`,
    ].map((text) => [text.slice(0, 110), text] as const),
  )("%s", async ([, text]) => {
    const { state, message, longestStepMs } = await measuredAgainIf(hasLongStep, () => server.measure(client, text));
    expect(`${state} ${message}`).toBe("57014 canceling statement due to statement timeout");
    expect(longestStepMs).toBeLessThan(defaultTimings.electionMs);
    expect(server.pool.heldBytes).toBe(0);
  });
});

describe("without a timeout", async () => {
  const server = new BudgetServer({ stepMs: 100 });
  const client = await server.connect();

  test.for([
    "SELECT repeat('a', 3000000) LIKE '%' || repeat('a_', 2000) || 'b%'",
    `SELECT ${Array.from({ length: 500 }, (_, i) => `md5(repeat('x', 1000000) || g + ${i})`).join(", ")} FROM abs(-1) g`,
  ])("sql-budget/step-timeout: a row that takes too long fails with 54000 (%#)", async (text) => {
    const before = server.pool.rejections["step-time"];
    const { state, longestStepMs } = await server.measure(client, text);
    expect([state, server.pool.rejections["step-time"] - before]).toEqual(["54000", 1]);
    expect(longestStepMs).toBeLessThan(defaultTimings.electionMs);
  });
});

describe("on a host that gives the node 30 % of a CPU", async () => {
  // Every watched call needs 200 ms of CPU time, which is more than the first attempt gets.
  let cpuMs = 0;
  const watchdog: Watchdog = {
    cpuMs: () => cpuMs,
    isHeapLow: () => false,
    run: (work, timeoutMs) => (timeoutMs * 0.3 >= 200 ? { value: work() } : void (cpuMs += timeoutMs * 0.3)),
  };
  const memory = new MemoryServer();
  const client = await memory.connect(memory.newServer(2, { steps: { watchdog, stepMsMax: () => 400 } }));
  const list = "repeat('\"élément\",', 100000) || '1'";
  test.for([
    `SELECT length(jsonb_pretty(('[' || ${list} || ']')::jsonb))`,
    `SELECT length(to_jsonb(('{' || ${list} || '}')::text[])::text)`,
    `SELECT length(regexp_replace(${list}, '\\W+', ' ', 'g'))`,
    "SELECT length(jsonb_agg(jsonb_build_object('é', g))::text) FROM generate_series(1, 100000) g",
  ])("a call on an ordinary value succeeds: %s", async (text) => {
    expect(await client.run(text)).toEqual([expect.stringMatching(/^\d{6,7}$/)]);
  });
});

describe("the size of values", async () => {
  const server = new BudgetServer({ stepMs: 60_000, bytesMax: 32 * VALUE_BYTES_MAX });
  const client = await server.connect();
  await client.run("CREATE TABLE slots (a int[]); INSERT INTO slots VALUES (ARRAY[1]); SET work_mem = '4GB'");
  await client.run("CREATE TABLE pairs (a int, b int, PRIMARY KEY (a, b))");
  const doubling = (start: string, step: string): string =>
    `WITH RECURSIVE r (v) AS (SELECT ${start} UNION ALL SELECT ${step} FROM r) SELECT count(*) FROM r`;

  test.for([
    "UPDATE slots SET a[2000000000] = 1",
    "UPDATE slots SET a[-2000000000] = 1",
    `SELECT repeat('x', ${VALUE_BYTES_MAX + 1})`,
    `SELECT repeat('x', ${VALUE_BYTES_MAX}) || 1`,
    `SELECT array_fill(0, ARRAY[${ITEMS_MAX + 1}])`,
    `SELECT array_fill(0, ARRAY[${ITEMS_MAX}]) || 0`,
    `SELECT string_to_array(repeat('x', ${ITEMS_MAX + 1}), NULL)`,
    "SELECT array_fill(repeat('x', 1000000), ARRAY[1000])",
    "SELECT array_to_string(array_fill(1, ARRAY[1000]), repeat('x', 1000000))",
    "SELECT regexp_replace(repeat('x', 1000), 'x', repeat('y', 1000000), 'g')",
    "SELECT format(repeat('%1$s', 1000), repeat('y', 1000000))",
    "SELECT array_agg(repeat('x', 1000000) || g) FROM generate_series(1, 10000) g",
    "SELECT string_agg(repeat('x', 1000000), '') FROM generate_series(1, 10000)",
    "SELECT json_agg(repeat('x', 1000000)) OVER () FROM generate_series(1, 10000)",
    "SELECT ARRAY(SELECT repeat('x', 1000000) FROM generate_series(1, 10000))",
    "SELECT DISTINCT array_fill(g, ARRAY[2000000]) FROM generate_series(1, 2) g",
    "SELECT 1 FROM pairs WHERE a = ANY ((SELECT array_fill(1, ARRAY[9000]))::int[]) AND b = ANY ((SELECT array_fill(1, ARRAY[9000]))::int[])",
    "SELECT set_config('app.v' || g, repeat('x', 1000000), false) FROM generate_series(1, 100) g",
    "SELECT set_config('app.v' || g, '', false) FROM generate_series(1, 2000) g",
    "SELECT ('[' || repeat('1e131071,', 5000) || '1]')::jsonb",
    "SELECT ('[' || repeat('1E+99999,', 5000) || '1]')::json::jsonb",
    doubling("'é'", "v || v"),
    doubling("ARRAY['é']", "v || v"),
    doubling("to_jsonb(repeat('é', 1000))", "jsonb_build_array(v, v)"),
    doubling("ARRAY[repeat('é', 1000)]", "ARRAY[v[1] || v[1], v[1]]"),
  ])("54000: %s", async (text) => {
    expect((await server.measure(client, text)).state).toBe("54000");
  });

  test.for([
    [`length(repeat('x', ${VALUE_BYTES_MAX}))`, `${VALUE_BYTES_MAX}`],
    [`cardinality(array_fill(0, ARRAY[${ITEMS_MAX}]))`, `${ITEMS_MAX}`],
    ["length(upper(repeat('é😀', 5000000)))", "10000000"],
    ["length(decode(encode(convert_to(repeat('é', 5000000), 'utf8'), 'hex'), 'hex'))", "10000000"],
    ["length(string_agg(repeat('x', 1000000), ',')) FROM generate_series(1, 40)", "40000039"],
  ] as const)("within the limit: %s", async ([text, expected]) => {
    expect(await client.run(`SELECT ${text}`)).toEqual([expected]);
  });

  test("a prepared read by keys gets all its rows, also if their batch ends early", async () => {
    await client.run("CREATE TABLE k (id int PRIMARY KEY); INSERT INTO k VALUES (1), (2), (3)");
    await client.prepare("p", "SELECT repeat('x', $1 + id) FROM k WHERE id IN (1, 2, 3)", [1]);
    const rowCount = async (length: number): Promise<number> =>
      (await server.until(client.call("p", [length]))).split("\n").length;
    expect([await rowCount(1), await rowCount(5_000_000)]).toEqual([3, 3]);
  });

  test("two sub-queries that fail in one expression leave no unhandled rejection", async () => {
    const failing = "(SELECT max(1 / (g - 1)) FROM generate_series(1, 2) g)";
    expect(await client.run(`SELECT ${failing} + ${failing}`)).toEqual(["22012 division by zero"]);
  });

  test("a batch that ends early loses and repeats no row", async () => {
    const text = `SELECT count(*), sum(n), sum(length(v)) FROM
      (SELECT g n, repeat('x', g % 7 * 30000) v FROM generate_series(1, 1100) g OFFSET 0) s WHERE length(v || n) > 9`;
    const kept = Array.from({ length: 1100 }, (_, i) => i + 1).filter((g) => g % 7 > 0);
    const sum = (of: (g: number) => number): number => kept.reduce((total, g) => total + of(g), 0);
    expect(await client.run(text)).toEqual([`${kept.length}|${sum((g) => g)}|${sum((g) => (g % 7) * 30_000)}`]);
  });
});

describe("sql-budget/memory-limit: memory", () => {
  const wide = "repeat('x', 1000000) || g";
  const rows = "generate_series(1, 200) g";

  test.for(
    [
      `SELECT ${wide} v FROM ${rows} ORDER BY -g`,
      `SELECT g FROM ${rows} ORDER BY ${wide}`,
      `SELECT DISTINCT ${wide} FROM ${rows}`,
      `SELECT g, array_agg(${wide}) FROM ${rows} GROUP BY g`,
      `SELECT g, max(${wide}) FROM ${rows} GROUP BY g`,
      `SELECT mode() WITHIN GROUP (ORDER BY ${wide}) FROM ${rows}`,
      `SELECT lag(v) OVER () FROM (SELECT ${wide} v FROM ${rows} OFFSET 0) s`,
      `WITH w AS MATERIALIZED (SELECT to_jsonb(${wide}) FROM ${rows}) SELECT count(*) FROM w`,
      `SELECT ${Array.from({ length: 30 }, (_, i) => `length((SELECT repeat('x', 1000000 + ${i})))`).join(" + ")}`,
      `SELECT ${Array.from({ length: 30 }, () => wide).join(", ")} FROM ${rows}`,
    ].map((text) => [text.slice(0, 110), text] as const),
  )("work_mem does not lift the limit of a statement: %s", async ([, text]) => {
    const server = new BudgetServer({ statementBytesMax: 20 * MB, stepMs: 60_000 });
    const client = await server.connect();
    await client.run("SET work_mem = '100GB'");
    expect((await server.measure(client, text)).state).toBe("53200");
    expect([server.pool.rejections["statement-memory"], server.pool.heldBytes]).toEqual([1, 0]);
  });

  test.for([
    `INSERT INTO t SELECT g + 200 FROM ${rows} RETURNING repeat('é', 1000000) || g, g`,
    `UPDATE t SET g = g RETURNING ${wide}, g`,
    `DELETE FROM t RETURNING ${wide}, g`,
    `ALTER TABLE t ADD v text DEFAULT repeat('x', 1000000) || random()`,
  ])("a change fails long before it has computed a whole batch of large values: %s", async (text) => {
    const server = new BudgetServer({ statementBytesMax: 20 * MB, stepMs: 60_000 });
    const client = await server.connect();
    await client.run(`CREATE TABLE t (g int); INSERT INTO t SELECT g FROM ${rows}`);
    expect((await server.measure(client, text)).state).toMatch(/^(53200|54000)$/);
    expect(client.session.environment.budget.createdBytes).toBeLessThan(80 * MB);
  });

  test.for(["generate_series(1, 1000) g", "shared"])(
    "a subquery that runs once releases its CTE over %s",
    async (from) => {
      const client = await new MemoryServer().connect();
      await client.run("SET work_mem = '400kB'");
      const count = `(WITH c AS MATERIALIZED (SELECT g, repeat('x', 100) FROM ${from}) SELECT count(*) FROM c)`;
      const text = `WITH shared AS MATERIALIZED (SELECT generate_series(1, 1000) g) SELECT ${count}, ${count}, ${count}`;
      expect(await client.rows(text)).toEqual([["1000", "1000", "1000"]]);
    },
  );

  test.for(["STABLE", "VOLATILE"])("results of a %s function in FROM do not add up across rescans", async (kind) => {
    const pool = new MemoryPool({ bytesMax: 64 * MB, statementBytesMax: 6 * MB });
    const client = await new MemoryServer([], {
      pool,
      ...(kind === "VOLATILE" && { disk: new MemoryDisk() }),
    }).connect();
    await client.run(`CREATE FUNCTION big(n int) RETURNS TABLE (g int, v text) ${kind} LANGUAGE plpgsql AS $$ BEGIN
      RAISE NOTICE 'called'; RETURN QUERY SELECT i, repeat('x', 1000) FROM generate_series(1, n) i; END $$`);
    const sums = Array.from({ length: 6 }, () => "(SELECT sum(g + length(v)) + x FROM big(1000))");
    const found = await client.rows(`SELECT ${sums.join(", ")} FROM generate_series(1, 2) x`);
    expect(found).toEqual(["1500501", "1500502"].map((sum) => sums.map(() => sum)));
    if (kind === "VOLATILE") expect(client.received.notices).toHaveLength(sums.length);
    expect(pool.heldBytes).toBe(0);
  });

  test("an INSERT whose defaults are large writes more than its memory limit", async () => {
    const server = new BudgetServer({ statementBytesMax: 20 * MB, stepMs: 60_000 });
    const client = await server.connect();
    await client.run("CREATE TABLE d (g int, v text DEFAULT repeat('x', 1000000) || random())");
    expect(await client.run("INSERT INTO d (g) SELECT generate_series(1, 30)")).toEqual(["INSERT 0 30"]);
    expect(server.pool.heldBytes).toBe(0);
  });

  test("a batch of a change that ends early loses and repeats no row", async () => {
    const client = await new BudgetServer({ stepMs: 60_000 }).connect();
    const costly = (g: string): string => `length(repeat('é', 1000000 + ${g})) - 1000000`;
    await client.run(`CREATE TABLE t (g int, n int GENERATED ALWAYS AS (${costly("g")}) STORED)`);
    for (const change of ["INSERT INTO t SELECT generate_series(1, 30)", "UPDATE t SET g = g", "DELETE FROM t"]) {
      const text = `WITH c AS (${change} RETURNING ${costly("n")} v) SELECT count(*), sum(v) FROM c`;
      expect(await client.run(text)).toEqual(["30|465"]);
    }
  });

  test("a statement becomes large by its bytes too, so a few large rows may exceed the size of one call", async () => {
    const client = await new BudgetServer({ stepMs: 60_000 }).connect();
    const text = "CREATE TABLE t AS SELECT repeat('é', 400000) || g FROM generate_series(1, 24) g";
    expect(await client.run(text)).toEqual(["SELECT 24"]);
  });

  test("the writes of open transactions share the pool, until they end or are rolled back", async () => {
    const server = new BudgetServer({ bytesMax: 10 * MB, statementBytesMax: 10 * MB, stepMs: 60_000 });
    const [a, b] = [await server.connect(), await server.connect()];
    await a.run("CREATE TABLE t (v text)");
    // Small statements, because a large one sends its writes to the tablets
    const insert = "INSERT INTO t SELECT repeat('é', 50000) FROM generate_series(1, 5);".repeat(12);
    const last = async (client: typeof a, text: string): Promise<unknown> => (await client.run(text)).at(-1);
    expect(await last(a, `BEGIN; SAVEPOINT s; ${insert}`)).toBe("INSERT 0 5");
    expect(await last(b, insert)).toBe("53200 out of memory");
    await a.run("ROLLBACK TO s");
    expect([await last(b, insert), await last(a, insert)]).toEqual(["INSERT 0 5", "INSERT 0 5"]);
    await a.run("COMMIT");
    expect(server.pool.heldBytes).toBe(0);
  });

  test("open cursors of all sessions share the pool, and free it however they end", async () => {
    const server = new BudgetServer({ bytesMax: 45 * MB, statementBytesMax: 30 * MB, stepMs: 60_000 });
    const [a, b, c] = [await server.connect(), await server.connect(), await server.connect()];
    const open = `BEGIN; DECLARE c CURSOR FOR SELECT repeat('x', 10000000 + g) FROM ${rows}; MOVE 1 IN c`;
    const last = async (client: typeof a): Promise<string | undefined> => (await client.run(open)).at(-1);
    expect([await last(a), await last(b), await last(c)]).toEqual(["MOVE 1", "MOVE 1", "53200 out of memory"]);
    expect(server.pool.rejections["node-memory"]).toBe(1);
    await c.run("ROLLBACK");
    await a.run("CLOSE c");
    expect(await last(c)).toBe("MOVE 1");
    await b.session.close();
    await c.run("COMMIT");
    expect(server.pool.heldBytes).toBe(0);
  });

  test("named portals count with their parameters until they are closed", async () => {
    const server = new BudgetServer({ statementBytesMax: 25 * MB });
    const { session } = await server.connect();
    await server.until(session.prepare("p", "SELECT $1::text", []));
    const bind = (name: string): string =>
      outcomeOf(() => (session.bind(name, "p", ["é".repeat(10 * MB)]) === undefined ? "bound" : "waits"));
    expect([bind("a"), bind("b")]).toEqual(["bound", "bound"]);
    await server.until(session.closePortal("a"));
    expect([bind("c"), bind("d")]).toEqual(["bound", "53200"]);
    expect(server.pool.heldBytes).toBe(0);
  });

  test("a release after the end of its session frees nothing of other sessions", () => {
    const pool = new MemoryPool({ bytesMax: 11, statementBytesMax: 10 });
    const [a, b] = [new Budget({ pool }), new Budget({ pool })];
    a.hold(4);
    b.hold(6);
    expect(outcomeOf(() => String(a.hold(1)))).toBe("53200");
    a.release();
    a.release(4);
    expect(pool.heldBytes).toBe(6);
  });

  test("a batch that arrives after the end of its session is not charged, because nothing would release it", () => {
    const pool = new MemoryPool({ bytesMax: 10, statementBytesMax: 10 });
    const budget = new Budget({ pool });
    budget.hold(4);
    budget.close();
    budget.hold(3);
    expect(pool.heldBytes).toBe(0);
  });
});

describe("sql-budget/step-timeout: a watched call", () => {
  /** A machine that gives this thread a share of one CPU, for a call that needs `neededMs`. */
  function outcomeOn({ share = 1, neededMs = 0, isHeapLow = false, work = 1e12 }): string {
    let cpuMs = 0;
    const watchdog: Watchdog = {
      cpuMs: () => cpuMs,
      isHeapLow: () => isHeapLow,
      run(work, timeoutMs) {
        cpuMs += Math.min(neededMs, timeoutMs * share);
        return neededMs <= timeoutMs * share ? { value: work() } : undefined;
      },
    };
    const budget = new Budget({ steps: { watchdog, stepMsMax: () => 400 } });
    budget.created(50 * MB, 0);
    return outcomeOf(() => budget.watched(0, () => "done", work));
  }

  test("with an ordinary estimate is limited by its CPU time, whatever the load of the machine", () => {
    for (const share of [1, 0.9, 0.79, 0.5, 0.3, 0.1, 0.02]) {
      expect(outcomeOn({ share, neededMs: 310, work: 8e8 }), `share ${share}`).toBe("done");
      expect(outcomeOn({ share, neededMs: 500, work: 8e8 }), `share ${share}`).toBe("54000");
    }
  });

  test("with a higher estimate gets more time only on a machine that starves it", () => {
    expect(outcomeOn({ share: 0.15, neededMs: 300 })).toBe("done");
    expect(outcomeOn({ share: 0.15, neededMs: 500 })).toBe("54000");
    expect(outcomeOn({ share: 0.5, neededMs: 300 })).toBe("54000");
  });

  test("clears shared caches when it is interrupted", () => {
    const cache = clearedByInterrupts(new Set([1]));
    outcomeOn({ neededMs: 300 });
    expect(cache.size).toBe(1);
    outcomeOn({ neededMs: 500 });
    expect(cache.size).toBe(0);
  });

  test("does not start when the heap is nearly full", () => {
    expect(outcomeOn({ isHeapLow: true })).toBe("53200");
  });
});
