/** The PostgreSQL and MariaDB resources with their real drivers, query builders and servers, and with bad input. */
import { sql as fragment } from "drizzle-orm";
import { drizzle as drizzleMysql } from "drizzle-orm/mysql2";
import { drizzle as drizzlePostgres } from "drizzle-orm/node-postgres";
import { Kysely, MysqlDialect, PostgresDialect } from "kysely";
import { type PoolConnection as CallbackConnection, createPool as createCallbackPool } from "mysql2";
import mysql from "mysql2/promise";
import pg from "pg";
import Cursor from "pg-cursor";
import { afterAll, beforeAll, describe, expect, expectTypeOf, onTestFinished, test } from "vitest";
import { start } from "../../../src/althing.ts";
import { PostgresServer } from "../../../src/host/postgres/testing/postgres-server.ts";
import { startMariadb } from "../../../src/saga/participant/testing/mariadb-server.ts";
import { formatXid } from "../../../src/tm/xid.ts";
import {
  mysqlResource,
  openTransactionManager,
  postgresResource,
  type Resource,
} from "../../../src/two-phase-commit.ts";
import { describeWithNeeds } from "../lib/faults/needs.ts";
import {
  type BankName,
  type Banks,
  bankNames,
  bankNeeds,
  type Client,
  deposit,
  type Link,
  link,
  startBanks,
} from "../lib/two-phase/banks.ts";

let banks: Banks;
let node: Awaited<ReturnType<typeof start>>;

const open = <R extends Readonly<Record<string, Resource>>>(resources: R) =>
  openTransactionManager({ resources, log: node, onEvent: () => undefined });

const call = { signal: new AbortController().signal, timeoutMs: 120_000 };
let sequence = 0;
const newXid = (): string => formatXid(`00000000-0000000100000000-${String(++sequence).padStart(10, "0")}`, 0);

/** A resource that the test drives without a manager. */
async function direct(url: string, options?: Parameters<typeof link>[1]): Promise<Link & Required<Resource<Client>>> {
  const made = link(url, options);
  await made.resource.identify?.(call);
  const get = (target: Link, name: PropertyKey): unknown => {
    const member: unknown = Reflect.get(made.resource, name);
    return typeof member === "function" ? member.bind(made.resource) : Reflect.get(target, name);
  };
  return new Proxy(made, { get }) as Link & Required<Resource<Client>>;
}

/** Begins a branch that deposits 1 in a new account. */
async function depositIn(resource: Required<Resource<Client>>) {
  const [xid, account] = [newXid(), banks.newAccount()];
  const client = await resource.begin(xid, call);
  await client.query(deposit(account));
  return { xid, account, client };
}

const expectBalance = (name: BankName, account: number, balance: number) =>
  expect.poll(() => banks[name].balance(account)).toBe(balance);

const sleeps = { postgres: "select pg_sleep(600)", mariadb: "select sleep(600)" } as const;
const activity = {
  postgres: "select 1 from pg_stat_activity where query like 'select pg_sleep%'",
  mariadb: "select 1 from information_schema.processlist where info like 'select sleep%'",
} as const;

