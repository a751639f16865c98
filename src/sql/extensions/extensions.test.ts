/** What `test/sql/statements/` cannot check: pgvector, which PostgreSQL lacks, and extensions outside the session. */
// @slow
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { describe, expect, it } from "vitest";
import { runLogicTest } from "../query/testing/logic-test.ts";
import { MemoryServer } from "../session/testing/memory-server.ts";
import { testEnvironment } from "../values/testing/test-environment.ts";
import { availableExtensions } from "./available.ts";
import { EXTENSION_OIDS } from "./define-extension.ts";
import { loadExtension, portableTypes } from "./loaded-extension.ts";

describe("extensions", () => {
  it("have disjoint ranges below the OIDs of users, and their types keep their OIDs (extension/fixed-oids)", () => {
    const firsts = availableExtensions.map(({ firstOid }) => firstOid);
    expect(new Set(firsts).size).toBe(firsts.length);
    expect(Math.max(...firsts) + EXTENSION_OIDS).toBeLessThanOrEqual(16_384);
    const types = availableExtensions.flatMap((extension) => loadExtension(extension).typesIn("public"));
    expect(types.map(({ name, oid }) => `${name} ${oid}`)).toEqual([
      "citext 15240",
      "hstore 15480",
      "vector 15600",
      "halfvec 15602",
      "gtrgm 15840",
      "ltree 14760",
      "lquery 14762",
      "ltxtquery 14764",
    ]);
  });

  it.each([
    [15_480, '"a"=>NULL, "bb"=>"é"', "000000020000000161ffffffff00000002626200000002c3a9"],
    [15_600, "[1,-2.5]", "000200003f800000c0200000"],
    [15_602, "[1,-2.5]", "000200003c00c100"],
  ])("have the binary format of PostgreSQL: %i", (oid, text, hex) => {
    const [type, environment] = [portableTypes.byOid(oid), testEnvironment()];
    const bytes = Buffer.from(hex, "hex");
    expect(type?.binaryOf(type.parse(text, -1, environment), environment)).toEqual(new Uint8Array(bytes));
    expect(type?.textOf(type.readBinary(bytes, -1, environment), environment)).toBe(text);
    expect(() => type?.readBinary(bytes.subarray(0, -1), -1, environment)).toThrow("insufficient data");
  });

  it("have the binary format of PostgreSQL: ltree", () => {
    const [type, environment] = [portableTypes.byOid(14_760), testEnvironment()];
    const bytes = Uint8Array.fromHex("01612e62");
    expect(type?.binaryOf(type.readBinary(bytes, -1, environment), environment)).toEqual(bytes);
    expect(() => type?.readBinary(bytes.subarray(1), -1, environment)).toThrow("unsupported ltree version number 97");
  });

  it("give the results of pgvector", async () => {
    const session = await new MemoryServer().connect();
    const script = readFileSync(join(import.meta.dirname, "testing/vector.slt"), "utf8");
    expect(await runLogicTest("vector", script, (sql) => session.rows(sql))).toBe("");
  });

  it.each(["short", "threads"] as const)("are evaluated in tablets, on the path %s", async (path) => {
    const server = new MemoryServer();
    const { link } = server.cluster;
    const { programs } = link;
    let opened = 0;
    if (programs !== undefined) link.programs = (...args) => (opened++, programs(...args));
    const session = await server.connect(server.newServer(2, { plainRows: 1 }, path));
    await session.run(`
      create schema ext; set search_path = public, ext;
      create extension citext schema ext; create extension hstore; create extension vector;
      create table t (name citext, tags hstore, point vector(1));
      insert into t select chr(65 + g % 2 * 32) || g % 3, hstore('k', g::text), array[g] from generate_series(1, 30) g`);
    for (const [query, result] of Object.entries({
      "select count(*), lower(max(name)) from t where name = 'a1' or name like 'A2%'": "20|a2",
      "select count(*) from t where tags -> 'k' < '2' and point <-> '[0]' > 5 group by name order by name": "3\n4\n3",
      "select sum(point), avg(point) from t where tags ? 'k'": "[465]|[15.5]",
    })) {
      opened = 0;
      expect(await session.run(query)).toEqual([result]);
      expect(opened).toBeGreaterThan(0);
    }
  });

  it("do not populate a field from hstore without the checks of its domain", async () => {
    const session = await new MemoryServer().connect();
    await session.run(`
      create extension hstore; create domain positive as int not null check (value > 0);
      create table t (a positive, b text); insert into t values (1, 'x')`);
    for (const call of ["t #= 'a=>-1'", "populate_record(t, 'a=>NULL')", "populate_record(null::t, 'b=>y')"])
      expect(await session.rows(`select ${call} from t`)).toMatch(/^235(02|14) .*domain positive/);
    expect(await session.run("select t #= 'b=>y' from t")).toEqual(["(1,y)"]);
    const advised = "select jsonb_populate_record(t, hstore_to_jsonb('a=>2')) from t";
    expect(await session.run(advised)).toEqual(["(2,x)"]);
  });

  it("populate a row of a table named record from hstore", async () => {
    const session = await new MemoryServer().connect();
    await session.run("create extension hstore; create table record (a int)");
    expect(await session.run("select populate_record(null::public.record, 'a=>1')")).toEqual(["(1)"]);
    expect(await session.rows("select populate_record(row(0), 'f1=>1')")).toMatch(/^0A000 /);
  });

  it("name the available ones for an unknown extension", async () => {
    const { session } = await new MemoryServer().connect();
    await expect(session.query("create extension postgis")[Symbol.asyncIterator]().next()).rejects.toMatchObject({
      sqlState: "0A000",
      fields: { detail: expect.stringContaining("citext, fuzzystrmatch, hstore") as string },
    });
  });
});
