/**
 * GIN indexes under random changes and searches. A search through the index has to return what a full scan returns
 * (gin/superset, gin/overflow).
 */
// @slow
import { describe, expect, it } from "vitest";
import { Prng } from "../../base/prng.ts";
import type { SqlServerOptions } from "../contract/sql-server-options.ts";
import type { ExecutionPath } from "./testing/execution-paths.ts";
import { MemoryServer, type TestSession, withBatchesOf, withChunksOf } from "./testing/memory-server.ts";

const isLong = process.env["ALTHING_LONG"] === "1";

const TEXT = "to_tsvector('simple', doc)";

/** Values from small, skewed domains, so that posting lists of all lengths meet. */
class Generator {
  readonly #random: Prng;

  constructor(seed: number) {
    this.#random = new Prng(seed);
  }

  below(bound: number): number {
    return this.#random.below(bound);
  }

  pick<T>(...items: readonly T[]): T {
    return items[this.below(items.length)] as T;
  }

  #skewed(): number {
    return this.below(1 + this.below(1 + this.below(30)));
  }

  #list<T>(most: number, item: () => T): readonly T[] {
    return Array.from({ length: this.below(most + 1) }, item);
  }

  word(): string {
    const number = this.#skewed();
    return number % 7 === 6 ? `${"ü😀".repeat(22)}${number}` : `${["cat", "catalog", "dog"][number % 3]}${number}`;
  }

  numbers(): string {
    return `'{${this.#list(4, () => (this.below(20) === 0 ? "null" : this.#skewed())).join()}}'`;
  }

  words(): string {
    return `'{${this.#list(3, () => this.word()).join()}}'`;
  }

  #node(depth: number): string {
    const kind = this.below(depth === 0 ? 3 : 8);
    if (kind === 0) return `${this.#skewed()}${this.pick("", ".0")}`;
    if (kind === 1) return `"${this.word()}"`;
    if (kind === 2) return this.pick("true", "null", '"a"');
    if (kind < 5) return `[${this.#list(3, () => this.#node(depth - 1)).join()}]`;
    return `{${this.#list(2, () => `"${this.pick("a", "b", "cat0")}": ${this.#node(depth - 1)}`).join()}}`;
  }

  json(): string {
    return `'${this.#node(1 + this.below(2))}'`;
  }

  row(id: number): string {
    const values = [this.numbers(), this.words(), this.json()];
    return `(${id}, ${values.map((value) => (this.below(15) === 0 ? "null" : value)).join()})`;
  }

  #query(depth: number): string {
    if (depth === 0 || this.below(3) === 0) return this.pick(this.word(), this.word(), "cata:*", `${this.word()}:*`);
    return `${this.pick("", "", "", "!")}(${this.#query(depth - 1)} ${this.pick("&", "|", "<->")} ${this.#query(depth - 1)})`;
  }

  #pattern(): string {
    const characters = Array.from(this.word()).slice(-9);
    const at = this.below(characters.length);
    return characters.toSpliced(at, this.below(3), this.pick("", "%", "_", ".", "x?", "|", " ")).join("");
  }

  #items(start: string, depth: number): string {
    const steps = this.#list(2, () =>
      depth > 0 && this.below(4) === 0
        ? ` ? (${this.#test("@", depth - 1)})`
        : this.pick(".a", ".a", ".b", "[*]", "[*]", "[0]", ".*", ".**", ".size()"),
    );
    return `${start}${steps.join("")}`;
  }

  /** A predicate of jsonpath. */
  #test(start: string, depth: number): string {
    const kind = this.below(depth === 0 ? 4 : 8);
    const inner = (): string => this.#test(this.pick(start, start, "$"), depth - 1);
    if (kind < 4) return `${this.#items(start, depth)} ${kind === 0 ? "!=" : "=="} ${this.#node(0)}`;
    if (kind === 4) return `exists (${this.#items(start, depth)})`;
    return `${this.pick("", "", "!")}(${inner()} ${this.pick("&&", "||", "||")} ${inner()})`;
  }

  #predicate(): string {
    const [operator, json] = [this.pick("@>", "@>", "&&", "<@", "="), this.pick("doc", "doc", "(doc -> 'a')")];
    return this.pick(
      `numbers ${operator} ${this.numbers()}`,
      `${this.words()} ${operator} words`,
      `${json} @> ${this.json()}`,
      `${this.json()} <@ doc`,
      `${TEXT} @@ to_tsquery('simple', '${this.#query(2)}')`,
      `words[1] ${this.pick("like", "ilike", "~", "%", "%>", "=")} '${this.#pattern()}'`,
      `${json} @@ '${this.pick("lax", "lax", "strict")} ${this.#test("$", 2)}'`,
      `${json} @? '${this.pick("lax", "lax", "strict")} ${this.#items("$", 1)} ? (${this.#test("@", 1)})'`,
      `doc ? '${this.pick("a", "b", this.word())}'`,
      `doc ${this.pick("?|", "?&")} ${this.words()}`,
      `doc @> any (array[${this.json()}, null, ${this.json()}]::jsonb[])`,
    );
  }

  condition(depth = 2): string {
    if (depth === 0 || this.below(3) === 0) return this.#predicate();
    return `(${this.condition(depth - 1)} ${this.pick("and", "and", "or")} ${this.condition(depth - 1)})`;
  }
}