function eachDatabase(name: BankName): void {
  test("resource/witness-decides: another process learns how each branch has ended", async () => {
    await using owner = await direct(banks[name].url);
    await using other = await direct(banks[name].url);
    expect(await other.identify(call)).toBe(await owner.identify(call));
    const [twoPhase, onePhase, late] = [await depositIn(owner), await depositIn(owner), await depositIn(owner)];
    expect(await owner.prepare(twoPhase.xid, call)).toBe("prepared");
    expect([...(await other.recover(call))]).toMatchObject([{ xid: twoPhase.xid }]);
    expect(await owner.commit(twoPhase.xid, call)).toBe("committed");
    expect(await other.commit(twoPhase.xid, call)).toBe("committed");
    expect(await other.rollback(twoPhase.xid, call)).toBe("committed");
    await owner.commitOnePhase(onePhase.xid, call);
    expect(await other.rollback(onePhase.xid, call)).toBe("committed-one-phase");
    expect(await other.commit(newXid(), call)).toBe("rolled-back");
    expect(await other.rollback(late.xid, call)).toBe("rolled-back");
    await expect(owner.prepare(late.xid, call)).rejects.toThrow("another manager has already rolled it back");
    expect(await owner.rollback(late.xid, call)).toBe("rolled-back");
    await expectBalance(name, late.account, 0);
  });

  test("prune() deletes a range of several batches, concurrent with a prepared branch", async () => {
    await using resource = await direct(banks[name].url, { witnessTable: "pruned" });
    const [before, from] = [newXid(), newXid()];
    const xids = [before, from, ...Array.from({ length: 2_200 }, newXid)];
    await resource.query(`insert into pruned (xid, state) values ${xids.map((xid) => `('${xid}', 'done')`).join()}`);
    const { xid: to } = await depositIn(resource);
    await resource.prepare(to, call);
    await resource.prune({ from, to }, call);
    await resource.commit(to, call);
    const left = await resource.query("select xid from pruned order by xid");
    expect(left.flat().map(String)).toEqual([before, to, "identity"]);
  });

  test("recover() leaves out the branches of the server's other databases", async () => {
    await banks[name].query("create database other");
    await using resource = await direct(banks[name].url);
    await using other = await direct(banks[name].url.replace(/\w+$/, "other"));
    const { xid } = await depositIn(resource);
    await resource.prepare(xid, call);
    expect(await other.recover(call)).toEqual([]);
    expect(await other.identify(call)).not.toBe(await resource.identify(call));
    await resource.rollback(xid, call);
  });

  test("resource/keeps-connection, resource/clean-release: a pool of one serves concurrent transactions", async () => {
    await using postgres = link(banks.postgres.url, { connections: 1, isolation: "serializable" });
    await using mariadb = link(banks.mariadb.url, { connections: 1, isolation: "read committed" });
    await using tm = await open({ postgres: postgres.resource, mariadb: mariadb.resource });
    const account = banks.newAccount();
    const show = { postgres: "show lock_timeout", mariadb: "select @@innodb_lock_wait_timeout, @@wait_timeout" }[name];
    const transfer = (fails: boolean) =>
      tm.run(async (tx) => {
        for (const each of bankNames) await (await tx.use(each)).query(deposit(account));
        if (fails) throw new Error("no");
      });
    await Promise.allSettled([false, true, false, true, false].map(transfer));
    expect(await banks[name].balance(account)).toBe(3);
    expect(await { postgres, mariadb }[name].query(show)).toEqual(await banks[name].query(show));
  });

  test("resource/spare-connection: a branch is finished while the whole pool waits for its lock", async () => {
    await using owner = await direct(banks[name].url);
    await using other = await direct(banks[name].url, { connections: 2 });
    const { xid, account } = await depositIn(owner);
    await owner.prepare(xid, call);
    owner.detach(xid);
    const blocked = Promise.all([1, 2, 3].map(() => other.query(deposit(account))));
    const bounded = { signal: AbortSignal.timeout(30_000) };
    expect([...(await other.recover(bounded))]).toMatchObject([{ xid }]);
    expect(await other.commit(xid, bounded)).toBe("committed");
    await blocked;
    await expectBalance(name, account, 4);
  });

  test("resource/stays-inside: a client fails after its transaction, and sends nothing", async () => {
    await using only = link(banks[name].url);
    await using tm = await open({ only: only.resource });
    const account = banks.newAccount();
    const { value } = await tm.run(async (tx) => ({ client: await tx.use("only") }));
    await expect(value.client.query(deposit(account))).rejects.toThrow("its transaction has ended");
    expect(await banks[name].balance(account)).toBe(0);
  });

  test("resource/awaited-work: a function that returns before its statement changes nothing", async () => {
    await using only = link(banks[name].url);
    await using tm = await open({ only: only.resource });
    const account = banks.newAccount();
    const run = tm.run(async (tx) => {
      const client = await tx.use("only");
      await client.query(deposit(account));
      client.query(deposit(account)).catch(() => undefined);
    });
    await expect(run).rejects.toThrow(/add the missing await.*Nothing was changed/);
    await expectBalance(name, account, 0);
  });

  test.each(["commit", "rollback", "begin"])("resource/manager-decides: %s fails the transaction", async (command) => {
    await using only = link(banks[name].url);
    await using tm = await open({ only: only.resource });
    const account = banks.newAccount();
    const run = tm.run(async (tx) => {
      const client = await tx.use("only");
      await client.query(deposit(account));
      await client.query(command).catch(() => undefined);
    });
    await expect(run).rejects.toThrow(/the transaction manager begins and ends it.*Nothing was changed/);
    await expectBalance(name, account, 0);
  });

  test("a rollback ends the statement in flight, and releases its locks", async () => {
    await using resource = await direct(banks[name].url);
    const { xid, account, client } = await depositIn(resource);
    const sleeping = client.query(sleeps[name]).catch((error: unknown) => error);
    await expect.poll(() => banks[name].query(activity[name])).toHaveLength(1);
    expect(await resource.rollback(xid, call)).toBe("rolled-back");
    expect(await sleeping).toBeInstanceOf(Error);
    await expectBalance(name, account, 0);
  });

  test("a rollback does not end an unrelated session that has the id of its own", async () => {
    await using resource = await direct(banks[name].url);
    await using stranger = await direct(banks[name].url, { connections: 1 });
    const ownId = name === "postgres" ? "select pg_backend_pid()" : "select connection_id()";
    const xid = newXid();
    const client = await resource.begin(xid, call);
    const [[id] = []] = await stranger.query(ownId);
    Object.assign(name === "postgres" ? client : (Reflect.get(client, "connection") as object), {
      processID: id,
      threadId: id,
    });
    const sleep = name === "postgres" ? "select pg_sleep(1)" : "select sleep(1)";
    await client.query(sleep.replace("1", "0.3")); // a restart takes longer
    const unrelated = stranger.query(sleep);
    const interrupted = Promise.resolve(client.query(sleep)).catch(() => undefined);
    expect(await resource.rollback(xid, call)).toBe("rolled-back");
    await Promise.all([unrelated, interrupted]);
    expect(await stranger.query(ownId)).toEqual([[id]]);
  });

  test("a transaction that outlives its deadline, or a lock timeout, changes nothing", async () => {
    await using only = link(banks[name].url, { lockTimeoutMs: 50 });
    await using holder = await direct(banks[name].url);
    await using tm = await open({ only: only.resource });
    const { xid, account } = await depositIn(holder);
    const blocked = tm.run(async (tx) => await (await tx.use("only")).query(deposit(account)));
    await expect(blocked).rejects.toThrow(/lock (wait )?timeout/i);
    await holder.rollback(xid, call);
    const late = tm.run(
      async (tx) => {
        await (await tx.use("only")).query(deposit(account));
        await new Promise(() => undefined);
      },
      { timeoutMs: 200 },
    );
    await expect(late).rejects.toThrow(/deadline has passed.*Nothing was changed; retry it, or raise timeoutMs/);
    await expectBalance(name, account, 0);
  });

  test("a pool that closes meanwhile aborts the transaction in the other database", async () => {
    await using postgres = link(banks.postgres.url);
    await using mariadb = link(banks.mariadb.url);
    await using tm = await open({ postgres: postgres.resource, mariadb: mariadb.resource });
    const [account, other] = [banks.newAccount(), name === "postgres" ? "mariadb" : "postgres"] as const;
    const run = tm.run(async (tx) => {
      await (await tx.use(other)).query(deposit(account));
      await { postgres, mariadb }[name][Symbol.asyncDispose]();
      await tx.use(name);
    });
    await expect(run).rejects.toThrow(new RegExp(`resource ${name} could not begin.*pool.*Nothing was changed`, "i"));
    await expectBalance(other, account, 0);
  });

  test("a missing database is a configuration error", async () => {
    await using missing = link(banks[name].url.replace(/\w+$/, "missing"));
    await expect(missing.resource.identify?.(call)).rejects.toMatchObject({ code: "CONFIG_INVALID" });
  });
}

