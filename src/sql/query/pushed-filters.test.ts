/**
 * Every way of evaluating a filter selects the rows that a naive model does, for each operator and each pair of types.
 * A run tries two seeded operands for each cell of that matrix. `ALTHING_LONG=1` tries all forms with all values.
 * Scan threads run the same row programs as the tablets here; `tablet-reader-thread.test.ts` has a real thread.
 */
// @slow
import { beforeAll, expect, test } from "vitest";
import { concatBytes } from "../../base/bytes.ts";
import { Prng } from "../../base/prng.ts";
import { nodeCompression } from "../../host/node-compression.ts";
import type { SqlBuckets } from "../buckets/sql-buckets.ts";
import { MemoryServer, type TestSession } from "../session/testing/memory-server.ts";
import { testEnvironment } from "../values/testing/test-environment.ts";
import { loopCache } from "./loops/generated-code.ts";
import { type FilterForm, filterForms, type LadderValue, ladders } from "./testing/value-ladders.ts";

const isLong = process.env["ALTHING_LONG"] === "1";
/** The types whose conditions skip row groups. */
const IN_PARQUET = /^(int\d|numeric\(.*|date|timestamp.*|text|varchar|uuid|bool)$/;

const server = new MemoryServer();
/** The nodes share it, so that their leases have different ids. */
const ids = testEnvironment().random;
const files = new Map<string, Uint8Array>();
const used = { programs: 0, indexes: 0, parquetReads: 0 };
const fileAt = (path: string) => ({ path, size: files.get(path)?.length ?? 0, etag: "1" });
const buckets: SqlBuckets = {
  compression: nodeCompression,
  async *find() {
    yield await Promise.resolve([...files.keys()].map(fileAt));
  },
  stat: (path) => Promise.resolve(fileAt(path)),
  read({ path }, from, to) {
    used.parquetReads++;
    return Promise.resolve(files.get(path)?.subarray(from, to) ?? expect.unreachable(path));
  },
  contents: () => expect.unreachable(),
  async write(path, chunks) {
    const parts: Uint8Array[] = [];
    for await (const chunk of chunks) parts.push(chunk.slice());
    files.set(path, concatBytes(parts));
  },
};

const literal = (value: LadderValue | undefined): string => (value === undefined ? "NULL" : `'${value.text}'`);

async function ok(session: TestSession, text: string): Promise<readonly (readonly (string | null)[])[]> {
  const rows = await session.rows(text);
  return typeof rows === "string" ? expect.fail(`${text}: ${rows}`) : rows;
}

async function connect(node: number, plainRows: number, loops: string): Promise<TestSession> {
  const session = await server.connect(server.newServer(node, { plainRows, random: ids, buckets: () => buckets }));
  await ok(session, `SET althing.generated_loops = ${loops}`);
  return session;
}

let sessions: Readonly<Record<"closures" | "loops" | "tablets" | "tabletLoops", TestSession>>;

beforeAll(async () => {
  // They load in real time, which the simulated clock does not wait for.
  await Promise.all([
    import("../../formats/parquet/parquet-reader.ts"),
    import("../../formats/parquet/parquet-writer.ts"),
  ]);
  const open = server.cluster.link.programs ?? expect.unreachable();
  server.cluster.link.programs = (program, limit) => (used.programs++, open(program, limit));
  sessions = {
    closures: await connect(2, 1e9, "off"),
    loops: await connect(3, 1e9, "on"),
    tablets: await connect(4, 1, "off"),
    tabletLoops: await connect(5, 1, "on"),
  };
  await ok(sessions.closures, "CREATE TYPE mood AS ENUM ('sad', 'glad'); ALTER TYPE mood ADD VALUE 'fine' AFTER 'sad'");
});

interface Row {
  readonly id: number;
  readonly value: LadderValue | undefined;
}

interface Path {
  readonly name: string;
  readonly session: TestSession;
  /** FROM, and the start of WHERE. */
  readonly source: string;
  readonly suffix?: string;
  readonly rows: readonly Row[];
}

/** Stores the values in every layout. A tablet sends its first row unfiltered, so that one is NULL. */
async function pathsOf(type: string, values: readonly LadderValue[]): Promise<readonly Path[]> {
  const { closures } = sessions;
  const rows = [undefined, ...values, undefined].map((value, id): Row => ({ id, value }));
  const keys = rows.filter(({ id, value }) => value !== undefined && rows[id - 1]?.value?.step !== value.step);
  await ok(
    closures,
    `DROP TABLE IF EXISTS plain, up, down, keyed;
     CREATE TABLE plain (id int PRIMARY KEY, v ${type});
     CREATE TABLE up (id int PRIMARY KEY, v ${type}); CREATE INDEX ON up (v);
     CREATE TABLE down (id int PRIMARY KEY, v ${type}, g int); CREATE INDEX ON down (g, v DESC NULLS LAST, id);
     CREATE TABLE keyed (id int, v ${type} PRIMARY KEY);
     INSERT INTO plain VALUES ${rows.map(({ id, value }) => `(${id}, ${literal(value)})`).join()};
     INSERT INTO up TABLE plain;
     INSERT INTO down SELECT id + 100 * g, v, g FROM plain, generate_series(-1, 1) g;
     INSERT INTO keyed SELECT * FROM plain WHERE id IN (${keys.map(({ id }) => id).join()})`,
  );
  const plan = await ok(closures, `EXPLAIN SELECT id FROM up WHERE v = ${literal(values[0])}`);
  if (plan.flat().join().includes("Index")) used.indexes++;
  const paths: Path[] = [
    ...Object.entries(sessions).map(([name, session]) => {
      // The session's own node generates code only below an aggregate or a join.
      const suffix = name === "loops" ? "GROUP BY id, id + 0 HAVING count(*) = 1" : "";
      return { name, session, source: "plain WHERE", suffix, rows };
    }),
    { name: "index", session: closures, source: "up WHERE", rows },
    { name: "descending index", session: closures, source: "down WHERE g = 0 AND", rows },
    { name: "primary key", session: closures, source: "keyed WHERE", rows: keys },
  ];
  if (!IN_PARQUET.test(type)) return paths;
  // Each file is a row group whose statistics have a different minimum and maximum.
  files.clear();
  for (let id = 0; id < rows.length; id += 3)
    await ok(closures, `COPY (SELECT * FROM plain WHERE id BETWEEN ${id} AND ${id + 2}) TO 's3://lake/${id}.parquet'`);
  const source = `read_parquet('s3://lake/') AS t(id int, v ${type}) WHERE`;
  return [...paths, { name: "Parquet", session: closures, source, rows }];
}

type Operand = LadderValue | undefined;

async function check(
  paths: readonly Path[],
  form: FilterForm,
  type: string,
  operands: readonly [Operand, Operand],
  isPrepared: boolean,
): Promise<void> {
  const [a = null, b = null] = operands.map((it) => it?.step);
  const texts = operands.map((it) => `${literal(it)}::${type}`);
  for (const { name, session, source, suffix = "", rows } of paths) {
    const select = `SELECT id FROM ${source} ${form.sql} ${suffix}`;
    const text = isPrepared
      ? `DEALLOCATE ALL; PREPARE p (${type}, ${type}) AS ${select}; EXECUTE p (${texts.join()})`
      : select.replace(/\$(\d)/g, (_, number: string) => texts[Number(number) - 1] ?? "");
    const found = (await ok(session, text)).map(([id]) => Number(id)).sort((x, y) => x - y);
    const expected = rows.flatMap(({ id, value }) => (form.model(value?.step ?? null, a, b) === true ? id : []));
    if (found.join() !== expected.join()) expect(found, `${name}: ${text}`).toEqual(expected);
  }
}

const cases = ladders.flatMap((ladder) => ladder.types.map((type) => [type, ladder] as const));

test.each(cases)("filters on a column of type %s", { timeout: isLong ? 600_000 : 60_000 }, async (type, ladder) => {
  const random = new Prng(cases.findIndex(([other]) => other === type) + 1);
  const paths = await pathsOf(type, ladder.valuesOf(type));
  for (const operandType of ladder.types) {
    const values = ladder.valuesOf(operandType);
    const pick = (): Operand => (random.chance(0.1) ? undefined : random.pick(values));
    for (const forms of filterForms) {
      const tries = isLong
        ? forms.flatMap((form) => [...values, undefined].map((first) => [form, first] as const))
        : [
            [forms[0] ?? expect.unreachable(), random.pick(values)] as const,
            ...(operandType === type ? [[random.pick(forms.slice(1)), pick()] as const] : []),
          ];
      for (const [form, first] of tries) await check(paths, form, operandType, [first, pick()], random.chance(0.3));
    }
  }
});

test("the filters have taken every path", () => {
  expect(Math.min(used.programs, used.indexes, used.parquetReads, loopCache.rows.generated)).toBeGreaterThan(0);
});
