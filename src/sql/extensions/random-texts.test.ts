/** ltree and fuzzystrmatch give PostgreSQL's results and error codes for random input. */
// @slow
import pg from "pg";
import { beforeAll, expect, test } from "vitest";
import { Prng } from "../../base/prng.ts";
import { postgresBinDirectory, sharedPostgres } from "../../host/postgres/testing/postgres-server.ts";
import { whenInstalled } from "../../host/postgres/testing/when-installed.ts";
import { MemoryServer, type TestSession } from "../session/testing/memory-server.ts";

const COUNT = process.env["ALTHING_LONG"] === "1" ? 20_000 : 1_000;
const prng = new Prng(1);
const pick = (list: string): string => prng.pick(list.split("/"));
const joined = (min: number, max: number, separator: string, draw: () => string): string =>
  Array.from({ length: prng.between(min, max) }, draw).join(separator);

const SOUNDS =
  "a/e/i/o/u/y/a/e/i/o/b/c/d/f/g/h/j/k/l/m/n/p/q/r/s/t/v/w/x/z/c/g/h/s/ch/sch/cc/gh/gn/gg/th/tt/ll/mb/zz/cz/wi/sh/ph/dg/" +
  "er/ia/ /-/é/mc/van /san /jose/ach/anger/ier/eau/ough/ows/ki/tz/or/ion/caesar/sugar/olm/es/ed";
const word = (): string => joined(0, 5, "", () => pick(SOUNDS));
const label = (): string => pick("a/a/b/b/ab/A/a_b/b_ab/0/_");
const path = (): string => joined(0, 4, ".", label);
const pattern = (): string => label() + pick("////*/@/%/*@/*%");
const bounds = (): string => pick("/////{2}/{0}/{1,}/{,2}/{1,2}/{,}/{0,1}");
const level = (): string => (prng.chance(0.35) ? "*" : pick("///!") + joined(1, 2, "|", pattern)) + bounds();
const query = (): string => joined(1, 3, ".", level);
const search = (depth = 3): string =>
  depth === 0 || prng.chance(0.3)
    ? pick("///!") + pattern()
    : pick("#/#/(#)/!(#)").replace("#", search(depth - 1) + pick(" & /|") + search(depth - 1));
const damaged = (text: string): string => {
  const at = prng.below(text.length + 1);
  return text.slice(0, at) + pick("/./*/!/|/{/}/,/%") + text.slice(at + prng.below(2));
};
const small = (): number => prng.between(-4, 4);

/** An expression over the texts `a` and `b` and the integers `i` and `j`, and how to draw the texts. */
const cases: readonly (readonly [expression: string, a: () => string, b: () => string])[] = [
  ["soundex(a), difference(a, b), levenshtein(a, b), levenshtein(a, b, abs(i), abs(j), 3)", word, word],
  ["least(levenshtein_less_equal(a, b, abs(i)), abs(i) + 1)", word, word],
  ["metaphone(a, 20), metaphone(b, 2)", word, word],
  ["dmetaphone(a), dmetaphone_alt(a)", word, word],
  ["a::ltree < b::ltree, a::ltree @> b::ltree, a::ltree || b, lca(a::ltree, b::ltree)", path, path],
  ["index(a::ltree, b::ltree, i)", path, () => joined(0, 2, ".", label)],
  ["subpath(a::ltree, i, j)", path, path],
  ["subpath(a::ltree, i)", path, path],
  ["subltree(a::ltree, i, j)", path, path],
  ["b::lquery, a::ltree ~ b::lquery", path, query],
  ["b::ltxtquery, a::ltree @ b::ltxtquery", path, search],
  ["a::ltree", () => damaged(path()), path],
  ["a::lquery", () => damaged(query()), path],
];

whenInstalled(postgresBinDirectory !== undefined, "random texts (PostgreSQL 17)", () => {
  let session: TestSession;
  let control: pg.Client;
  beforeAll(async () => {
    const setUp = "create extension ltree; create extension fuzzystrmatch";
    session = await new MemoryServer().connect();
    await session.run(setUp);
    control = new pg.Client({ connectionString: (await sharedPostgres()).url });
    await control.connect();
    await control.query(`begin; ${setUp}`);
    return () => control.end();
  });

  test.each(cases)("%s", { timeout: 120_000 }, async (expression, a, b) => {
    const create = `create or replace function outcome(a text, b text, i int, j int) returns text language plpgsql as $$
      begin return row(${expression})::text; exception when others then return sqlstate; end $$`;
    const rows = Array.from({ length: COUNT }, () => `('${a()}', '${b()}', ${small()}, ${small()})`);
    const select = `select concat_ws(' / ', a, b, i, j, outcome(a, b, i, j)) from (values ${rows.join()}) v (a, b, i, j)`;
    await control.query(create);
    await session.run(create);
    const wanted = (await control.query<[string]>({ text: select, rowMode: "array" })).rows.flat();
    const actual = (await session.run(select)).join().split("\n");
    const wrong = wanted.flatMap((row, i) => (row === actual[i] ? [] : `${row}, not ${actual[i]}`));
    expect(wrong.toSorted((x, y) => x.length - y.length).slice(0, 12)).toEqual([]);
  });
});