const INDEXES = [
  "on t using gin (numbers, words, doc)",
  "on t using gin (doc jsonb_path_ops, (words[1]) gin_trgm_ops)",
  `on t using gin ((doc -> 'a'), ${TEXT})`,
  "on t using gin (words) where id % 2 = 0",
];

async function run(session: TestSession, sql: string): Promise<string> {
  const result = (await session.run(sql)).join("\n");
  expect(result, sql).not.toMatch(/^\d\w{4} \D/m);
  return result;
}

interface Variant {
  readonly rows: number;
  readonly key: string;
  readonly path?: ExecutionPath;
  readonly options?: Partial<SqlServerOptions>;
}

async function compareSearches(seed: number, { rows, key, path, options }: Variant): Promise<void> {
  const server = new MemoryServer();
  const session = await server.connect(server.newServer(2, options, path));
  const random = new Generator(seed);
  let ids = 0;
  const insert = (count: number): string =>
    `insert into t values ${Array.from({ length: count }, () => random.row(ids++)).join()}`;
  await run(
    session,
    `create extension pg_trgm; create table t (id int ${key}, numbers int[], words text[], doc jsonb)`,
  );
  await run(session, insert(rows));
  for (const index of INDEXES) await run(session, `create index ${random.pick("", "concurrently")} ${index}`);
  const changes = [
    () => insert(rows / 4),
    () => `update t set doc = ${random.json()} where id % 9 = ${random.below(9)}`,
    () => `update t set numbers = numbers || ${random.below(9)}, words = words[2:] where ${random.condition(1)}`,
    () => `delete from t where id % 3 = 0 and ${random.condition(1)}`,
    () => `update t set id = ${--ids} - id where id <= ${ids++} and id >= 0`,
    () => `begin; savepoint a; ${insert(5)}; rollback to a; ${insert(5)}; commit`,
    () => `alter table t alter id type ${random.pick("int", "bigint")} using id + 0`,
  ];
  let indexScans = 0;
  for (const change of changes) {
    await run(session, change());
    for (let i = 0; i < 8; i++) {
      const condition = `${random.condition()}${random.pick("", "", " and id % 2 = 0")}`;
      const rest = `order by id ${random.pick("", "limit 3", "desc")}`;
      const indexed = `select id from t where ${condition} ${rest}`;
      const expected = await run(session, `select id from t where coalesce(${condition}, false) ${rest}`);
      expect(await run(session, indexed), indexed).toBe(expected);
      if ((await run(session, `explain ${indexed}`)).includes("_idx")) indexScans++;
    }
  }
  expect(indexScans).toBeGreaterThan(30);
}