function postgresOnly(): void {
  test("a branch that only reads is not prepared, but one that writes through a function is", async () => {
    await using resource = await direct(banks.postgres.url, { isolation: "repeatable read" });
    const account = banks.newAccount();
    await resource.query(`create function pay() returns void language sql as '${deposit(account)}'`);
    const [reader, writer] = [newXid(), newXid()];
    const level = await (await resource.begin(reader, call)).query("show transaction_isolation");
    expect(level).toMatchObject({ rows: [{ transaction_isolation: "repeatable read" }] });
    await (await resource.begin(writer, call)).query("select pay()");
    expect(await resource.isReadOnly(writer, call)).toBe(false);
    expect([await resource.prepare(reader, call), await resource.prepare(writer, call)]).toEqual([
      "read-only",
      "prepared",
    ]);
    await resource.commit(writer, call);
    expect(await banks.postgres.balance(account)).toBe(1);
  });

  test.each(["prepare", "commitOnePhase"] as const)(
    "resource/checked-tag: %s() after a failed statement",
    async (step) => {
      await using resource = await direct(banks.postgres.url);
      const { xid, account, client } = await depositIn(resource);
      await client.query("select 1 / 0").catch(() => undefined);
      await expect(resource[step](xid, call)).rejects.toThrow("one of its statements has failed");
      expect(await resource.rollback(xid, call)).toBe("rolled-back");

      // Without the witness's INSERT, which fails first, the server reports success with the tag ROLLBACK.
      const pool = new pg.Pool({ connectionString: banks.postgres.url });
      pool.on("connect", (raw) => {
        const query = raw.query.bind(raw);
        const withoutWitness = (config: pg.QueryConfig) =>
          query({ ...config, text: config.text.replace(/^INSERT.*?; (?=PREPARE|COMMIT)/, "") });
        Object.assign(raw, { query: withoutWitness });
      });
      const bare = postgresResource(pool) as Required<Resource<pg.PoolClient>>;
      await bare.identify(call);
      const second = await bare.begin(xid, call);
      await second.query({ text: deposit(account) });
      await second.query({ text: "select 1 / 0" }).catch(() => undefined);
      await expect(bare[step](xid, call)).rejects.toThrow('the command tag "ROLLBACK"');
      await bare.rollback(xid, call);
      await pool.end();
    },
  );

  test("a branch that has changed its role is finished by a user who is no superuser", async () => {
    await banks.postgres.query(`create role tenant; create role app login noinherit in role tenant;
      grant all on accounts, althing_witness to tenant, app`);
    const url = Object.assign(new URL(banks.postgres.url), { username: "app" });
    await using resource = await direct(url.href, { connections: 1 });
    const { xid, account, client } = await depositIn(resource);
    await client.query("set local role tenant");
    await resource.prepare(xid, call);
    expect(await resource.commit(xid, call)).toBe("committed");
    expect(await resource.query("select current_user")).toEqual([["app"]]);
    await expectBalance("postgres", account, 1);
  });

  test("a branch that calls pg_notify() does not commit with its vote", async () => {
    await using resource = await direct(banks.postgres.url);
    const xid = newXid();
    await (await resource.begin(xid, call)).query("select pg_notify('paid', '1')");
    await expect(resource.prepare(xid, call)).rejects.toThrow(/cannot PREPARE.*NOTIFY/);
    expect(await resource.rollback(xid, call)).toBe("rolled-back");
  });

  test("resource/hidden-effects: nor does one that notifies or writes a foreign table in a function or a view", async () => {
    await banks.postgres.query("create database hidden");
    const url = new URL("hidden", banks.postgres.url);
    await using resource = await direct(url.href);
    const voteAfter = async (statement: string): Promise<unknown> => {
      const xid = newXid();
      await (await resource.begin(xid, call)).query(statement);
      const vote = await Promise.resolve(resource.prepare(xid, call)).catch((error: unknown) => String(error));
      await resource.rollback(xid, call);
      return vote;
    };
    await resource.query(`create table near (id int); create view loud as select pg_notify('paid', '1')::text;
      create extension postgres_fdw; create server here foreign data wrapper postgres_fdw
        options (host '${url.hostname}', port '${url.port}', dbname 'hidden', connect_timeout '10');
      create user mapping for current_user server here options (user '${url.username}');
      create foreign table far (id int) server here options (table_name 'near')`);
    expect(await voteAfter("select from far; delete from near")).toBe("read-only");
    expect(await voteAfter("select * from loud")).toMatch(/cannot PREPARE.*NOTIFY/);
    expect(await voteAfter("with added as (insert into far values (1)) select")).toMatch(/cannot PREPARE.*foreign/);
    await resource.query("create function tell() returns void language plpgsql as 'begin notify paid; end'");
    expect(await voteAfter("select tell()")).toMatch(/cannot PREPARE.*NOTIFY/);
    expect(await voteAfter("select 1")).toBe("prepared");
    expect(await voteAfter("set transaction read only")).toBe("read-only");
    expect(await resource.query("select id from near")).toEqual([]);
  });

  test("a branch with a new holdable cursor does not commit with its vote, because COMMIT runs the query", async () => {
    await using resource = await direct(banks.postgres.url, { connections: 1 });
    await resource.query("declare earlier cursor with hold for select 1");
    const [reader, holder] = [newXid(), newXid()];
    await (await resource.begin(reader, call)).query("declare plain cursor for select 1");
    expect(await resource.prepare(reader, call)).toBe("read-only");
    await (await resource.begin(holder, call)).query("declare held cursor with hold for select 1");
    await expect(resource.prepare(holder, call)).rejects.toThrow(/cannot PREPARE.*WITH HOLD/);
    expect(await resource.rollback(holder, call)).toBe("rolled-back");
  });

  test.each(["commit", "rollback and chain", "rollback; begin", "rollback; begin; select '; rollback to a; '"])(
    "a hidden %s is a heuristic outcome",
    async (end) => {
      await using resource = await direct(banks.postgres.url);
      const { xid, client } = await depositIn(resource);
      await client.query("set local standard_conforming_strings = off");
      await client.query(`select '\\''; ${end}; select ''`);
      await expect(resource.prepare(xid, call)).rejects.toThrow("the transaction manager begins and ends it");
      expect(await resource.rollback(xid, call)).toBe("unknown");
    },
  );

  test("a rollback ends a session that holds the witness and has not prepared", async () => {
    await using owner = await direct(banks.postgres.url);
    await using other = await direct(banks.postgres.url);
    await owner.query(`create table slow (id int);
      create function stall() returns trigger language plpgsql as 'begin perform pg_sleep(600); end';
      create constraint trigger stall after insert on slow initially deferred for each row execute function stall()`);
    const { xid, account, client } = await depositIn(owner);
    await client.query("insert into slow values (1)");
    const preparing = Promise.resolve(owner.prepare(xid, call)).catch((error: unknown) => error);
    await expect.poll(() => other.query("select 1 from pg_stat_activity where wait_event = 'PgSleep'")).toHaveLength(1);
    expect(await other.rollback(xid, call)).toBe("rolled-back");
    expect(await preparing).toMatchObject({ code: "57P01" });
    expect(await owner.rollback(xid, call)).toBe("rolled-back");
    await expectBalance("postgres", account, 0);
  });

  test("max_prepared_transactions = 0 names the setting, at the start and after a restart", async () => {
    const { postgresServer } = banks;
    await using earlier = await direct(banks.postgres.url);
    await postgresServer.stop();
    postgresServer.settings = { ...postgresServer.settings, max_prepared_transactions: 0 };
    await postgresServer.start();
    const next = /max_prepared_transactions.*set it to at least max_connections, and restart/;
    await expect(earlier.identify(call)).rejects.toThrow(next);
    const { xid, account } = await depositIn(earlier);
    await expect(earlier.prepare(xid, call)).rejects.toThrow(next);
    expect(await earlier.rollback(xid, call)).toBe("rolled-back");
    await expectBalance("postgres", account, 0);
  });
}

