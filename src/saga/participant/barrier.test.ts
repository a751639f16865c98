/** The barrier in real databases, with the npm packages that services use. */
import { once } from "node:events";
import { Kysely, MysqlDialect, type MysqlPoolConnection, sql } from "kysely";
import type { Connection as CallbackConnection } from "mysql2";
import { createPool, type Pool as MysqlPool, type PoolConnection, type RowDataPacket } from "mysql2/promise";
import { Pool, type PoolClient } from "pg";
import Cursor from "pg-cursor";
import { afterAll, beforeAll, describe, expect, it, vi } from "vitest";
import { postgresBinDirectory, sharedPostgres } from "../../host/postgres/testing/postgres-server.ts";
import { whenInstalled } from "../../host/postgres/testing/when-installed.ts";
import type { BranchOp } from "../http/branch-protocol.ts";
import type { Barrier, Passed } from "./barrier.ts";
import { mysqlBarrier, mysqlBarrierTable } from "./mysql-barrier.ts";
import { pgBarrier, pgBarrierTable } from "./pg-barrier.ts";
import { hasMariadb, type MariadbServer, startMariadb } from "./testing/mariadb-server.ts";

/** A server may take long to start on a busy machine. */
const START_MS = 180_000;

interface Service {
  pass(branch: string, op: BranchOp, failure?: "throws" | "swallows" | "does not await"): Promise<Passed>;
  effects(): Promise<readonly string[]>;
}

/** Each effect is a row; `run` is the connection's way to change something. */
function serviceOf<C>(
  barrier: Barrier<C>,
  run: (db: C, text: string) => Promise<unknown>,
  effects: () => Promise<readonly string[]>,
): Service {
  const insertLater = async (db: C): Promise<void> => {
    for (const what of ["debit", "credit", "fee"]) {
      await new Promise((resolve) => process.nextTick(resolve));
      await run(db, `insert into effect (what) values ('${what}')`);
    }
  };
  return {
    effects,
    pass: (branch, op, failure) =>
      barrier.pass({ run: "r".repeat(200), branch, op }, async (db) => {
        await run(db, `insert into effect (what) values ('${op} ${branch}')`);
        if (failure === "throws") throw new Error("no");
        if (failure === "swallows") await run(db, "insert into nowhere values (1)").catch(() => undefined);
        if (failure === "does not await") void insertLater(db);
        return { receipt: branch };
      }),
  };
}

function behaves(service: () => Service): void {
  it("barrier/action-once: does an action once, also when it is asked for twice at the same time, and gives the first response again", async () => {
    const both = await Promise.all([service().pass("a", "action"), service().pass("a", "action")]);
    expect(both.map(({ type }) => type).toSorted()).toEqual(["done", "repeated"]);
    for (const passed of both) expect(passed).toMatchObject({ value: { receipt: "a" } });
    expect(await service().pass("a", "compensate")).toMatchObject({ type: "done" });
    expect(await service().pass("a", "compensate")).toMatchObject({ type: "repeated" });
    expect(await service().effects()).toEqual(["action a", "compensate a"]);
  });
  it("barrier/late-action: has nothing to undo before the action, and rejects the action afterwards", async () => {
    expect(await service().pass("b", "compensate")).toEqual({ type: "empty" });
    expect(await service().pass("b", "action")).toEqual({ type: "late" });
    expect(await service().pass("b", "compensate")).toEqual({ type: "repeated", value: undefined });
    expect(await service().effects()).toEqual(["action a", "compensate a"]);
  });
  it("barrier/action-once: forgets an action that failed, so that the next attempt does it", async () => {
    await expect(service().pass("c", "action", "throws")).rejects.toThrow("no");
    expect(await service().pass("c", "action")).toMatchObject({ type: "done" });
    expect(await service().effects()).toEqual(["action a", "compensate a", "action c"]);
  });
  it("tells branches apart that differ in upper case, an accent or a space at the end", async () => {
    for (const branch of ["e", "E", "e ", "é"]) {
      expect(await service().pass(branch, "action"), branch).toMatchObject({
        type: "done",
        value: { receipt: branch },
      });
    }
  });
  it("commits all statements of a function that the action has not awaited", async () => {
    expect(await service().pass("k", "action", "does not await")).toMatchObject({ type: "done" });
    expect((await service().effects()).slice(-4)).toEqual(["action k", "debit", "credit", "fee"]);
  });
}

