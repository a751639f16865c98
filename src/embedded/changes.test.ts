/** `node.sql.changes()`. Node failures are in `test/e2e/sql/change-feed.test.ts`. */
// @slow
import { expect, test } from "vitest";
import { type Change, type ChangeFeedOptions, start } from "../althing.ts";

test("sql-changes/acknowledged-after-use: a feed resumes after the last transaction that its loop has passed", async () => {
  await using node = await start({ memory: true });
  const { sql } = node;
  const options = { slot: "s", publications: ["p"] };
  /** Leaves the loop at a commit. */
  const read = async (commits: number, more: Partial<ChangeFeedOptions> = {}): Promise<readonly Change<object>[]> => {
    const changes: Change<object>[] = [];
    for await (const change of sql.changes({ ...options, ...more })) {
      changes.push(change);
      if (changes.filter(({ type }) => type === "commit").length === commits) break;
    }
    return changes;
  };
  const typesOf = (changes: readonly Change<object>[]): string => changes.map(({ type }) => type).join();
  await sql.exec("create table t (id int8 primary key, tags text[], day date); create publication p for table t");
  await expect(read(1)).rejects.toMatchObject({ code: "42704" });
  await sql`select pg_create_logical_replication_slot('s', 'pgoutput')`;
  const waiting = read(2, { autoAcknowledge: false });
  await sql.exec("set datestyle = german; insert into t values (1, '{ä}', '2026-01-02'); reset datestyle");
  await sql`update t set id = 2`;
  await sql`delete from t`;
  const [inserted, first, updated] = await waiting;
  const row = { id: 1, tags: ["ä"], day: new Date("2026-01-02") };
  expect(inserted).toEqual({ type: "insert", schema: "public", table: "t", new: row });
  expect(updated).toEqual({ type: "update", schema: "public", table: "t", old: { id: 1 }, new: { ...row, id: 2 } });
  const after = first?.type === "commit" ? first.position : "";
  expect(typesOf(await read(1, { after }))).toBe("update,commit");
  const publications = ["p"];
  const configured = sql.changes({ slot: "s", publications, autoAcknowledge: false });
  publications[0] = "missing";
  const iterator = configured[Symbol.asyncIterator]();
  expect((await iterator.next()).value).toEqual(inserted);
  await iterator.return?.();
  await expect(configured.acknowledge(undefined as never)).rejects.toMatchObject({ code: "REQUEST_INVALID" });
  expect(typesOf(await read(3))).toBe("insert,commit,update,commit,delete,commit");
  await expect(read(1, { after: "7FFFFFFF/0" })).rejects.toMatchObject({ code: "22023" });
  const [now] = await sql<{ lsn: string }>`select pg_current_wal_lsn() as lsn`;
  const returned = sql.changes({ ...options, after: now?.lsn ?? "", autoAcknowledge: false })[Symbol.asyncIterator]();
  const pending = returned.next();
  await expect.poll(() => sql`select from pg_replication_slots where active`).toHaveLength(1);
  await returned.return?.();
  expect(await pending).toMatchObject({ done: true });
  const stop = new AbortController();
  const stopped = sql.changes({ ...options, signal: stop.signal })[Symbol.asyncIterator]();
  await stopped.next().then(() => stop.abort());
  await expect(stopped.next()).rejects.toMatchObject({ code: "ABORTED" });
  const feed = sql.changes(options)[Symbol.asyncIterator]();
  expect((await feed.next()).value).toMatchObject({ type: "delete", old: { id: 2 } });
  await expect(read(1)).rejects.toMatchObject({ code: "55006" });
  await feed.next();
  const last = feed.next().catch((error: unknown) => error);
  await node.close();
  expect(await last).toMatchObject({ code: "CLOSED" });
});
