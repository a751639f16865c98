/** The protocol over real sockets, against the helper with each store and against the participant in Python. */
import { spawn, spawnSync } from "node:child_process";
import { once } from "node:events";
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { Pool, type PoolClient } from "pg";
import Cursor from "pg-cursor";
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import { Deferred } from "../../base/deferred.ts";
import { postgresBinDirectory, sharedPostgres } from "../../host/postgres/testing/postgres-server.ts";
import { whenInstalled } from "../../host/postgres/testing/when-installed.ts";
import { memoryDatabase } from "../../saga-testing.ts";
import {
  type BranchStore,
  databaseStore,
  type Operations,
  participant,
  postgresStore,
  postgresStoreTable,
} from "../../two-phase-commit-participant.ts";
import type { StoredBranch } from "./branch-store.ts";
import type { ParticipantClient } from "./http-resource.ts";
import { BranchRejected } from "./protocol.ts";
import {
  clientOf,
  keyspaceRows,
  listen,
  newXid,
  SECRET,
  type Stock,
  stockOperations,
  unhurried,
} from "./testing/stock-service.ts";

const SLOW_MS = 180_000;

type Running = { readonly url: string } & AsyncDisposable;

async function serve<C>(store: BranchStore<C>, operations: Operations<C>): Promise<Running> {
  const handler = participant({ secret: SECRET, store }, operations);
  const server = await listen(handler);
  const stop = (): Promise<void> => handler.close().then(() => server[Symbol.asyncDispose]());
  return { url: `${server.url}/stöck/tx/`, [Symbol.asyncDispose]: stop };
}

/** `start` starts a process of the participant, on the data of the earlier ones. */
function conforms(start: () => Promise<Running>): void {
  let running: Running;
  let client: ParticipantClient;
  const open = async (): Promise<void> => {
    running = await start();
    client = clientOf(running.url);
  };
  beforeAll(open, SLOW_MS);
  afterAll(() => running[Symbol.asyncDispose]());

  const reserve = (xid: string, item: string, by = client, timeoutMs = unhurried.timeoutMs): Promise<unknown> =>
    by.begin(xid, { ...unhurried, timeoutMs }).call("reserve", { item, count: 3 });
  const count = (item: string): Promise<Stock> => client.begin(newXid(), unhurried).call<Stock>("count", { item });
  const listed = async (): Promise<readonly string[]> => (await client.recover(unhurried)).map(({ xid }) => xid);

  it("tm-participant/once: concurrent duplicates of a call, a prepare and a commit take effect once", async () => {
    const xid = newXid();
    const clients = [client, clientOf(running.url), clientOf(running.url)];
    expect(await Promise.all(clients.map((one) => reserve(xid, "Stühle", one)))).toEqual([7, 7, 7]);
    expect(await client.status(xid)).toBe("active");
    for (const vote of await Promise.all(clients.map((one) => one.prepare(xid, unhurried))))
      expect(vote).toBe("prepared");
    for (const end of await Promise.all(clients.map((one) => one.commit(xid, unhurried))))
      expect(end).toBe("committed");
    expect(await client.rollback(xid, unhurried)).toBe("committed");
    expect(await count("Stühle")).toEqual({ free: 7, sold: 3 });
  });

  it("tm-participant/no-late-work: rejects a call and a prepare that arrive after the rollback", async () => {
    const [early, late] = [newXid(), newXid()];
    const other = clientOf(running.url);
    expect(await other.rollback(early, unhurried)).toBe("rolled-back");
    await expect(reserve(early, "desk")).rejects.toThrow("410");
    await reserve(late, "desk");
    await Promise.all([other.rollback(late, unhurried), other.rollback(late, unhurried)]);
    await expect(client.prepare(late, unhurried)).rejects.toThrow("410");
    expect(await client.commit(late, unhurried)).toBe("rolled-back");
    expect(await count("desk")).toEqual({ free: 10, sold: 0 });
  });

  it("tm-participant/same-calls: prepares after a rejected call, and not with a call that the manager does not know", async () => {
    const xid = newXid();
    const other = clientOf(running.url);
    await reserve(xid, "lamp", other);
    const branch = client.begin(xid, unhurried);
    await branch.call("reserve", { item: "lamp", count: 3 });
    await expect(branch.call("reserve", { item: "lamp", count: 8 })).rejects.toThrow(BranchRejected);
    expect(await branch.call("reserve", { item: "lamp", count: 2 })).toBe(5);
    await expect(other.prepare(xid, unhurried)).rejects.toThrow("410");
    expect(await client.prepare(xid, unhurried)).toBe("prepared");
    expect(await client.rollback(xid, unhurried)).toBe("rolled-back");
    expect(await count("lamp")).toEqual({ free: 10, sold: 0 });
  });

  it("does not claim to have committed a branch that it does not know, or has not prepared", async () => {
    const xid = newXid();
    expect(await client.commit(xid, unhurried)).toBe("unknown");
    expect(await client.status(xid)).toBe("absent");
    await reserve(xid, "shelf");
    expect(await client.commit(xid, unhurried)).toBe("rolled-back");
    expect(await count("shelf")).toEqual({ free: 10, sold: 0 });
  });

  it("tm-participant/signed-only: rejects a request with another secret, or with none", async () => {
    const xid = newXid();
    await expect(clientOf(running.url, { secret: "x" }).identify(unhurried)).rejects.toMatchObject({
      code: "CONFIG_INVALID",
    });
    await expect(reserve(xid, "sofa", clientOf(running.url, {}))).rejects.toMatchObject({ code: "UNAUTHENTICATED" });
    expect(await client.status(xid)).toBe("absent");
  });

  it("after a restart has its identity and its prepared branches, and expires the others", {
    timeout: SLOW_MS,
  }, async () => {
    const id = await client.identify(unhurried);
    const [first, second, left] = [newXid(), newXid(), newXid()];
    for (const xid of [second, first]) await reserve(xid, "bed").then(() => client.prepare(xid, unhurried));
    await reserve(left, "bed", client, 1);
    await running[Symbol.asyncDispose]();
    await open();
    expect(await client.identify(unhurried)).toBe(id);
    await expect.poll(() => client.status(left), { timeout: SLOW_MS }).toBe("rolled-back");
    expect(await listed()).toEqual([first, second]);
    await client.commit(first, unhurried);
    await client.rollback(second, unhurried);
    expect(await listed()).toEqual([]);
    expect(await count("bed")).toEqual({ free: 7, sold: 3 });
  });
}

