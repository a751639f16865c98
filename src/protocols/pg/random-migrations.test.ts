/**
 * After each of a series of random migrations, all stored SQL yields the same as on PostgreSQL 17: views, routines,
 * defaults, checks, index expressions, policies and trigger conditions. A statement that Althing rejects with 0A000 is
 * not run on PostgreSQL, so it must have changed nothing. A second test migrates tables while their rows change, and
 * compares those rows: by scan, through indexes and views, and under row security.
 *
 * `ALTHING_LONG=1` runs many seeds. `SQL_SEED=17` runs one.
 */
import pg from "pg";
import { expect, test } from "vitest";
import { Prng } from "../../base/prng.ts";
import { postgresBinDirectory, sharedPostgres } from "../../host/postgres/testing/postgres-server.ts";
import { whenInstalled } from "../../host/postgres/testing/when-installed.ts";
import { MemoryServer, type TestSession, withBatchesOf } from "../../sql/session/testing/memory-server.ts";
import { DESCRIBE, type Described, INVENTORY, MigrationGenerator, probesOf } from "./testing/random-migrations.ts";
import { RandomProgram } from "./testing/random-program.ts";
import { TestPort } from "./testing/raw-client.ts";

const only = process.env["SQL_SEED"];
const isLong = process.env["ALTHING_LONG"] === "1";
const seedsOf = (count: number): readonly number[] =>
  only !== undefined ? [Number(only)] : Array.from({ length: isLong ? 40 * count : count }, (_, i) => 1 + i);
const DEFINITIONS = 30;
const MIGRATIONS = 30;
const ALTERATIONS = 40;

/** Statements that define the views, routines, defaults and policies again. */
const PRINTED = `select format('create or replace view %s.%I as %s', relnamespace::regnamespace, relname, pg_get_viewdef(oid))
    from pg_class where relkind = 'v' and oid >= 16384 and relnamespace::regnamespace::text !~ '^(pg_|information)'
  union all select pg_get_functiondef(oid) from pg_proc where prosqlbody is not null and oid >= 16384
  union all select format('alter table %s alter %I set default %s', adrelid::regclass, attname, pg_get_expr(adbin, adrelid))
    from pg_attrdef join pg_attribute on (attrelid, attnum) = (adrelid, adnum) where attgenerated = ''
  union all select format('alter policy %I on %s using (%s)', polname, polrelid::regclass, pg_get_expr(polqual, polrelid))
    from pg_policy where polqual is not null`;

/** The SQLSTATE, or the sorted rows with the values that `fixed.seen` has reported. */
type Outcome = string | readonly string[];

/** How often an expression is evaluated may differ. */
const outcomeOf = (rows: readonly unknown[], notices: readonly (string | undefined)[]): Outcome =>
  [...rows.map((row) => JSON.stringify(row)), ...new Set(notices.filter((it) => it?.startsWith("seen ")))]
    .map(String)
    .sort();

async function ourOutcome(session: TestSession, sql: string): Promise<Outcome> {
  const rows = await session.rows(sql);
  const notices = session.received.notices.splice(0).map(({ message }) => message);
  return typeof rows === "string" ? rows.slice(0, 5) : outcomeOf(rows, notices);
}

async function theirOutcome(client: pg.Client, text: string): Promise<Outcome> {
  const notices: (string | undefined)[] = [];
  client.removeAllListeners("notice").on("notice", ({ message }) => notices.push(message));
  try {
    const results = [await client.query<unknown[]>({ text, rowMode: "array" })].flat();
    return outcomeOf(
      results.flatMap(({ rows }) => rows),
      notices,
    );
  } catch (error) {
    if (!(error instanceof pg.DatabaseError)) throw error;
    return error.code ?? "";
  }
}

async function connect(connectionString: string): Promise<pg.Client & AsyncDisposable> {
  const client = new pg.Client({ connectionString, types: { getTypeParser: () => (value: string) => value } });
  await client.connect();
  return Object.assign(client, { [Symbol.asyncDispose]: () => client.end() });
}

