/** Values of a few megabytes, with the default sizes: every way in and out of the protocol converts them in pieces. */
// @slow
import { createHash } from "node:crypto";
import pg from "pg";
import { expect, test } from "vitest";
import { MemoryDisk } from "../../host/memory-disk.ts";
import { MessageReader } from "./client-messages.ts";
import { message, query, sync, TestPort } from "./testing/raw-client.ts";

const text = `é😀 \t\\ "it's",\r\n${"x".repeat(200)}`.repeat(5_000);
const bytes = Buffer.from(text).fill(0, 100, 200);
const document = { k: [text, ...Array.from({ length: 3_000 }, (_, i) => ({ i }))] };
const array = [text, null, "plain".repeat(20_000)];
const TABLE = "create table t (id int primary key, s text, b bytea, j jsonb, k json, a text[])";

/** A failure would otherwise print megabytes. */
const digest = (value: unknown): string => {
  const parts = [value].flat(2).map((it) => (Buffer.isBuffer(it) ? it.toString("hex") : it));
  return createHash("md5").update(JSON.stringify(parts)).digest("hex");
};

async function open(port: TestPort): Promise<pg.Client> {
  const client = new pg.Client({ ...(await port.address()), user: "althing", database: "althing" });
  client.on("error", () => undefined); // the port closes first
  await client.connect();
  await client.query(TABLE);
  return client;
}

const rowsOf = async (client: pg.Client, sql: string, ...values: unknown[]): Promise<string> =>
  digest((await client.query({ text: sql, values, rowMode: "array" })).rows);

test.each(["short", "threads"] as const)("parameters, results, spill files and COPY: %s", async (path) => {
  await using port = new TestPort({}, { disk: new MemoryDisk() }, path);
  const client = await open(port);
  const row = [text, bytes, document, document, array];
  const insert = "insert into t values (1, $1, $2, $3, $4, $5) returning s, b, j, k, a";
  await client.query("set work_mem = '1MB'");
  expect(await rowsOf(client, insert, ...row)).toBe(digest([row]));
  await client.query("insert into t (id, b) values (2, $1), (3, '')", [`\\x${bytes.toString("hex")}`]);
  const sorted = "with m as materialized (select * from t) select b from m order by -id";
  expect(await rowsOf(client, sorted)).toBe(digest([Buffer.of(), bytes, bytes]));
  await client.query("delete from t where id > 1");
  for (const options of path === "short" ? ["", "csv"] : [""]) {
    const lines: Buffer[] = [];
    client.connection.on("copyData", ({ chunk }: { chunk: Buffer }) => lines.push(Buffer.from(chunk)));
    await client.query(`copy t to stdout ${options}`);
    client.connection.removeAllListeners("copyData");
    expect(lines).toHaveLength(1);
    const raw = await port.login();
    raw.send(query(`delete from t; copy t from stdin ${options}`), message("d", ...lines), message("c"));
    expect(await raw.ready()).toContain("COPY 1");
    expect(await rowsOf(client, "select s, b, j, k, a from t where id = $1", 1)).toBe(digest([row]));
  }
  expect(port.events.filter((event) => "level" in event && event.level === "error")).toEqual([]);
});

test("literals, computed values, and errors that leave the connection usable", async () => {
  await using port = new TestPort();
  const client = await open(port);
  const literal = client.escapeLiteral(text);
  await client.query(`insert into t (id, s) values (1, ${literal}), (2, repeat('é', 600000))`);
  await client.query(`insert into t (id, s) values ($1, $x$${text}$x$)`, [3]);
  expect(await rowsOf(client, "select s from t")).toBe(digest([text, "é".repeat(600_000), text]));
  const position = `${Array.from(literal).length + 13}`;
  await expect(client.query(`select ${literal} a b c`)).rejects.toMatchObject({
    code: "42601",
    position: `${Number(position) - 2}`,
  });
  await expect(client.query("select $1::jsonb", [text])).rejects.toMatchObject({ code: "22P02" });
  await expect(client.query("create index on t (s)")).rejects.toMatchObject({ code: "54000" });
  expect((await client.query("select id from t where s = $1", [text])).rows).toEqual([{ id: 1 }, { id: 3 }]);
  const raw = await port.login();
  raw.send(message("Q", Buffer.from(text).subarray(0, -1), Buffer.of(0xff, 0)));
  expect((await raw.ready()).join()).toContain("22021");
});

test.each([1_000, 65_536, 700_000])("a huge message between others, in chunks of %i bytes", (size) => {
  const input = Buffer.concat([sync, message("d", bytes), sync, message("d", bytes), sync]);
  const reader = new MessageReader();
  reader.isTrusted = true;
  const found: unknown[] = [];
  for (let at = 0; at < input.length; at += size) {
    reader.push(Buffer.from(input.subarray(at, at + size)));
    for (let next = reader.next(); next !== undefined; next = reader.next())
      found.push(next.type === "copy-data" ? bytes.equals(next.bytes) : next.type);
  }
  expect([found, reader.pendingBytes]).toEqual([["sync", true, "sync", true, "sync"], 0]);
});
