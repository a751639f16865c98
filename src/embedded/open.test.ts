// @slow
/** `open()`: the same behaviour in memory, on a directory and on a cluster. Takeovers are in `takeover.test.ts`. */
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { Readable } from "node:stream";
import { text } from "node:stream/consumers";
import { drizzle } from "drizzle-orm/node-postgres";
import pg from "pg";
import { afterAll, beforeAll, describe, expect, onTestFinished, test, vi } from "vitest";
import { type Client, open, start } from "../althing.ts";
import { type FileEvent, openEngine, saga } from "../saga.ts";

const root = mkdtempSync(join(tmpdir(), "althing-open-"));
const cluster = await start({ memory: true });
afterAll(async () => {
  await cluster.close();
  rmSync(root, { recursive: true });
});
const PATIENT = { timeout: 20_000 };

test.each([
  [undefined, "it is not a URL"],
  ["./data", "a path needs the prefix file:"],
  ["file:", "it names no directory"],
  ["file:data?mode=ro", "its only parameter is branch"],
  ["file:data?branch=a&mode=ro", "it names no branch"],
  ["file://data", "an absolute path"],
  ["memory:one", "nothing may follow"],
  ["postgres://me:secret@db/app", "postgres: is not http:"],
])("open(%j) is rejected", async (url, reason) => {
  const error: unknown = await open(url as string).catch((thrown: unknown) => thrown);
  expect(error).toMatchObject({ code: "CONFIG_INVALID", message: expect.stringContaining(reason) as string });
  expect(String(error)).not.toContain("secret");
});

test("options that cannot apply are rejected", async () => {
  await expect(open("memory:", { dir: "data" } as never)).rejects.toThrow("there is no option dir");
  await expect(open("memory:", { node: { listen: false } } as never)).rejects.toThrow("an option of start() only");
  await expect(open(`file:${root}/none`, { node: { limit: 1 } } as never)).rejects.toThrow("limit");
});