async function compareMigrations(
  seed: number,
  ours: TestSession,
  theirs: pg.Client,
  reader: string,
  upgrade: () => void,
): Promise<void> {
  const script: string[] = [];
  const describe = async (): Promise<readonly Described[]> =>
    (await theirs.query<[string]>({ name: "describe", text: DESCRIBE, rowMode: "array" })).rows.map(
      ([json]) => JSON.parse(json) as Described,
    );
  const compare = (sql: string, found: Outcome, wanted: Outcome): void => {
    expect(found, [...script, sql].join(";\n")).toEqual(wanted);
  };
  /** Returns false if the statement has failed on both servers. After 0A000, the probes must still agree. */
  const run = async (sql: string): Promise<boolean> => {
    const found = await ourOutcome(ours, sql);
    if (found === "0A000") return true;
    // Which of several errors is reported may differ, as may the values that are computed to validate a definition.
    const wanted = await theirOutcome(theirs, sql);
    compare(sql, typeof found === "string" ? "failed" : "done", typeof wanted === "string" ? "failed" : "done");
    if (typeof found !== "string") script.push(sql);
    return typeof found !== "string";
  };
  const probe = async (probes: readonly string[]): Promise<void> => {
    for (const each of probes) {
      const sql = `begin; ${each}; rollback`;
      const [found, wanted] = [await ourOutcome(ours, sql), await theirOutcome(theirs, sql)];
      compare(each, found, wanted);
      if (typeof found === "string") await Promise.all([ours.rows("rollback"), theirs.query("rollback")]);
    }
  };
  for (const sql of MigrationGenerator.setup(reader)) await run(sql);
  const generator = new MigrationGenerator(new Prng(seed));
  let objects = await describe();
  for (let step = 1; step <= DEFINITIONS + MIGRATIONS; step++) {
    if (step > DEFINITIONS) upgrade();
    if (!(await run(generator.next(objects, step > DEFINITIONS)))) continue;
    objects = await describe();
    if (step < DEFINITIONS) continue;
    const isDrop = /\bdrop\b/.test(script.at(-1) ?? "");
    await probe([...(isDrop ? [INVENTORY] : []), ...probesOf(objects, reader)]);
  }
  // What is printed must mean the same.
  const printed = await ours.rows(PRINTED);
  expect(printed).toBeInstanceOf(Array);
  for (const [sql] of printed as readonly (readonly [string])[]) {
    const outcome = await ourOutcome(ours, sql);
    // As in PostgreSQL, a call may have become ambiguous, and a result type may have got a column.
    if (outcome !== "42725" && outcome !== "42P13") compare(sql, outcome, []);
    script.push(sql);
  }
  await probe(probesOf(objects, reader));
}

/** `name` is that of the new database, and of a role that `use` may create. */
async function withDatabase(name: string, use: (theirs: pg.Client) => Promise<void>): Promise<void> {
  const { url } = await sharedPostgres();
  await using owner = await connect(url);
  await owner.query(`create database ${name} template template0 locale 'C.UTF-8'`);
  try {
    await using theirs = await connect(new URL(name, url).href);
    await theirs.query("set jit = off");
    await use(theirs);
  } finally {
    await owner.query(`drop database ${name} with (force)`);
    await owner.query(`drop role if exists ${name}`);
  }
}

whenInstalled(postgresBinDirectory !== undefined, "random migrations (PostgreSQL 17)", () => {
  test.each(seedsOf(3))("bindings/same-meaning, bindings/before-change: seed %i", async (seed) => {
    const name = `migrations_${seed}`;
    // Cluster version 3 is active from the start, from the first migration on, or never.
    let isUpgraded = seed % 3 === 1;
    const ours = await new MemoryServer([], { features: { isActive: () => isUpgraded } }).connect();
    await withDatabase(name, (theirs) =>
      compareMigrations(seed, ours, theirs, name, () => (isUpgraded = seed % 3 !== 0)),
    );
  });

  test.each(seedsOf(2))("tables with rows: seed %i", async (seed) => {
    const name = `alterations_${seed}`;
    // With small batches, these tables are large enough to be changed online, and long values are stored out of line.
    await using port = new TestPort({}, seed % 2 === 0 ? withBatchesOf(2, 64) : {});
    const { host, port: number } = await port.address();
    await using ours = await connect(`postgres://althing@${host}:${number}/althing`);
    await withDatabase(name, async (theirs) => {
      const program = new RandomProgram(seed, ours, theirs);
      await program.migrate(ALTERATIONS, name).catch((cause: unknown) => {
        throw new Error(`seed ${seed}:\n${program.script.join("\n")}`, { cause });
      });
      const { done, failed, unsupported } = program.counts;
      expect(done).toBeGreaterThan((done + failed + unsupported) / 4);
      expect(unsupported).toBeLessThan(done / 2);
    });
  });
});