describe("participant() with databaseStore()", () => {
  const db = memoryDatabase();
  conforms(() => serve(databaseStore(db), stockOperations(keyspaceRows)));
});

whenInstalled(postgresBinDirectory !== undefined, "postgresStore() (PostgreSQL 17)", () => {
  describe("participant() with postgresStore()", () => {
    let pool: Pool;
    const table = "stock_service.branch";
    const operations = stockOperations<PoolClient>({
      get: async (db, item) =>
        (await db.query<Stock>("select free, sold from stock_service.stock where item = $1 for update", [item]))
          .rows[0],
      put: (db, item, { free, sold }) =>
        db.query(
          "insert into stock_service.stock values ($1, $2, $3) on conflict (item) do update set free = $2, sold = $3",
          [item, free, sold],
        ),
    });
    beforeAll(async () => {
      pool = new Pool({ connectionString: (await sharedPostgres()).url });
      await pool.query(`drop schema if exists stock_service cascade; create schema stock_service;
        create table stock_service.stock (item text primary key, free int, sold int); ${postgresStoreTable(table)}`);
    }, SLOW_MS);
    afterAll(() => pool.end());
    conforms(() => serve(postgresStore(pool, { table }), operations));

    it.each(["begin", "commit", "select 1; rollback"])(
      "tm-store/stays-inside: a handler that runs %j changes nothing, even if it catches the error",
      async (statement) => {
        const store = postgresStore(pool, { table });
        const xid = newXid();
        const escaping = store.update(xid, async (_, db) => {
          await db.query("insert into stock_service.stock values ($1, 1, 1)", [xid]);
          const attempt = async (): Promise<unknown> => await db.query({ text: statement });
          await attempt().catch(() => undefined);
          return { state: "active", atMs: 0, calls: "[]" };
        });
        await expect(escaping).rejects.toThrow("use a SAVEPOINT");
        expect((await pool.query("select from stock_service.stock where item = $1", [xid])).rowCount).toBe(0);
      },
    );

    it.each(["commit", "rollback", "rollback and chain", "rollback; begin"])(
      "tm-store/stays-inside: a hidden %s fails the call, and no further statement runs",
      async (end) => {
        const store = postgresStore(pool, { table });
        const xid = newXid();
        const branch = { state: "active", atMs: 0, calls: "[]" } as const;
        await store.update(xid, () => Promise.resolve(branch));
        const escaping = store.update(xid, async (_, db) => {
          await db.query("set local standard_conforming_strings = off");
          await db.query(`select '\\''; ${end}; select ''`);
          await db.query("insert into stock_service.stock values ($1, 1, 1)", [xid]);
          return branch;
        });
        await expect(escaping).rejects.toThrow("use a SAVEPOINT");
        expect((await pool.query("select from stock_service.stock where item = $1", [xid])).rowCount).toBe(0);
      },
    );

    it("tm-store/stays-inside: a handler cannot release its connection, or use it afterwards", async () => {
      let kept: PoolClient | undefined;
      await postgresStore(pool, { table }).update(newXid(), async (_, db) => {
        kept = db;
        db.release();
        await db.query("savepoint a; rollback to a");
        return undefined;
      });
      await expect(kept?.query("select 1")).rejects.toThrow("its handler has ended");
    });

    it.each(["throws", "returns"])("releases the branch of a handler that %s with an open cursor", async (end) => {
      const [store, xid] = [postgresStore(pool, { table }), newXid()];
      const failing = store.update(xid, async (_, db) => {
        await db.query(new Cursor("select generate_series(1, 10)")).read(1);
        if (end === "throws") throw new Error("a transient failure");
        return undefined;
      });
      await expect(failing).rejects.toThrow(end === "throws" ? "a transient failure" : "left a cursor open");
      await store.update(xid, () => Promise.resolve(undefined));
    });

    it.each([{ binary: true }, { types: { getTypeParser: () => String } }])(
      "reads the time of a branch with the pool options %j",
      async (options) => {
        const own = new Pool({ connectionString: (await sharedPostgres()).url, ...options });
        const [store, xid] = [postgresStore(own, { table }), newXid()];
        const branch = { state: "prepared", atMs: 1_798_761_599_999, calls: "[]" } as const;
        const seen: unknown[] = [];
        for (const _ of [1, 2]) {
          await store.update(xid, (before) => {
            seen.push(before);
            return Promise.resolve(branch);
          });
        }
        const listed = await store.list("prepared", "", 1_000);
        await own.query(`delete from ${table} where xid = $1`, [xid]);
        await own.end();
        expect(seen).toEqual([undefined, branch]);
        expect(listed).toContainEqual({ xid, atMs: branch.atMs });
      },
    );

    it("tm-store/silent-process: another process gets the branch of a handler that is suspended", async () => {
      const [store, xid] = [postgresStore(pool, { table }), newXid()];
      const [entered, resumed] = [new Deferred<void>(), new Deferred<void>()];
      const suspend = async (): Promise<StoredBranch> => {
        entered.resolve();
        await resumed.promise;
        return { state: "active", atMs: 0, calls: "[]" };
      };
      const suspended = store.update(xid, suspend, 500);
      await entered.promise;
      await store.update(xid, () => Promise.resolve({ state: "prepared", atMs: 0, calls: "[]" }));
      resumed.resolve();
      await expect(suspended).rejects.toThrow(/connection/i);
      expect((await pool.query(`delete from ${table} where xid = $1 returning state`, [xid])).rows).toEqual([
        { state: "prepared" },
      ]);
    });

    it("commits durably if synchronous_commit is off", async () => {
      const own = new Pool({ connectionString: (await sharedPostgres()).url, options: "-c synchronous_commit=off" });
      let rows: unknown;
      await postgresStore(own, { table }).update(newXid(), async (_, db) => {
        ({ rows } = await db.query("show synchronous_commit"));
        return undefined;
      });
      await own.end();
      expect(rows).toEqual([{ synchronous_commit: "on" }]);
    });

    it("survives the loss of an idle connection", async () => {
      const own = new Pool({ connectionString: (await sharedPostgres()).url });
      const store = postgresStore(own, { table });
      const { rows } = await own.query<{ pid: number }>("select pg_backend_pid() as pid");
      await pool.query("select pg_terminate_backend($1)", [rows[0]?.pid]);
      await expect.poll(() => own.totalCount, { timeout: 20_000 }).toBe(0);
      expect(await store.purge(0, 1)).toBe(0);
      await own.end();
    });

    it("fails if a handler has caught the error of a statement, and purges only ended branches", async () => {
      const store = postgresStore(pool, { table });
      const swallowing = store.update(newXid(), async (_, db) => {
        await db.query("select 1 / 0").catch(() => undefined);
        return { state: "active", atMs: 0, calls: "[]" };
      });
      await expect(swallowing).rejects.toThrow("aborted");
      const id = await store.identity("new");
      const active = await store.list("active", "", 100);
      expect(await store.purge(0, 2)).toBe(0);
      expect(await store.purge(Number.MAX_SAFE_INTEGER, 2)).toBe(2);
      await store.purge(Number.MAX_SAFE_INTEGER, 100);
      expect(await store.list("active", "", 100)).toEqual(active);
      expect(await store.identity("newer")).toBe(id);
    });
  });
});

whenInstalled(spawnSync("python3", ["-c", "import sqlite3"]).status === 0, "Python (Debian: python3)", () => {
  describe("examples/participant.py", () => {
    let directory = "";
    beforeAll(async () => {
      directory = await mkdtemp(join(tmpdir(), "althing-participant-"));
    });
    afterAll(() => rm(directory, { recursive: true }));
    conforms(async () => {
      const program = join(import.meta.dirname, "../../../examples/participant.py");
      const child = spawn("python3", [program, join(directory, "stock.db"), "0"], {
        env: { ...process.env, TX_SECRET: SECRET },
        stdio: ["ignore", "pipe", "ignore"],
      });
      const exited = once(child, "exit");
      const lines = createInterface(child.stdout)[Symbol.asyncIterator]();
      const url = String((await lines.next()).value ?? "");
      expect(url, "the participant has exited").not.toBe("");
      const kill = async (): Promise<void> => {
        child.kill("SIGKILL");
        await exited;
      };
      return { url, [Symbol.asyncDispose]: kill };
    });
  });
});