describe.each([
  ["memory", "memory:"],
  ["a directory", `file:${join(root, "data")}`],
  ["a cluster", `127.0.0.1:1,${cluster.address}`],
])("%s", (_, url) => {
  let app: Client;
  beforeAll(async () => {
    app = await open(url, { client: { sql: { password: new URL(cluster.connectionString).password } } });
    await app.sql`create table items (id int primary key, name text)`;
    return () => app.close();
  }, 60_000);
  const count = async (): Promise<unknown> => (await app.sql`select count(*) as n from items`)[0]?.["n"];

  test("has the same members, and each of them works", async () => {
    expect(Object.keys(app).sort()).toEqual(["branches", "close", "db", "endpoints", "files", "kv", "pgConfig", "sql"]);
    await app.kv.put("a", "1");
    await app.db.transaction((tx) => tx.put("b", 2));
    await app.files.createBucket("bucket");
    await app.files.write("bucket/c", "3");
    expect([await app.kv.get("a"), await app.db.get("b"), await app.files.text("bucket/c")]).toEqual(["1", 2, "3"]);
    const pool = new pg.Pool(app.pgConfig());
    onTestFinished(() => pool.end());
    expect((await drizzle(pool).transaction((tx) => tx.execute("select 4 as n"))).rows).toEqual([{ n: 4 }]);
  });

  test("runs a saga that an upload starts", async () => {
    await app.files.createBucket("uploads");
    const seen: string[] = [];
    const ingest = saga("ingest", { on: { bucket: "uploads" } }, (ctx, { key }: FileEvent) =>
      ctx.step("see", () => seen.push(key)),
    );
    await using engine = await openEngine(app, { sagas: [saga("ingest", () => Promise.resolve())] });
    await engine.register([ingest]); // subscribes it
    await app.files.write("uploads/report", "text");
    await vi.waitFor(() => expect(seen).toEqual(["report"]), PATIENT);
  });

  test("COPY streams in both directions, in pieces that end anywhere", async () => {
    const csv = Array.from({ length: 300 }, (_row, id) => `${id},${"é".repeat(500)}\n`).join("");
    const bytes = Buffer.from(csv);
    const pieces = Readable.from([bytes.subarray(0, 3), bytes.subarray(3)]);
    expect(await app.sql.copyFrom("copy items from stdin (format csv)", pieces)).toBe(300);
    expect(await text(app.sql.copyTo("copy (select * from items order by id) to stdout (format csv)"))).toBe(csv);
    const binary = app.sql.copyTo("copy (select id + 300, name from items where id < 5) to stdout (format binary)");
    expect(await app.sql.copyFrom("copy items from stdin (format binary)", binary)).toBe(5);
    for await (const _chunk of app.sql.copyTo("copy items to stdout")) break;
    await app.sql.transaction(async (sql) => {
      for await (const _chunk of sql.copyTo("copy items to stdout")) {
        await expect(sql`select 1`).rejects.toMatchObject({ code: "55000" });
        break;
      }
      await sql`delete from items`;
    });
    expect(await count()).toBe(0);
  });

  test("sql-copy/all-or-nothing: a failed source, a bad row, a timeout and a rollback load nothing", async () => {
    const copy = "copy items from stdin";
    const longRow = `1\t${"a".repeat(70_000)}\n`;
    async function* rowThen(next: () => Promise<string>): AsyncGenerator<string> {
      yield longRow;
      yield await next();
    }
    const broken = new Error("the upload broke");
    await expect(
      app.sql.copyFrom(
        copy,
        rowThen(() => Promise.reject(broken)),
      ),
    ).rejects.toBe(broken);
    await expect(app.sql.copyFrom(copy, [longRow, "x\ty\n", longRow])).rejects.toMatchObject({ code: "22P02" });
    const stalled = rowThen(() => new Promise(() => undefined));
    await expect(app.sql.copyFrom(copy, stalled, { timeoutMs: 100 })).rejects.toMatchObject({ code: "TIMEOUT" });
    const undone = app.sql.transaction(async (sql) => {
      expect(await sql.copyFrom(copy, "1\tone\n")).toBe(1); // the cancelled COPY has released its row
      throw broken;
    });
    await expect(undone).rejects.toBe(broken);
    for (const wrong of ["delete from items", "copy items to stdout", `${copy}; drop table items`])
      await expect(app.sql.copyFrom(wrong, "")).rejects.toMatchObject({ code: "REQUEST_INVALID" });
    expect(await count()).toBe(0);
  });

  test("sql-listen/gaps-are-reported: listeners share a session, and return after it was terminated", async () => {
    const channel = 'Odd "name"; --';
    const seen: string[] = [];
    const onReconnect = (): void => void seen.push("reconnected");
    const first = await app.sql.listen(channel, (payload) => seen.push(payload), { onReconnect });
    const ending = new AbortController();
    await app.sql.listen("other", (payload) => seen.push(`other ${payload}`), { signal: ending.signal });
    await app.sql.transaction((sql) => sql`select pg_notify(${channel}, 'a'), pg_notify('other', 'b')`);
    await vi.waitFor(() => expect(seen).toEqual(["a", "other b"]), PATIENT);
    ending.abort();
    await app.sql`select pg_terminate_backend(pid) from pg_stat_activity where query ~ '^(UN)?LISTEN|^$' and pid <> pg_backend_pid()`;
    await vi.waitFor(() => expect(seen).toContain("reconnected"), PATIENT);
    await app.sql`select pg_notify('other', 'c'), pg_notify(${channel}, 'd')`;
    await vi.waitFor(() => expect(seen).toEqual(["a", "other b", "reconnected", "d"]), PATIENT);
    await first.close();
    await expect(app.sql.listen("a".repeat(64), () => undefined)).rejects.toThrow("1 to 63 bytes");
  });

  test("a transaction that the node has ended fails with the reason", async () => {
    const ended = app.sql.transaction(async (sql) => {
      const [own] = await sql<{ pid: number }>`select pg_backend_pid() as pid`;
      await sql`set local idle_in_transaction_session_timeout = 1`;
      const sessions = () => app.sql`select from pg_stat_activity where pid = ${own?.pid ?? 0}`;
      await vi.waitFor(async () => expect(await sessions()).toHaveLength(0), PATIENT);
    });
    await expect(ended).rejects.toMatchObject({ code: "25P03" });
  });

  test("calls fail with CLOSED after close(), and an open listener ends silently", async () => {
    const onError = vi.fn();
    await app.sql.listen("late", () => undefined, { onError });
    await app.close();
    for (const call of [app.sql`select 1`, app.kv.get("a"), app.db.get("b"), app.files.stat("bucket/c")].map((one) =>
      one.catch((error: unknown) => error),
    ))
      expect(await call).toMatchObject({ code: "CLOSED" });
    expect(onError).not.toHaveBeenCalled();
  });
});