function mariadbOnly(): void {
  test("a statement that the driver has rejected does not count as unawaited", async () => {
    const pool = mysql.createPool(banks.mariadb.url);
    await using _ = { [Symbol.asyncDispose]: () => pool.end() };
    await using tm = await open({ only: mysqlResource(pool) });
    const account = banks.newAccount();
    await tm.run(async (tx) => {
      const client = await tx.use("only");
      await expect(client.execute("select ?", [undefined as never])).rejects.toThrow("undefined");
      await client.query(deposit(account));
    });
    await expectBalance("mariadb", account, 1);
  });

  test("resource/manager-decides: an XA statement is not sent, and fails the branch", async () => {
    await using resource = await direct(banks.mariadb.url);
    let name = "";
    resource.onStatement = (text) => {
      name = /^XA START (.*)/.exec(text)?.[1] ?? name;
    };
    const { xid, account, client } = await depositIn(resource);
    for (const statement of [`/* a tag */ xa end ${name}`, `xa commit ${name} one phase`])
      await expect(client.query(statement)).rejects.toThrow("Cannot run XA in a branch");
    expect(await resource.rollback(xid, call)).toBe("rolled-back");
    await expectBalance("mariadb", account, 0);
  });

  test.each([false, true])(
    "a rollback reports writes to a table without transactions; prepared: %s",
    async (isPrepared) => {
      await using resource = await direct(banks.mariadb.url);
      await resource.query("create table if not exists plain (id int) engine = MyISAM");
      const { xid, client } = await depositIn(resource);
      await client.query("insert into plain values (1)");
      if (isPrepared) await resource.prepare(xid, call);
      expect(await resource.rollback(xid, call)).toBe("mixed");
    },
  );

  test("row 14: a read-only server is rejected", async () => {
    await using replica = link(banks.mariadb.url);
    await banks.mariadb.query("set global read_only = on");
    const error: unknown = await Promise.resolve(replica.resource.identify?.(call)).catch((thrown: unknown) => thrown);
    await banks.mariadb.query("set global read_only = off");
    expect(error).toMatchObject({ code: "CONFIG_INVALID", message: expect.stringContaining("to the primary") });
  });

  test("a pool with autocommit off finishes the branch of another process", async () => {
    await using owner = await direct(banks.mariadb.url);
    await using other = await direct(banks.mariadb.url, { connections: 1 });
    await other.query("set autocommit = 0");
    const { xid, account } = await depositIn(owner);
    await owner.prepare(xid, call);
    owner.detach(xid);
    expect(await other.commit(xid, call)).toBe("committed");
    expect(await other.query("select @@autocommit")).toEqual([[0]]);
    await expectBalance("mariadb", account, 1);
  });

  test.each(["CHAIN", "RELEASE"])("resource/clean-release: recovery ignores completion_type = %s", async (type) => {
    await using owner = await direct(banks.mariadb.url);
    await using other = await direct(banks.mariadb.url, { connections: 1 });
    await other.query(`set completion_type = '${type}'`);
    const { xid, account } = await depositIn(owner);
    await owner.prepare(xid, call);
    expect(await other.commit(xid, call)).toBe("committed");
    expect(await other.query("select @@in_transaction, @@completion_type")).toEqual([[0, type]]);
    await expectBalance("mariadb", account, 1);
  });

  test("recovery ends the holder of a branch, whatever the pool's isolation level", async () => {
    await using owner = await direct(banks.mariadb.url);
    await using other = await direct(banks.mariadb.url, { connections: 1 });
    await other.query("set session transaction isolation level read uncommitted");
    const { xid, account } = await depositIn(owner);
    await owner.prepare(xid, call);
    expect(await other.commit(xid, call)).toBe("committed");
    await expectBalance("mariadb", account, 1);
  });

  test("row 16: the victim of a deadlock votes no, even if the application ignores the error", async () => {
    await using resource = await direct(banks.mariadb.url);
    const [first, second] = [await depositIn(resource), await depositIn(resource)];
    const crossed = [first.client.query(deposit(second.account)), second.client.query(deposit(first.account))];
    const [{ status } = { status: "" }] = await Promise.allSettled(crossed);
    const [victim, winner] = status === "rejected" ? [first, second] : [second, first];
    await expect(resource.prepare(victim.xid, call)).rejects.toMatchObject({ errno: 1213 });
    expect(await resource.rollback(victim.xid, call)).toBe("rolled-back");
    await resource.commitOnePhase(winner.xid, call);
    for (const { account } of [first, second]) await expectBalance("mariadb", account, 1);
  });

  test.each([
    ["innodb-snapshot-isolation", "commit", 1020],
    ["innodb-rollback-on-timeout", "do 0", 1205],
  ])("with %s, the error that rolled back a branch is also that of its next statement", async (flag, last, errno) => {
    const server = await startMariadb("bank", [`--${flag}`]);
    onTestFinished(() => server.stop());
    await using other = link(server.url, { connections: 1 });
    await other.query("create table accounts (id int primary key, balance int not null) select 1 id, 0 balance");
    await using resource = await direct(server.url);
    const xid = newXid();
    const client = await resource.begin(xid, call);
    for (const sql of ["set innodb_lock_wait_timeout = 0", "select * from accounts"]) await client.query(sql);
    for (const sql of ["begin", deposit(1), last]) await other.query(sql);
    await expect(client.query(deposit(1))).rejects.toMatchObject({ errno });
    await expect(client.query("select * from accounts")).rejects.toMatchObject({ errno });
    await expect(resource.prepare(xid, call)).rejects.toMatchObject({ errno });
    expect(await resource.rollback(xid, call)).toBe("rolled-back");
  });
}

