/** `branches.diff` in each kind of client. `sql/diff/` tests the statements and the counts of rows. */
// @slow
import { expect, test } from "vitest";
import { type Client, type DiffProgress, start } from "../althing.ts";
import { Scope } from "../base/scope.ts";
import { connect } from "../client.ts";

const kinds: Readonly<Record<string, (scope: Scope) => Promise<Client>>> = {
  "in the caller's thread": () => start({ memory: true }),
  "in its own thread": () => start({ memory: true, thread: true }),
  remote: async (scope) => await connect(scope.own(await start({ memory: true, guestAccess: "all" })).endpoints),
};

test.each(Object.entries(kinds))("a node that is %s compares schemas, rows and files", async (_, open) => {
  await using scope = new Scope();
  const main = scope.own(await open(scope));
  await main.sql.exec(
    "create table t (id int primary key, v int); insert into t select i, 0 from generate_series(1, 3000) i",
  );
  for (const bucket of ["docs", "gone", "same"]) await main.files.createBucket(bucket);
  for (const name of ["a", "a-b", "a/b", "a/c/d", "é"])
    await main.files.write(`docs/f/${name}`.replace("f/a/", "g/a/"), name);
  const branch = await main.branches.create("b");
  expect(await main.branches.diff("main", "b")).toEqual({ databases: [], buckets: [] });
  await branch.sql.exec("alter table t add note text; delete from t where id < 3; update t set v = 1 where id > 2000");
  await main.sql`insert into t values (0, 0)`;
  await branch.files.write("docs/f/a", "a"); // file-diff/changed: only its time is new
  await branch.files.write("docs/f/é", "other");
  await branch.files.write("docs/f/a-b", "a-b", { metadata: { owner: "ada" } });
  await branch.files.rename("docs/g/a/", "docs/h/");
  await branch.files.write("docs/new", "x".repeat(10_000));
  await branch.files.removeBucket("gone");
  const progress: DiffProgress[] = [];
  const diff = await main.branches.diff("main", "b", { onProgress: (one) => progress.push(one) });
  expect(diff).toEqual({
    databases: [
      {
        ...{ database: "althing", change: "changed", statements: ["ALTER TABLE public.t ADD COLUMN note text"] },
        tables: [{ table: "public.t", inserted: 0, updated: 1_000, deleted: 3 }],
      },
    ],
    buckets: [
      { bucket: "docs", change: "changed", added: 3, changed: 2, removed: 2 },
      { bucket: "gone", change: "dropped", added: 0, changed: 0, removed: 0 },
    ],
  });
  expect(progress.at(-1)).toMatchObject({ rows: 5_999, files: 8 });
  await expect(main.branches.diff("main", "none")).rejects.toMatchObject({ code: "NOT_FOUND" });
  await expect(main.branches.diff("main", "No Name")).rejects.toMatchObject({ code: "REQUEST_INVALID" });
  await expect(main.branches.diff("main", "b", { signal: AbortSignal.abort() })).rejects.toMatchObject({
    code: "ABORTED",
  });
});

test("a conversion that the diff has guessed says so, and its statement runs", async () => {
  await using main = await start({ memory: true });
  await main.sql.exec("create table t (x int, y text); insert into t values (1, '20')");
  const branch = await main.branches.create("b");
  await branch.sql.exec("alter table t alter x type bigint, alter y type int using length(y)");
  const statements = (await main.branches.diff("main", "b")).databases[0]?.statements ?? [];
  expect(statements).toEqual([
    "ALTER TABLE public.t ALTER COLUMN x TYPE bigint",
    "ALTER TABLE public.t ALTER COLUMN y TYPE integer USING y::integer /* this conversion is a guess: check it */",
  ]);
  await main.sql.exec(statements.join(";"));
  expect(await main.sql`select y from t`).toEqual([{ y: 20 }]);
});
