/** Jobs over the files and rows of a real node. What functions may do to a task: `run-job.test.ts`. */
// @slow
import { mkdtemp, readFile, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { expect, test, vi } from "vitest";
import { start } from "../althing.ts";
import { fromUtf8 } from "../base/bytes.ts";
import { textValues } from "../database/value-codec.ts";
import type { StoredFile } from "../mapreduce/job-storage.ts";
import type { JobRunEvent } from "./job-options.ts";
import { KeyspaceStorage } from "./keyspace-storage.ts";
import { runJobFile } from "./run-job.ts";

test("job-storage/atomic-publish a job reads files and rows of a cluster, and writes a folder there", async () => {
  const folder = await mkdtemp(join(tmpdir(), "althing-cluster-job-"));
  const node = await start({ dir: join(folder, "node") });
  try {
    const endpoints = [node.address];
    await node.files.createBucket("books");
    await node.files.write("books/in/one.txt", "a b a\n");
    await node.files.write("books/in/two.txt", "b a");
    await node.files.write("books/in/_hidden", "c");
    const chain = fileURLToPath(new URL("./testing/chain-job.ts", import.meta.url));
    const options = { input: "books/in", endpoints, executors: 1 };
    expect(await runJobFile(chain, { ...options, output: "books/out" })).toMatchObject({ output: "books/out" });
    expect(await node.files.text("books/out/part-00000")).toBe("2\t1\n3\t1\n");
    await expect(runJobFile(chain, { ...options, output: "books/out" })).rejects.toMatchObject({
      code: "ALREADY_EXISTS",
    });
    const names: string[] = [];
    for await (const { path } of node.files.list("books")) names.push(path);
    expect(names).toEqual(["books/in/_hidden", "books/in/one.txt", "books/in/two.txt", "books/out/part-00000"]);

    await node.db.transaction((tx) => {
      for (let i = 0; i < 9; i++) tx.put(["visit", i], { user: `u${i % 2}` });
      tx.put(["other"], 1);
    });
    const rows = join(folder, "rows.ts");
    const job = `import { job, jsonl, sum } from "althing/mapreduce";
      export default job({ input: jsonl('keyspace:["visit"]'), map: ({ value }, emit) => emit(value.user, 1), reduce: sum() });`;
    await writeFile(rows, job);
    const output = join(folder, "counts");
    await runJobFile(rows, { output, endpoints, executors: 1 });
    expect(await readFile(join(output, "part-00000"), "utf8")).toBe("u0\t5\nu1\t4\n");

    await node.db.withValues(textValues).put(["large", 1], '{"id":9007199254740993,"float":100000000000000000000}');
    const large = join(folder, "large.ts");
    const exact = `import { job, jsonl } from "althing/mapreduce";
      export default job({ input: jsonl(), map: ({ value }, emit) => emit(String(value.id), typeof value.float) });`;
    await writeFile(large, exact);
    await runJobFile(large, { input: 'keyspace:["large"]', output: join(folder, "exact"), endpoints, executors: 1 });
    expect(await readFile(join(folder, "exact", "part-00000"), "utf8")).toBe("9007199254740993\tnumber\n");

    const asRows = { output: 'keyspace:["count"]', endpoints, executors: 1 };
    expect(await runJobFile(rows, asRows)).toMatchObject({ output: 'keyspace:["count"]' });
    expect(
      await node.db.getMany([
        ["count", "u0"],
        ["count", "u1"],
        ["visit", 0],
      ]),
    ).toEqual([5, 4, { user: "u0" }]);
    await expect(runJobFile(rows, asRows)).rejects.toMatchObject({ code: "ALREADY_EXISTS" });
  } finally {
    await node.close();
    await rm(folder, { recursive: true, force: true });
  }
}, 180_000); // three jobs, each with processes of its own

test("a local job that is cancelled after its last stage writes no rows", async () => {
  await using node = await start({ memory: true });
  await node.files.createBucket("books");
  await node.files.write("books/in", "a b a\n");
  const stop = new AbortController();
  let isLastStage = false;
  const onEvent = (event: JobRunEvent): void => {
    isLastStage ||= event.type === "stage" && event.stage === event.stages - 1;
  };
  // The job checks the prefix before its first stage, and again before it writes the rows.
  using _ = vi.spyOn(KeyspaceStorage.prototype, "exists").mockImplementation(() => {
    if (isLastStage) stop.abort();
    return Promise.resolve(false);
  });
  const chain = fileURLToPath(new URL("./testing/chain-job.ts", import.meta.url));
  const options = { input: "books/in", output: 'keyspace:["count"]', endpoints: [node.address], executors: 1 };
  await expect(runJobFile(chain, { ...options, where: "here", signal: stop.signal, onEvent })).rejects.toMatchObject({
    code: "ABORTED",
    message: 'Cannot write keyspace:["count"]: the job was cancelled. None of its rows is there',
  });
  const rows: unknown[] = [];
  for await (const row of node.db.scan({ prefix: ["count"] })) rows.push(row);
  expect(rows).toEqual([]);
}, 180_000);

test("a job does not start where its folder could not be renamed", async () => {
  await using node = await start({ memory: true });
  const { files } = node;
  await files.createBucket("books");
  await files.write("books/in", "a b a\n");
  await files.setQuota("books/limited/", { bytes: 1_000 });
  await files.createBucket("locked");
  await files.enableObjectLock("locked", null);
  await files.write("locked/in", "a b a\n");
  await files.createBucket("versioned");
  const body = "<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>";
  expect((await fetch(`http://${node.address}/versioned?versioning`, { method: "PUT", body })).status).toBe(200);
  await files.write("versioned/out/part-00000", "old");
  await files.remove("versioned/out/", { recursive: true });

  const chain = fileURLToPath(new URL("./testing/chain-job.ts", import.meta.url));
  const onEvent = vi.fn<() => void>();
  const options = { input: "books/in", endpoints: [node.address], executors: 1, onEvent };
  const run = (output: string) => runJobFile(chain, { ...options, output });
  await expect(run("versioned/out")).rejects.toThrow("versioned/out/ has older versions");
  await expect(run("books/limited")).rejects.toThrow("books/limited/ has a quota");
  await expect(run("locked/out")).rejects.toThrow("the bucket locked has object lock");
  await expect(
    runJobFile(chain, { ...options, input: "locked/in", output: 'keyspace:["count"]', where: "nodes" }),
  ).rejects.toThrow("the bucket locked has object lock, so the nodes cannot");
  expect(onEvent).not.toHaveBeenCalled();
  expect(await run("versioned/ou")).toMatchObject({ output: "versioned/ou" });
}, 180_000); // five jobs, each with processes of its own

test("a job reads SQL tables, all in one snapshot, whatever happens to them meanwhile", async () => {
  const folder = await mkdtemp(join(tmpdir(), "althing-table-job-"));
  const node = await start({ memory: true });
  const storage = new KeyspaceStorage([`http://${node.address}`]);
  try {
    const { sql } = node;
    await sql`create schema shop`;
    await sql`create type shop.kind as enum ('new', 'used')`;
    await sql`create domain shop.price as numeric`;
    await sql`create domain shop.id as bigint`;
    await sql`create table shop.orders (id bigint primary key, gone int, price shop.price, at timestamptz, kind shop.kind, more json, ids shop.id[])`;
    await sql`create index on shop.orders (price)`;
    await sql`insert into shop.orders values (1, 0, 1.10, '2026-01-02 03:04+01', 'used', e'{"a":\\n1}', '{1,9007199254740993}'), (9007199254740993, 0, 'NaN', null, null, null, null)`;
    await sql`alter table shop.orders drop column gone`;
    await sql`alter table shop.orders add column note text default 'none'`;
    await sql`create table visits (name text)`;
    await sql`insert into visits select 'u' || i % 2 from generate_series(1, 2001) i`;
    await sql`create view seen as select * from visits`;

    const file = join(folder, "visits.ts");
    const job = `import { job, jsonl, sum } from "althing/mapreduce";
      export default job({ input: jsonl("table:visits"), map: ({ name }, emit) => emit(name, 1), reduce: sum() });`;
    await writeFile(file, job);
    await runJobFile(file, { output: join(folder, "counts"), endpoints: [node.address], executors: 1 });
    expect(await readFile(join(folder, "counts/part-00000"), "utf8")).toBe("u0\t1000\nu1\t1001\n");

    const twice = join(folder, "twice.ts");
    const stages = `import { job, jsonl, sum } from "althing/mapreduce";
      const stage = job({ input: jsonl("table:late"), map: (_, emit) => emit("rows", 1), reduce: sum() });
      export default [stage, stage];`;
    await writeFile(twice, stages);
    await sql`create table late as select 1 as n`;
    const [early] = await storage.list("table:late");
    await sql`insert into late values (2)`;
    // The first stage gets an older snapshot, so that the row is written behind it whatever the timing is.
    const list = vi.spyOn(KeyspaceStorage.prototype, "list");
    list.mockImplementationOnce((path) => storage.list(path, early));
    await runJobFile(twice, { output: join(folder, "twice"), endpoints: [node.address], executors: 1 });
    list.mockRestore();
    expect(await readFile(join(folder, "twice/part-00000"), "utf8"), "also in a later stage").toBe("rows\t1\n");

    const rowsOf = async (parts: readonly StoredFile[]): Promise<readonly unknown[]> => {
      let text = "";
      for (const part of parts) for await (const page of storage.read(part, 0)) text += fromUtf8(page);
      return text.split("\n").flatMap((line) => (line === "" ? [] : [JSON.parse(line) as unknown]));
    };
    const orders = await storage.list("table:althing.shop.orders");
    await sql`drop table shop.orders`;
    await sql`truncate visits`;
    const ids = [1, "9007199254740993"];
    expect(await rowsOf(orders)).toEqual([
      { id: 1, price: "1.10", at: "2026-01-02T02:04:00+00:00", kind: "used", more: { a: 1 }, ids, note: "none" },
      { id: ids[1], price: "NaN", at: null, kind: null, more: null, ids: null, note: "none" },
    ]);
    expect(await rowsOf(await storage.list("table:visits", orders[0]))).toHaveLength(2_001);
    expect(await rowsOf(await storage.list("table:visits"))).toEqual([]);
    await expect(storage.list("table:shop.orders")).rejects.toMatchObject({ code: "NOT_FOUND" });
    expect(await rowsOf(await storage.list("table:seen", orders[0]))).toHaveLength(2_001);

    await node.sql.exec(`create domain prices as numeric[];
      create table lists as select '{"{0.12345678901234567890}"}'::prices[] as l`);
    expect(await rowsOf(await storage.list("table:lists"))).toEqual([{ l: [["0.12345678901234567890"]] }]);

    await node.sql.exec(`create table parts (a int, b text) partition by list (a);
      create table one partition of parts for values in (1);
      create table two (b text, a int);
      alter table parts attach partition two for values in (2);
      insert into parts values (1, 'x'), (2, 'y');
      create materialized view totals as select count(*) as n from parts with no data`);
    expect(JSON.stringify(await rowsOf(await storage.list("table:parts")))).toBe('[{"a":1,"b":"x"},{"a":2,"b":"y"}]');
    await expect(storage.list("table:totals")).rejects.toThrow("has not been populated");
    await sql`refresh materialized view totals`;
    expect(await rowsOf(await storage.list("table:totals"))).toEqual([{ n: 2 }]);
  } finally {
    storage.close();
    await node.close();
    await rm(folder, { recursive: true, force: true });
  }
}, 180_000);

test("job-master/distinct-attempts a job on the nodes compares CSV headers and then aligns its splits", async () => {
  const folder = await mkdtemp(join(tmpdir(), "althing-align-job-"));
  try {
    await using node = await start({ dir: join(folder, "node"), jobSlots: 1 });
    await node.files.createBucket("sales");
    for (const name of ["a", "b"])
      await node.files.write(`sales/in/${name}.csv`, `city\n${`"${name}\n"\n`.repeat(50)}`);
    const file = join(folder, "cities.ts");
    const job = `import { csv, job, sum } from "althing/mapreduce";
      export default job({ input: csv(), map: ({ city }, emit) => emit(city.trim(), 1), reduce: sum() });`;
    await writeFile(file, job);
    const limits = { splitMb: 1e-4, partitions: 1, maxAttempts: 1, taskTimeoutMs: 60_000 };
    const paths = { input: "sales/in", output: "sales/out" };
    const token = (await readFile(join(folder, "node", "admin.token"), "utf8")).trim();
    await runJobFile(file, { ...paths, ...limits, endpoints: [node.address], token, where: "nodes" });
    expect(await node.files.text("sales/out/part-00000")).toBe("a\t50\nb\t50\n");
  } finally {
    await rm(folder, { recursive: true, force: true });
  }
}, 180_000);