interface Schema {
  readonly accounts: { readonly id: number; readonly balance: number };
}

async function withEveryClientApi(): Promise<void> {
  const pgPool = new pg.Pool({ connectionString: banks.postgres.url });
  const promises = mysql.createPool({ uri: banks.mariadb.url, rowsAsArray: true, namedPlaceholders: true });
  const callbacks = createCallbackPool(banks.mariadb.url);
  const tm = await open({
    postgres: postgresResource(pgPool),
    promises: mysqlResource(promises),
    callbacks: mysqlResource(callbacks),
  });
  const [first, second] = [banks.newAccount(), banks.newAccount()];
  const add = (db: Kysely<Schema>, id: number) =>
    db
      .updateTable("accounts")
      .set((it) => ({ balance: it("balance", "+", 1) }))
      .where("id", "=", id)
      .execute();
  const transfer = (fails: boolean) =>
    tm.run(async (tx) => {
      const client = await tx.use("postgres");
      expectTypeOf(client).toEqualTypeOf<pg.PoolClient>();
      await drizzlePostgres(client).execute(fragment.raw(deposit(first)));
      const pool = { connect: async () => client, end: async () => undefined, options: {} };
      await add(new Kysely<Schema>({ dialect: new PostgresDialect({ pool }) }), first);
      await new Promise((resolve) => client.query(deposit(first), resolve));
      const cursor = client.query(new Cursor("select 1"));
      await cursor.read(1);
      await cursor.close();

      const connection = await tx.use("promises");
      expectTypeOf(connection).toEqualTypeOf<mysql.PoolConnection>();
      await drizzleMysql(connection).execute(fragment.raw(deposit(first)));
      await connection.execute(deposit(first));
      const statement = await connection.prepare(deposit(first));
      await statement.execute([]);

      const core = await tx.use("callbacks");
      expectTypeOf(core).toEqualTypeOf<CallbackConnection>();
      const getConnection = (done: (error: unknown, it: CallbackConnection) => void) => done(null, core);
      await add(
        new Kysely<Schema>({ dialect: new MysqlDialect({ pool: { getConnection, end: () => undefined } }) }),
        second,
      );
      if (fails) throw new Error("no");
      return { statement, connection, client };
    });
  await expect(transfer(true)).rejects.toThrow(/^no$/);
  const { statement, connection, client } = (await transfer(false)).value;
  for (const late of [() => statement.execute([]), () => connection.reset(), () => client.end()])
    await expect(late()).rejects.toThrow("its transaction has ended");
  await expectBalance("postgres", first, 3);
  await expectBalance("mariadb", first, 3);
  await expectBalance("mariadb", second, 1);
  await tm.close();
  await Promise.all([pgPool.end(), promises.end(), callbacks.promise().end()]);
}

