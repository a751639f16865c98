/** Whatever a client can make the node keep is charged and freed again, and no message takes long to reject. */
// @slow
import { describe, expect, test } from "vitest";
import { NodeWatchdog } from "../../host/node-watchdog.ts";
import { MemoryPool } from "../../sql/budget/memory-pool.ts";
import { measuredAgainIf } from "../../sql/budget/testing/budget-server.ts";
import { bind, execute, message, parse, query, type RawClient, sync, TestPort } from "./testing/raw-client.ts";

const MB = 1024 * 1024;
const long = "ą".repeat(200_000);
const list = `SELECT 1 WHERE 0 IN (${"1,".repeat(3_000)}1)`;
const many = <T>(count: number, item: (i: number) => T): T[] => Array.from({ length: count }, (_, i) => item(i));
const newPool = (): MemoryPool => new MemoryPool({ bytesMax: 4 * MB, statementBytesMax: 4 * MB });

async function errorOf(client: RawClient, ...messages: readonly Uint8Array[]): Promise<string | undefined> {
  client.send(...messages);
  return (await client.ready()).find((response) => response.startsWith("ERROR"))?.slice(6, 11);
}

/** Each call makes a session in a transaction keep between 0.1 and 2 MB more. */
const hoards: Readonly<Record<string, (i: number) => readonly Uint8Array[]>> = {
  "trees of prepared statements": (i) => [parse(list, `s${i}`), sync],
  PREPARE: (i) => [query(`PREPARE s${i} AS ${list}`)],
  "names of statements": (i) => [parse("", long + i), sync],
  "types of parameters": (i) => [parse("SELECT 1", `s${i}`, new Array(30_000).fill(23)), sync],
  "the unnamed statement": () => [parse(`SELECT '${long}'`), sync],
  "parameters of the unnamed portal": () => [parse("SELECT $1::text"), bind([long]), sync],
  "names of portals": (i) => [parse(""), bind([], { portal: long + i }), sync],
  "formats of portals": (i) => [parse(""), bind([], { portal: `p${i}`, results: new Array(30_000).fill(0) }), sync],
  "closed statements of portals": (i) => [parse(list), bind([], { portal: `p${i}` }), parse(""), sync],
  cursors: (i) => [query(many(20, (j) => `DECLARE c${i}_${j} CURSOR FOR SELECT 1`).join(";"))],
  settings: (i) => [query(`SET app.v${i} = '${long}'`)],
  savepoints: () => [query("SAVEPOINT s;".repeat(500))],
  "channels of savepoints": (i) => [query(many(100, (j) => `LISTEN c${i}_${j}; SAVEPOINT s`).join(";"))],
  notifications: () => [query("SELECT count(pg_notify('é', g::text)) FROM generate_series(1, 2000) g")],
};

