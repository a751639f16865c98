/** The bindings are a stored format, and the binder computes their keys. A later build must compute the same ones. */
import { expect, test, vi } from "vitest";
import { MemoryServer } from "../session/testing/memory-server.ts";
import { CatalogVersion } from "./catalog-version.ts";
import { partsOf } from "./descriptor-parts.ts";

const SCHEMA = `create type e as enum ('x'); create collation c (provider = libc, locale = 'C');
  create table t (a int, b text); create function f(n int8, m int default 0) returns int return 1`;

async function bindingsOf(definition: string): Promise<unknown> {
  const session = await new MemoryServer().connect();
  await session.run(SCHEMA);
  using put = vi.spyOn(CatalogVersion.prototype, "withUncommitted");
  expect(await session.rows(definition)).toEqual([]);
  const [object = {}] = put.mock.calls.findLast(([changes]) => changes.length > 0)?.[0] ?? [];
  return partsOf(object).texts[0]?.bindings;
}

test("the keys of a query", async () => {
  const query = `select f(a), public.f(n => 1), 'x'::e as e, b collate c as b, 't'::regclass from public.t`;
  expect(await bindingsOf(`create view v (p, q) as ${query}`)).toEqual({
    path: [2200],
    names: { 'relation ["public","t"]': 16387, 'type ["e"]': 16384, 'collation ["c"]': 16386 },
    routines: { 'routine ["f"]': { "23": 16390 }, 'routine ["public","f"]': { "23 n": 16390 } },
    relations: {
      16387: {
        schema: "public",
        columns: [
          ["a", 1],
          ["b", 2],
        ],
      },
    },
    literals: { "16384 x": "AQABAAAAAQgAAAAAAADwPw==", "2205 t": "AQABAAAAAQIDQA==" },
    uses: [[16387], [16387, 1], [16390], [16384], [16387, 2], [16386]],
  });
});

test("the keys of an expression over its table", async () => {
  expect(await bindingsOf("alter table t add check (t.a > 0)")).toEqual({
    path: [2200],
    row: { table: { name: "t" }, columns: [["a", "a"]] },
  });
});

test("no key is a position in the text, which another parser could report differently", async () => {
  const [plain, moved] = ["select f(a) as n from t", "select /* é */ ((f(a))) as n from t where 'é' > ''"];
  expect(await bindingsOf(`create view v as ${moved}`)).toEqual(await bindingsOf(`create view v as ${plain}`));
});