describe("a search through a GIN index finds the rows of a full scan", () => {
  const variants: Readonly<Record<string, Variant>> = {
    "with long posting lists": { rows: 480, key: "primary key" },
    "without a primary key, in query threads": { rows: 120, key: "", path: "threads" },
    "in batches of 3": { rows: 20, key: "primary key", path: "general", options: withBatchesOf(3) },
    "with values out of line": { rows: 40, key: "primary key", path: "short", options: withChunksOf(100) },
  };
  for (const [name, variant] of Object.entries(variants))
    it.each(isLong ? [1, 2, 3, 4, 5, 6, 7, 8] : [1])(`${name}, seed %i`, (seed) => compareSearches(seed, variant));

  it("for a row with too many terms (gin/overflow)", async () => {
    const session = await new MemoryServer().connect();
    await run(session, "create table t (id int primary key, a int[]); create index on t using gin (a)");
    await run(session, "insert into t select 1, array_agg(i) from generate_series(1, 9000) i");
    expect(await run(session, "select id from t where a @> '{8999}'")).toBe("1");
    expect(await run(session, "select id from t where a && '{0}'")).toBe("");
    await run(session, "update t set a = '{0}'");
    expect(await run(session, "select id from t where a && '{0}'")).toBe("1");
  });
});

it("index/one-entry-per-row: an update removes the entries of the terms that the row has lost", async () => {
  const session = await new MemoryServer().connect();
  await run(session, "create table t (id int primary key, a int[]); create index on t using gin (a)");
  await run(session, "insert into t values (1, '{1,2}')");
  for (const terms of ["{2,3}", "{1,2}"]) await run(session, `update t set a = '${terms}'`);
  expect(await run(session, "select id from t where a @> '{1}'")).toBe("1");
  expect(await run(session, "explain analyze select id from t where a @> '{3}'")).not.toContain("Rows Removed");
});

describe("at SERIALIZABLE (gin/skips-are-read)", () => {
  it.each([
    ["a new row", "insert into t values (0, '{1,2}')"],
    ["a term that a point read has missed", "update t set a = '{1,2}' where id = 1500"],
  ])("a search conflicts with %s", async (_, change) => {
    const server = new MemoryServer();
    const [a, b] = [await server.connect(), await server.connect()];
    await run(
      a,
      "create table t (id int primary key, a int[]); create index on t using gin (a); create table u (n int)",
    );
    await run(a, "insert into t select i, array[1 + (i % 100 = 0)::int] from generate_series(1, 2000) i");
    await run(a, "begin isolation level serializable; insert into u select count(*) from t where a @> '{1,2}'");
    await run(b, `begin isolation level serializable; select from u; ${change}; commit`);
    expect(await a.run("commit")).toEqual([expect.stringMatching(/^40001/)]);
  });
});

it("searches a column of each integer type for a value of each other one", async () => {
  const session = await new MemoryServer().connect();
  const types = ["int2", "int4", "int8"];
  await session.run(`create extension btree_gin; create table t (${types.map((it) => `"${it}" ${it}`).join()});
    insert into t select g, g, g from generate_series(-300, 300) g; create index on t using gin (${types.join()})`);
  for (const column of types) {
    const conditions = types.flatMap((type) => [`= (-300)::${type}`, `= any ('{-300}'::${type}[])`]);
    for (const condition of [...conditions, "= any ('{-300,9223372036854775807}'::int8[])"]) {
      const query = `select int4 from t where ${column} ${condition}`;
      expect(String(await session.run(`explain ${query}`))).toContain("t_int2_int4_int8_idx");
      expect(await session.run(query), query).toEqual(["-300"]);
    }
  }
});
