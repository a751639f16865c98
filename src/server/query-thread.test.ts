/** Real query threads, behind the wire protocol. `sql/threads/query-threads.test.ts` has the rules. */
// @slow
import pg from "pg";
import { expect, onTestFinished, test } from "vitest";
import { NodeClock } from "../host/node-clock.ts";
import { nodeQueryThreads } from "../host/query-thread-handle.ts";
import { siblingModule } from "../host/sibling-module.ts";
import { TestPort } from "../protocols/pg/testing/raw-client.ts";

const HEAP_MB = 64;

test("a thread returns text and binary rows, and only its query fails when its heap is full", async () => {
  const start = nodeQueryThreads(siblingModule(import.meta.url, "query-thread"), {
    threadsMax: 1,
    heapBytesMax: HEAP_MB * 2 ** 20,
  });
  // The real clock, because the threads' timeouts are in real time. No pool limits the memory of a statement.
  const options = { clock: new NodeClock(), queryThreads: { start, threadsMax: 1, heavySlices: 0 } };
  await using port = new TestPort({}, options);
  const client = new pg.Client({ ...(await port.address()), user: "althing", database: "althing" });
  client.on("error", () => undefined); // the port closes first
  await client.connect();
  onTestFinished(() => client.end());
  await client.query("create table t as select g as id, 'näme ' || g as name from generate_series(1, 3000) g");
  const query = { text: "select id, name, null as nothing from t where id > $1 order by id desc", values: [10] };
  const expected = Array.from({ length: 2_990 }, (_, i) => ({
    id: 3_000 - i,
    name: `näme ${3_000 - i}`,
    nothing: null,
  }));
  expect((await client.query(query)).rows).toEqual(expected);
  const types = { getTypeParser: () => (value: string) => Buffer.from(value).toString("hex") };
  const binary = { text: "select id, name from t where id = $1", values: [7], binary: true, types };
  expect((await client.query(binary)).rows).toEqual([{ id: "00000007", name: "6ec3a46d652037" }]);

  await client.query("set work_mem = '1TB'");
  const columns = Array.from({ length: 200 }, (_, i) => `g + ${i}.5::float8`).join();
  const hog = `select ${columns} from generate_series(1, 100000000) g order by -g`;
  await expect(client.query(hog)).rejects.toMatchObject({
    code: "53200",
    detail: expect.stringContaining("its thread") as unknown,
  });
  await client.query("set statement_timeout = 200");
  await expect(client.query("select count(*) from t a, t b, t c, t d")).rejects.toMatchObject({ code: "57014" });
  await client.query("set statement_timeout = 0");
  expect((await client.query(query)).rows).toEqual(expected);
  expect(port.events.map(({ type }) => type)).not.toContain("thread-fallback");
}, 120_000);
