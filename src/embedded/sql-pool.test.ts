/** The connection pool of `node.sql` and of `connect().sql`. */
// @slow
import { afterAll, describe, expect, test } from "vitest";
import { until } from "../../test/e2e/lib/until.ts";
import { type Sql, start } from "../althing.ts";
import { CONNECTIONS_MAX, TRANSACTIONS_MAX } from "../client/sql/sql-sessions.ts";
import { connect } from "../client.ts";

const node = await start({ memory: true });
const client = await until("the node", 120_000, () => connect(node.endpoints).catch(() => undefined));
afterAll(() => client.close().then(() => node.close()));
await node.sql.exec(`
  create role reader;
  create sequence numbers;
  create function set_tenant() returns text language sql as $$ select set_config('app.tenant', 'Zoë', false) $$`);

const STATE = `select pg_backend_pid() as pid, current_user, current_setting('app.tenant', true) as tenant,
  to_regclass('scratch') as scratch, (select count(*) from pg_locks where locktype = 'advisory') as locks,
  (select count(*) from pg_prepared_statements) as prepared, (select count(*) from pg_cursors where name = 'c') as cursors`;

describe.each<[string, Sql]>([
  ["node.sql", node.sql],
  ["connect().sql", client.sql],
])("%s", (_, sql) => {
  test.each([
    "set app.tenant = 'Zoë'",
    "/* why */ SET ROLE reader;",
    "select set_config('app.tenant', 'Zoë', false)",
    "select 1 where pg_try_advisory_lock(1)",
    "create temp table scratch (id int)",
    "prepare p as select 1",
    "declare c cursor with hold for select 1",
  ])("sql-pool/no-shared-state: %s", async (text) => {
    const before = await sql.query(STATE);
    await sql.transaction(async (own) => {
      await own.query(text);
      expect(await own.query(STATE)).not.toEqual(before);
    });
    expect(await sql.query(STATE)).toEqual(before);
    await sql.exec(`${text}; select 1`);
    expect(await sql.query(STATE)).toEqual(before);
    await expect(sql.query(text)).rejects.toThrow("would end with this call");
    await expect(sql.exec(`${text}; ${text}`)).rejects.toMatchObject({ code: "0A000" });
  });

  test("sql-pool/no-shared-state: a function's setting, currval, and the lock of a failed transaction", async () => {
    const before = await sql.query(STATE);
    await sql`select set_tenant(), nextval('numbers'), 'pg_advisory_lock(1)' as pg_advisory_lock`;
    await expect(sql.transaction((own) => own.exec("select pg_advisory_lock(1); select 1 / 0"))).rejects.toThrow(
      "zero",
    );
    expect(await sql.query(STATE)).toEqual(before);
    await sql`select nextval('numbers')`;
    await expect(sql`select lastval()`).rejects.toMatchObject({ code: "55000" });
  });

  test("COPY TO STDOUT is rejected, and changes nothing", async () => {
    await sql.exec("drop table if exists copied; create table copied (n int)");
    await expect(sql.exec("copy copied to stdout")).rejects.toMatchObject({ code: "0A000" });
    await sql`insert into copied values (1)`;
    const move = "/* move */ COPY (delete from copied returning n) TO STDOUT (format csv)";
    await expect(sql.query(move)).rejects.toMatchObject({ code: "0A000" });
    await expect(sql.exec(`insert into copied values (2); ${move}`)).rejects.toMatchObject({ code: "0A000" });
    expect(await sql`select n from copied where 'a; copy copied to stdout' <> ''`).toEqual([{ n: 1 }]);
  });

  test("sql-pool/no-shared-state: a temporary replication slot", async () => {
    const slots = "select slot_name from pg_replication_slots where active";
    await sql.transaction(async (own) => {
      await own`select pg_create_logical_replication_slot('brief', 'pgoutput', true)`;
      expect(await own.query(slots)).toEqual([{ slot_name: "brief" }]);
    });
    expect(await sql`select slot_name from pg_replication_slots`).toEqual([]);
  });

  test("rejects more parameters than the protocol can count", async () => {
    await expect(sql.query("select $1", Array(65_536).fill(1))).rejects.toThrow("at most 65535");
  });

  test("a session that a timeout has closed is replaced", async () => {
    const idle = sql.transaction(async (own) => {
      const [row] = await own<{ pid: number }>`select pg_backend_pid() as pid`;
      await own`set local idle_in_transaction_session_timeout = 1`;
      await expect.poll(() => sql`select from pg_stat_activity where pid = ${row?.pid ?? 0}`).toEqual([]);
    });
    await expect(idle).rejects.toMatchObject({ name: "SqlError" });
    expect(await sql`select 1 as one`).toEqual([{ one: 1 }]);
  });

  test("transaction-slots/nested-proceed: transactions that wait for others and for statements finish", async () => {
    const allOpen = Promise.withResolvers<void>();
    let open = 0;
    const inner = () => sql.transaction(() => sql.transaction(() => sql`select 1`));
    const outer = () =>
      sql.transaction(async () => {
        if (++open === TRANSACTIONS_MAX) allOpen.resolve();
        await allOpen.promise; // sql-pool/statements-proceed
        return await Promise.all([inner(), inner()]);
      });
    expect(await Promise.all(Array.from({ length: CONNECTIONS_MAX }, outer))).toHaveLength(CONNECTIONS_MAX);
  });
});
