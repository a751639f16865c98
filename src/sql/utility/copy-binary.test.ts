/** COPY in binary format. The expected bytes are PostgreSQL 15's. */
// @slow
import { expect, test } from "vitest";
import { concatBytes } from "../../base/bytes.ts";
import { MemoryServer, type TestSession } from "../session/testing/memory-server.ts";
import { SqlError } from "../sql-error.ts";

const HEADER = "5047434f50590aff0d0a000000000000000000";
const ROWS = "0002000000040000000100000002c3a9" + "00020000000400000002ffffffff";

const bytesOf = (hex: string): Uint8Array => Uint8Array.from(hex.match(/../g) ?? [], (it) => Number.parseInt(it, 16));

/** Returns the output as hexadecimal, the command tag, or the error. The input is sent in pieces of `size` bytes. */
async function copy({ session }: TestSession, sql: string, input: string, size: number): Promise<string> {
  const [bytes, output] = [bytesOf(input), [] as Uint8Array[]];
  let tag: string | undefined;
  try {
    for await (const result of session.query(sql)) {
      if (result.type === "copy-in") {
        for (let at = 0; at < bytes.length; at += size) await result.write(bytes.subarray(at, at + size));
        tag = await result.finish();
      } else if (result.type === "copy-out") {
        for (let rows = await result.next(); rows !== undefined; rows = await result.next())
          output.push(...rows.filter((row) => row instanceof Uint8Array));
      }
    }
  } catch (error) {
    if (error instanceof SqlError) return `${error.sqlState} ${error.message}`;
    throw error;
  }
  return tag ?? concatBytes(output).toHex();
}

async function setUp(definition: string) {
  const server = new MemoryServer();
  const session = await server.connect();
  await session.run(definition);
  const run = (sql: string, input = "", size = 1_000): Promise<string> => server.until(copy(session, sql, input, size));
  return { session, run };
}

test("binary COPY reads rows from pieces of any size, and writes the same bytes", async () => {
  const { session, run } = await setUp("create table t (id int primary key, s varchar(3))");
  expect(await run("copy t to stdout (format binary)")).toBe(`${HEADER}ffff`);
  for (const size of [1, 7, 1_000]) {
    await session.run("delete from t");
    expect(await run("copy t from stdin binary", `${HEADER}${ROWS}ffff`, size)).toBe("COPY 2");
  }
  expect(await run("copy t to stdout (format binary)")).toBe(`${HEADER}${ROWS}ffff`);
});

test("binary COPY rejects malformed input, and loads nothing", async () => {
  const { session, run } = await setUp("create table t (id int, s varchar(3))");
  for (const [input, error] of Object.entries({
    "": "22P04 COPY file signature not recognized",
    [`${HEADER}0001`]: "22P04 row field count is 1, expected 2",
    [`${HEADER}0002fffffffe`]: "22P04 invalid field size",
    [`${HEADER}00027fffffff`]: "54000 requested length too large",
    [HEADER + ROWS.slice(0, -2)]: "22P04 unexpected EOF in COPY data",
    [`${HEADER}${ROWS}ffff00`]: "22P04 received copy data after EOF marker",
    [`${HEADER}0002000000050000000100ffffffff`]: "22P03 incorrect binary data format",
    [`${HEADER}0002ffffffff0000000461626364`]: "22001 value too long for type character varying(3)",
  }))
    expect(await run("copy t from stdin (format binary)", input)).toBe(error);
  expect(await session.run("select count(*) from t")).toEqual(["0"]);
});

test("binary COPY carries composite values into a partitioned table", async () => {
  const { session, run } = await setUp(`create type pair as (a int, b text[]);
    create table t (id int, p pair) partition by list (id); create table one partition of t for values in (1)`);
  const data = await run("copy (select 1, (7, '{x}')::pair) to stdout (format binary)");
  expect(await run("copy t from stdin (format binary)", data)).toBe("COPY 1");
  expect(await session.run("table one")).toEqual(["1|(7,{x})"]);
});
