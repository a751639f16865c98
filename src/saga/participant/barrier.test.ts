/** The barrier in real databases, with the npm packages that services use. */
import { createPool, type Pool as MysqlPool, type PoolConnection, type RowDataPacket } from "mysql2/promise";
import { Pool, type PoolClient } from "pg";
import { afterAll, beforeAll, describe, expect, it } from "vitest";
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
  pass(branch: string, op: BranchOp, failure?: "throws" | "swallows"): Promise<Passed>;
  effects(): Promise<readonly string[]>;
}

/** Each effect is a row; `run` is the connection's way to change something. */
function serviceOf<C>(
  barrier: Barrier<C>,
  run: (db: C, text: string) => Promise<unknown>,
  effects: () => Promise<readonly string[]>,
): Service {
  return {
    effects,
    pass: (branch, op, failure) =>
      barrier.pass({ run: "r".repeat(200), branch, op }, async (db) => {
        await run(db, `insert into effect (what) values ('${op} ${branch}')`);
        if (failure === "throws") throw new Error("no");
        if (failure === "swallows") await run(db, "insert into nowhere values (1)").catch(() => undefined);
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
}

whenInstalled(postgresBinDirectory !== undefined, "pgBarrier() (PostgreSQL, Debian: postgresql)", () => {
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
        (db) => db.beginTransaction(),
        (db) => db.commit().catch(() => db.release()),
      ];
      const before = await service.effects();
      let lent: PoolConnection | undefined;
      for (const control of controls) {
        const passing = mysqlBarrier(pool).pass({ run: "r".repeat(200), branch: "f", op: "action" }, async (db) => {
          await db.execute("insert into effect (what) values (?)", ["commit"]);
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
  });
});