async function withAsynchronousCommits(): Promise<void> {
  // No background process writes the WAL before the crash.
  const idle = { wal_writer_delay: "10s", bgwriter_lru_maxpages: 0, autovacuum: "off" };
  const server = await PostgresServer.start({
    settings: { ...idle, max_prepared_transactions: 5, synchronous_commit: "off" },
  });
  onTestFinished(() => server.close());
  const crash = (): Promise<void> => server.kill().then(() => server.start());
  const [committed, aborted] = [newXid(), newXid()];
  {
    await using resource = await direct(server.url);
    await resource.query("create table orders (id int)");
    await (await resource.begin(committed, call)).query("insert into orders values (1)");
    await resource.commitOnePhase(committed, call);
    await crash();
  }
  {
    await using resource = await direct(server.url);
    expect(await resource.query("select id from orders")).toEqual([[1]]);
    expect(await resource.rollback(aborted, call)).toBe("rolled-back");
    await crash();
  }
  await using resource = await direct(server.url);
  await (await resource.begin(aborted, call)).query("insert into orders values (2)");
  await expect(resource.prepare(aborted, call)).rejects.toThrow("another manager has already rolled it back");
  await resource.rollback(aborted, call);
}

describeWithNeeds("SQL resources", bankNeeds, () => {
  beforeAll(async () => {
    [node, banks] = await Promise.all([start({ memory: true }), startBanks()]);
  });
  afterAll(async () => {
    await node?.close();
    await banks?.[Symbol.asyncDispose]();
  });
  test("promises, callbacks, cursors, Drizzle and Kysely all run inside the branch", withEveryClientApi);
  test("decisions survive a crash of PostgreSQL with synchronous_commit = off", withAsynchronousCommits);
  describe.each(bankNames)("%s", eachDatabase);
  describe("mariadb", mariadbOnly);
  describe("postgres", postgresOnly); // last, because it disables prepared transactions
});