whenInstalled(postgresBinDirectory !== undefined, "pgBarrier() (PostgreSQL 17)", () => {
  describe("pgBarrier()", () => {
    let pool: Pool;
    let service: Service;
    beforeAll(async () => {
      pool = new Pool({ connectionString: (await sharedPostgres()).url });
      await pool.query(
        `drop table if exists effect, saga_barrier; create table effect (id serial, what text); ${pgBarrierTable()}`,
      );
      const effects = async (): Promise<readonly string[]> =>
        (await pool.query<{ readonly what: string }>("select what from effect order by id")).rows.map(
          ({ what }) => what,
        );
      service = serviceOf(pgBarrier(pool), (db: PoolClient, text) => db.query(text), effects);
    }, START_MS);
    afterAll(() => pool.end());
    behaves(() => service);
    it("says so when a failed statement was swallowed, because then nothing was committed", async () => {
      await expect(service.pass("d", "action", "swallows")).rejects.toThrow(/aborted/);
      expect(await service.effects()).not.toContain("action d");
    });
    it("saga-tx/open-cursor: commits an action only if it has closed its cursor", async () => {
      const pass = (closes: boolean): Promise<Passed> =>
        pgBarrier(pool).pass({ run: "r", branch: "cursor", op: "action" }, async (db) => {
          const cursor = db.query(new Cursor("select generate_series(1, 10)"));
          await cursor.read(1);
          if (closes) process.nextTick(() => void cursor.close()); // as Knex does after a `break`
        });
      await expect(pass(false)).rejects.toThrow("left a cursor open");
      expect(await pass(true)).toMatchObject({ type: "done" });
    });
    it("commits an action after pg has called a callback twice", async () => {
      const passing = pgBarrier(pool).pass({ run: "r", branch: "twice", op: "action" }, async (db) => {
        await new Promise((resolve) => db.query("select $1::json", [{ unserializable: 1n }], resolve));
      });
      expect(await passing).toMatchObject({ type: "done" });
    });
    it("commits nothing if the action leaves an endless loop of statements behind", async () => {
      const passing = pgBarrier(pool).pass({ run: "r", branch: "loop", op: "action" }, (db) => {
        const repeat = (): void => void db.query("select 1").then(repeat, () => undefined);
        repeat();
      });
      await expect(passing).rejects.toThrow("add the missing await");
    });
    it("saga-tx/stays-inside: does not mark an action as done that runs COMMIT and then fails", async () => {
      const committing = pgBarrier(pool).pass({ run: "r".repeat(200), branch: "f", op: "action" }, async (db) => {
        await db.query("commit");
        throw new Error("a transient failure");
      });
      await expect(committing).rejects.toThrow("Cannot run COMMIT");
      expect(await service.pass("f", "action")).toMatchObject({ type: "done" });
    });
  });
});

function kyselyOf({ connection }: PoolConnection): Kysely<unknown> {
  const getConnection = (done: (error: unknown, it: MysqlPoolConnection) => void): void =>
    done(null, connection as unknown as MysqlPoolConnection);
  return new Kysely({ dialect: new MysqlDialect({ pool: { getConnection, end: () => undefined } }) });
}

