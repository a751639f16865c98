/** Queues, keys and debouncing for the runs that events start. */
// @slow
import { afterAll, expect, test, vi } from "vitest";
import { start } from "../althing.ts";
import { type FileEvent, openEngine, saga, type TableEvent } from "../saga.ts";

const WAIT = { timeout: 30_000 };
const node = await start({ memory: true });
afterAll(() => node.close());

test("the queue limits all runs, and its perKey those of each tenant's folder", async () => {
  await node.files.createBucket("uploads");
  const { promise: opened, resolve: open } = Promise.withResolvers<void>();
  const [active, done] = [new Set<string>(), [] as string[]];
  let [most, mostOfTenant] = [0, 0];
  const on = { bucket: "uploads", prefix: "in/", queue: "ocr", key: { folders: 1 } };
  const ingest = saga("ingest", { on }, (ctx, { key }: FileEvent) =>
    ctx.step("ocr", async () => {
      active.add(key);
      most = Math.max(most, active.size);
      mostOfTenant = Math.max(mostOfTenant, [...active].filter((other) => other[3] === key[3]).length);
      await opened;
      active.delete(key);
      done.push(key);
    }),
  );
  const queues = { ocr: { concurrency: 3, perKey: { concurrency: 2 } } };
  await using engine = await openEngine(node, { sagas: [ingest], queues });
  for (const tenant of ["a", "b"])
    for (let i = 0; i < 6; i++) await node.files.write(`uploads/in/${tenant}/x/${i}`, "");
  await vi.waitFor(async () => expect([active.size, (await engine.list()).length]).toEqual([3, 12]), WAIT);
  expect([...active].sort()).toEqual(["in/a/x/0", "in/a/x/1", "in/b/x/0"]);
  expect(new Set((await engine.list()).map(({ queue, key }) => `${queue} ${key}`))).toEqual(
    new Set(["ocr a", "ocr b"]),
  );
  open();
  await vi.waitFor(() => expect(done).toHaveLength(12), WAIT);
  expect([most, mostOfTenant]).toEqual([3, 2]);
});

test("the events of a row replace the input of its waiting run, and postpone it", async () => {
  await node.sql`create table docs (id int primary key, org text, n int, body text)`;
  const on = { table: "docs", key: { column: "org" }, debounceMs: 3_600_000 };
  const index = saga("index", { on }, () => Promise.resolve());
  await using engine = await openEngine(node, { sagas: [index] });
  const runs = () => engine.list({ saga: "index" });
  await node.sql.exec("insert into docs values (1, 'acme', 0, repeat('x', 100000)), (2, 'acme', 0, '')");
  await vi.waitFor(async () => expect(await runs()).toHaveLength(2), WAIT);
  const [first, second] = await runs();
  await node.sql.exec("update docs set n = 1, body = '' where id = 1; update docs set n = 777 where id = 1");
  await node.sql`insert into docs values (3, null, 0, '')`;
  await vi.waitFor(async () => expect((await runs()).map(({ key }) => key)).toEqual(["acme", "acme", '["3"]']), WAIT);
  const replaced = await engine.run(first?.id ?? "").status();
  expect(replaced.input).toContain("777");
  expect(replaced.startMs).toBeGreaterThan(first?.startMs ?? Number.POSITIVE_INFINITY);
  expect((await runs())[1]).toEqual(second);
});

test("event-debounce/last-event-runs: an event after the delay gets its own run", async () => {
  await node.sql`create table pages (id int primary key, n int)`;
  const seen: unknown[] = [];
  const crawl = saga("crawl", { on: { table: "pages", debounceMs: 20 } }, (ctx, event: TableEvent<{ n: number }>) =>
    ctx.step("crawl", () => void seen.push(event.new?.n)),
  );
  await using _ = await openEngine(node, { sagas: [crawl] });
  await node.sql`insert into pages values (1, 0)`;
  await vi.waitFor(() => expect(seen).toEqual([0]), WAIT);
  await node.sql`update pages set n = 1`;
  await vi.waitFor(() => expect(seen).toEqual([0, 1]), WAIT);
});

test("a key that no node can compute is rejected", async () => {
  await node.sql`create table notes (id int primary key)`;
  const define = (on: object) => saga("keyed", { on: { table: "notes", ...on } }, () => Promise.resolve());
  expect(() => define({ key: () => "a" })).toThrow('on.key must be { column: "tenant" }');
  expect(() => define({ key: { folders: 1 } })).toThrow("folders");
  expect(() => define({ debounceMs: 0 })).toThrow("on.debounceMs must be an integer from 1");
  await expect(openEngine(node, { sagas: [define({ key: { column: "org" } })] })).rejects.toThrow(
    'column "org" of relation "notes" does not exist',
  );
});
