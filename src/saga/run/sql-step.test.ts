import { Pool, type PoolClient } from "pg";
import Cursor from "pg-cursor";
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import { Deferred } from "../../base/deferred.ts";
import { postgresBinDirectory, sharedPostgres } from "../../host/postgres/testing/postgres-server.ts";
import { whenInstalled } from "../../host/postgres/testing/when-installed.ts";
import type { SqlClient } from "../context.ts";
import { UsageError } from "../failure.ts";
import { doOnce, type SqlStep, undoOnce } from "./sql-step.ts";

whenInstalled(postgresBinDirectory !== undefined, "a step in PostgreSQL (PostgreSQL 17)", () => {
  describe("a step in PostgreSQL", () => {
    let pool: Pool;
    const { signal } = new AbortController();
    const step = (path: string): SqlStep => ({ pool, run: "r", instance: "1", path });
    const add = async (client: SqlClient, what: string): Promise<string> => {
      await client.query("insert into sold values ($1)", [what]);
      return JSON.stringify(what);
    };
    const sold = async (): Promise<readonly unknown[]> =>
      (await pool.query<{ readonly what: string }>("select what from sold order by what")).rows.map(({ what }) => what);

    beforeAll(async () => {
      pool = new Pool({ connectionString: (await sharedPostgres()).url });
      await pool.query("drop table if exists sold; create table sold (what text)");
    });
    afterAll(() => pool.end());

    it("saga-tx/result-row: happens once, also if two processes do it at the same time", async () => {
      const both = [1, 2].map((process) => doOnce(step("chair"), signal, (client) => add(client, `chair ${process}`)));
      const [first, second] = await Promise.all(both);
      expect(first).toBe(second);
      expect(await sold()).toHaveLength(1);
    });

    it("saga-tx/undo-once: is repeated and undone through a pool that does not parse values", async () => {
      const raw = new Pool({ connectionString: (await sharedPostgres()).url, types: { getTypeParser: () => String } });
      const own = { ...step("vase"), pool: raw };
      const undone: unknown[] = [];
      for (const _ of [1, 2]) expect(await doOnce(own, signal, () => Promise.resolve("1"))).toBe("1");
      for (const _ of [1, 2]) await undoOnce(own, signal, (_client, result) => undone.push(result));
      await raw.end();
      expect(undone).toEqual(["1"]);
    });

    it("commits durably, and leaves the pool's synchronous_commit as it is", async () => {
      const options = "-c synchronous_commit=off";
      const lossy = new Pool({ connectionString: (await sharedPostgres()).url, options, max: 1 });
      const levelOf = async (client: Pick<SqlClient, "query">): Promise<string> =>
        JSON.stringify((await client.query("show synchronous_commit")).rows[0]);
      const levels = [await doOnce({ ...step("durable"), pool: lossy }, signal, levelOf), await levelOf(lossy)];
      await lossy.end();
      expect(levels).toEqual(["on", "off"].map((level) => `{"synchronous_commit":"${level}"}`));
    });

    it("saga-tx/result-row: leaves nothing behind when it fails, or when a failed statement was swallowed", async () => {
      const before = await sold();
      const failing = doOnce(step("table"), signal, async (client) => {
        await add(client, "table");
        throw new Error("no wood");
      });
      await expect(failing).rejects.toThrow("no wood");
      const swallowing = doOnce(step("table"), signal, async (client) => {
        await add(client, "table");
        await client.query("select 1 / 0").catch(() => undefined);
        return undefined;
      });
      await expect(swallowing).rejects.toThrow(/aborted|rolled/);
      expect(await sold()).toEqual(before);
      expect(await doOnce(step("table"), signal, (client) => add(client, "table"))).toBe('"table"');
    });

    it("saga-tx/abort-rolls-back: an aborted attempt that does not return neither blocks the next nor writes", async () => {
      const controller = new AbortController();
      const written = new Deferred<void>();
      const late = new Deferred<void>();
      const first = doOnce(step("bed"), controller.signal, async (client) => {
        await add(client, "bed 1");
        written.resolve();
        await late.promise;
        return await add(client, "bed 2");
      });
      await written.promise;
      controller.abort();
      expect(await doOnce(step("bed"), signal, (client) => add(client, "bed 3"))).toBe('"bed 3"');
      late.resolve();
      await expect(first).rejects.toThrow();
      expect((await sold()).filter((what) => String(what).startsWith("bed"))).toEqual(["bed 3"]);
    });

    it.each(["throws", "is aborted"])("saga-tx/open-cursor: an attempt that %s releases its locks", async (end) => {
      const controller = new AbortController();
      const first = doOnce<PoolClient>(step(end), controller.signal, async (client) => {
        await client.query(new Cursor("select generate_series(1, 10)")).read(1);
        if (end === "throws") throw new Error("a transient failure");
        controller.abort();
        return await add(client, "behind the cursor");
      });
      await expect(first).rejects.toThrow(/transient|terminated|closed/);
      expect(await doOnce(step(end), signal, (client) => add(client, end))).toBe(`"${end}"`);
    });

    it.each(["begin", "commit", "rollback"])(
      "saga-tx/stays-inside: a step that runs %s changes nothing, even if it catches the error",
      async (command) => {
        const before = await sold();
        const ending = doOnce(step(command), signal, async (client) => {
          await add(client, "debit");
          await (async () => await client.query(command))().catch(() => undefined);
          await add(client, "credit").catch(() => undefined);
          throw new Error("a transient failure");
        });
        await expect(ending).rejects.toBeInstanceOf(UsageError);
        expect(await sold()).toEqual(before);
        expect(await doOnce(step(command), signal, (client) => add(client, command))).toBe(`"${command}"`);
      },
    );

    it("saga-tx/stays-inside: a step cannot release its connection, or use it afterwards", async () => {
      const lent = new Deferred<SqlClient>();
      await doOnce(step("desk"), signal, async (client) => {
        lent.resolve(client);
        client.release(); // as Kysely does after each statement
        return await add(client, "desk");
      });
      await expect(add(await lent.promise, "late")).rejects.toThrow("its step has ended");
      expect(await sold()).not.toContain("late");
    });

    it("saga-tx/undo-once: is undone once, with its result, and not at all if it never happened", async () => {
      const undone: (string | undefined)[] = [];
      const undo = (_: SqlClient, result: string | undefined): void => void undone.push(result);
      await doOnce(step("lamp"), signal, (client) => add(client, "lamp"));
      await undoOnce(step("lamp"), signal, undo);
      await undoOnce(step("lamp"), signal, undo);
      await undoOnce(step("sofa"), signal, undo);
      expect(undone).toEqual(['"lamp"']);
      await expect(doOnce(step("sofa"), signal, (client) => add(client, "sofa"))).rejects.toMatchObject({
        code: "SESSION_EXPIRED",
      });
      expect(await sold()).not.toContain("sofa");
    });
  });
});