whenInstalled(hasMariadb, "mysqlBarrier() (MariaDB, Debian: mariadb-server-core)", () => {
  describe("mysqlBarrier()", () => {
    let server: MariadbServer;
    let pool: MysqlPool;
    let service: Service;
    beforeAll(async () => {
      server = await startMariadb();
      pool = createPool(server.url);
      await pool.query("create table effect (id integer auto_increment primary key, what text)");
      await pool.query(mysqlBarrierTable());
      const effects = async (): Promise<readonly string[]> => {
        const [rows] = await pool.query<RowDataPacket[]>("select what from effect order by id");
        return rows.map(({ what }) => String(what));
      };
      service = serviceOf(mysqlBarrier(pool), (db: PoolConnection, text) => db.query(text), effects);
    }, START_MS);
    afterAll(async () => {
      await pool.end();
      server.stop();
    });
    behaves(() => service);
    it("rejects transaction control, so that a retry does the whole action once", async () => {
      const controls: readonly ((db: PoolConnection) => Promise<unknown>)[] = [
        (db) => db.query({ sql: "begin" }),
        (db) => db.query(" START TRANSACTION"),
        (db) => db.execute("commit"),
        (db) => db.query("rollback"),
        (db) => db.query("/* a */ -- b\n commit"),
        (db) => db.query("--\ncommit"),
        (db) => db.query("set autocommit = 1"),
        (db) => db.query("set names utf8mb4, @@session.autocommit := 1"),
        (db) => db.query("create table if not exists other (id int)"),
        (db) => db.query("truncate effect"),
        (db) =>
          kyselyOf(db)
            .transaction()
            .execute(async () => undefined),
        (db) => db.beginTransaction(),
        (db) => db.commit().catch(() => db.release()),
      ];
      const before = await service.effects();
      let lent: PoolConnection | undefined;
      for (const control of controls) {
        const passing = mysqlBarrier(pool).pass({ run: "r".repeat(200), branch: "f", op: "action" }, async (db) => {
          await db.execute("insert into effect (what) values (?)", ["commit"]);
          await db.query("create or replace temporary table scratch (id int)");
          await db.query("drop temporary table scratch");
          await db.query("savepoint a");
          await db.query("rollback to savepoint a");
          lent = db;
          await control(db);
        });
        await expect(passing).rejects.toThrow("already runs in a transaction");
      }
      await expect(lent?.query("select 1")).rejects.toThrow("its handler has ended");
      expect(await service.pass("f", "action")).toMatchObject({ type: "done" });
      expect(await service.effects()).toEqual([...before, "action f"]);
    });
    it("barrier/never-half: work that fails after a hidden commit is not reported as done", async () => {
      const work = vi.fn(async (db: PoolConnection) => {
        await db.query("analyze table effect");
        throw new Error("no");
      });
      const pass = (op: BranchOp, given: (db: PoolConnection) => unknown): Promise<Passed> =>
        mysqlBarrier(pool).pass({ run: "r", branch: "half", op }, given);
      await expect(pass("action", work)).rejects.toThrow("no");
      await expect(pass("action", work)).rejects.toThrow("has committed a part of its work");
      expect(work).toHaveBeenCalledOnce();
      expect(await pass("compensate", () => "undone")).toEqual({ type: "done", value: "undone" });
    });
    it("rejects a prepared statement after its handler has ended", async () => {
      const before = await service.effects();
      let late: (() => Promise<unknown>) | undefined;
      await mysqlBarrier(pool).pass({ run: "r".repeat(200), branch: "prepared", op: "action" }, async (db) => {
        const statement = await db.prepare("insert into effect (what) values (?)");
        await statement.execute(["in time"]);
        late = () => statement.execute(["late"]);
      });
      await expect(late?.()).rejects.toThrow("its handler has ended");
      expect(await service.effects()).toEqual([...before, "in time"]);
    });
    it("keeps the connection that Kysely releases, so that no other request commits it", async () => {
      const before = await service.effects();
      const passing = mysqlBarrier(pool).pass({ run: "r".repeat(200), branch: "g", op: "action" }, async (db) => {
        await sql`insert into effect (what) values ('first half')`.execute(kyselyOf(db));
        await service.pass("h", "action");
        throw new Error("a transient failure");
      });
      await expect(passing).rejects.toThrow("a transient failure");
      expect(await service.pass("g", "action")).toMatchObject({ type: "done" });
      expect(await service.effects()).toEqual([...before, "action h", "action g"]);
    });
    it.each(["queued", "caught"])("mysql-barrier/no-autocommit: commits nothing after a deadlock (%s)", async (how) => {
      await pool.query("create or replace table locked (id int primary key) select seq as id from seq_1_to_100");
      const before = await service.effects();
      const other = await pool.getConnection();
      await other.query("begin");
      await other.query("insert into locked select seq from seq_101_to_200"); // the victim is the smaller transaction
      const passing = mysqlBarrier(pool).pass({ run: "r".repeat(200), branch: how, op: "action" }, async (db) => {
        await db.query("delete from locked where id = 1");
        const deleting = [
          other.query("delete from locked where id = 1"),
          db.query("delete from locked where id = 101"),
        ];
        const insert = (): Promise<unknown> => db.query("insert into effect (what) values ('after the deadlock')");
        if (how === "queued") return await Promise.all([...deleting, insert()]);
        await Promise.allSettled(deleting);
        await service.pass(how, "action"); // a duplicate request inserts the barrier's row again
        await insert();
        return "done twice";
      });
      await expect(passing).rejects.toThrow(/deadlock/i);
      await other.query("rollback");
      other.release();
      await service.pass(how, "action");
      expect(await service.effects()).toEqual([...before, `action ${how}`]);
    });
    it("releases the barrier's row if the work throws while a stream is paused", async () => {
      const passing = mysqlBarrier(pool).pass({ run: "r".repeat(200), branch: "j", op: "action" }, async (db) => {
        const core = db.connection as unknown as CallbackConnection;
        await once(core.query("select repeat('x', 1000) from seq_1_to_100000").stream(), "readable");
        throw new Error("a transient failure");
      });
      await expect(passing).rejects.toThrow("a transient failure");
      expect(await service.pass("j", "action")).toMatchObject({ type: "done" });
    });
    it.each([{ rowsAsArray: true }, { nestTables: true }, { nestTables: "_" }, { typeCast: false }])(
      "barrier/action-once: gives the first response again with the pool options %j",
      async (options) => {
        const other = createPool({ uri: server.url, ...options });
        const branch = { run: "k", branch: JSON.stringify(options), op: "action" } as const;
        const pass = (): Promise<Passed> => mysqlBarrier(other).pass(branch, () => "Zoë 😀");
        const passed = [await pass(), await pass()];
        await other.end();
        expect(passed).toEqual(["done", "repeated"].map((type) => ({ type, value: "Zoë 😀" })));
      },
    );
    it("barrier/action-once: gives the first response again in the pool's character set", async () => {
      const other = createPool({ uri: server.url, charset: "latin1_swedish_ci" });
      const pass = (): Promise<Passed> =>
        mysqlBarrier(other).pass({ run: "k", branch: "l", op: "action" }, () => "Zoë");
      const passed = [await pass(), await pass()];
      await other.end();
      expect(passed).toEqual(["done", "repeated"].map((type) => ({ type, value: "Zoë" })));
    });
    it.each([0, 1])("mysql-barrier/no-autocommit: restores autocommit = %i", async (value) => {
      const single = createPool({ uri: server.url, connectionLimit: 1 });
      await single.query(`set autocommit = ${value}`);
      for (const work of [() => Promise.reject(new Error("no")), () => undefined]) {
        await Promise.allSettled([mysqlBarrier(single).pass({ run: "i", branch: `${value}`, op: "action" }, work)]);
        expect((await single.query("select @@autocommit as value"))[0]).toEqual([{ value }]);
      }
      await single.end();
    });
  });
});