describe("memory", () => {
  test.for(Object.entries(hoards))("many sessions cannot keep more than the pool: %s", async ([, hoard]) => {
    const pool = newPool();
    {
      await using port = new TestPort({}, { pool });
      const other = await port.login();
      let [error, count]: [string | undefined, number] = [undefined, 0];
      for (; error === undefined && count < 40; count++) {
        const client = await port.login();
        await client.run("BEGIN");
        error = await errorOf(client, ...hoard(count));
      }
      expect([error, count > 2]).toEqual(["53200", true]);
      expect(await errorOf(other, parse("SELECT $1::text"), bind(["é"]), execute(), sync)).toBeUndefined();
    }
    expect([pool.heldBytes, pool.sessionBytes]).toEqual([0, 0]);
  });

  test.for<[string, readonly Uint8Array[]]>([
    ["Close", [parse(list, "s"), message("C", Buffer.from("S"), "s"), sync]],
    ["DEALLOCATE", [query(`PREPARE s AS ${list}; DEALLOCATE ALL`)]],
    ["a new unnamed statement and portal", [parse(`SELECT $1, '${long}'`), bind([long]), execute(), sync]],
    ["CLOSE", [query(`DECLARE c CURSOR FOR ${list}; CLOSE c`)]],
    ["RELEASE", [query(`SAVEPOINT a; SET app.v = '${long}'; SAVEPOINT b; RELEASE a`)]],
    ["ROLLBACK TO", [query(`SAVEPOINT a; SET app.v = '${long}'; SAVEPOINT b; ROLLBACK TO a; RELEASE a`)]],
    ["the end of a long query", [query(`${list} OR '${long}' = ''`)]],
  ])("%s frees memory within a transaction", async ([, messages]) => {
    await using port = new TestPort({}, { pool: newPool() });
    const client = await port.login();
    await client.run("BEGIN");
    for (let i = 0; i < 25; i++) expect(await errorOf(client, ...messages)).toBeUndefined();
  });

  test("savepoints keep the settings that they can restore", async () => {
    await using port = new TestPort({}, { pool: newPool() });
    const text = `BEGIN; ${"SELECT 1 FROM set_config('app.v', repeat('ą', 200000), true); SAVEPOINT s;".repeat(20)}`;
    expect(await errorOf(await port.login(), query(text))).toBe("53200");
  });

  test("an incomplete line of COPY is charged", async () => {
    const pool = newPool();
    await using port = new TestPort({}, { pool });
    const client = await port.login();
    await client.run("CREATE TABLE t (v text)");
    expect(await errorOf(client, query("COPY t FROM STDIN"), message("d", Buffer.from(long.repeat(11))))).toBe("53200");
    expect(pool.heldBytes).toBe(0);
  });
});

const ints = (...values: readonly number[]): Buffer => Buffer.from(Int32Array.from(values).buffer).swap32();
const MAX = 2 ** 31 - 1;
const call = (type: string, value: string | Uint8Array, format = 0) =>
  [parse(`SELECT $1::${type} IS NULL`), bind([value], { formats: [format] }), execute(), sync] as const;
const copy = (options: string, data: string) =>
  [query(`COPY t FROM STDIN ${options}`), message("d", Buffer.from(data)), message("c")] as const;

test.for<[string, () => readonly Uint8Array[], string]>([
  ["an array with too few elements", () => call("int[]", ints(2, 0, 23, MAX, 1, MAX, 1), 1), "22P03"],
  ["an array whose upper bound overflows", () => call("int[]", ints(1, 1, 23, 1, MAX, -1), 1), "54000"],
  ["large exponents in jsonb", () => call("jsonb", `[${"1e131071,".repeat(5_000)}1]`), "54000"],
  ["large exponents in malformed json", () => call("json", `[${"1e131071,".repeat(5_000)}`), "22P02"],
  ["a record with many fields", () => call("t", `(${",".repeat(3 * MB)})`), "22P02"],
  ["invalid UTF-8 at the end", () => call("text", Buffer.from("aé€😀".repeat(3 * MB)).subarray(0, -1)), "22021"],
  ["a line of COPY with many fields", () => copy("CSV", ",".repeat(7 * MB)), "22P04"],
  ["a line of COPY with many escaped line breaks", () => copy("", `${"ą\\\n".repeat(3 * MB)}\t`), "22P04"],
  ["an open quote in COPY", () => copy("CSV", `"${"ą\n".repeat(5 * MB)}`), "22P04"],
  ["an open quote in the header of COPY", () => copy("CSV HEADER", `"${"ą\n".repeat(5 * MB)}`), "54000"],
])("%s is rejected without much CPU time", async ([, messagesOf, sqlState]) => {
  await using port = new TestPort();
  const client = await port.login();
  await client.run("CREATE TABLE t (v text)");
  const [messages, watchdog] = [messagesOf(), new NodeWatchdog()];
  const measure = async (): Promise<number> => {
    const fromMs = watchdog.cpuMs();
    expect(await errorOf(client, ...messages)).toBe(sqlState);
    return watchdog.cpuMs() - fromMs;
  };
  expect(await measuredAgainIf((cpuMs) => cpuMs >= 2_000, measure)).toBeLessThan(2_000);
});
