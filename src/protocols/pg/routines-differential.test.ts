/**
 * Random PL/pgSQL functions and triggers have the same results, errors, notices and effects as in PostgreSQL 17.
 * A run ends early if a statement meets a row that its own trigger has written. With ON CONFLICT DO UPDATE, only
 * PostgreSQL fails (21000). Otherwise it reports 27000 before the row's BEFORE triggers fire, and Althing after them.
 *
 * `ALTHING_LONG=1` runs many seeds. `SQL_SEED=17` runs one.
 */
import pg from "pg";
import { expect, test } from "vitest";
import { Prng } from "../../base/prng.ts";
import { postgresBinDirectory, sharedPostgres } from "../../host/postgres/testing/postgres-server.ts";
import { whenInstalled } from "../../host/postgres/testing/when-installed.ts";
import { MemoryServer, type TestSession, withBatchesOf } from "../../sql/session/testing/memory-server.ts";
import { RoutineGenerator } from "./testing/random-routines.ts";

const only = process.env["SQL_SEED"];
const seedCount = process.env["ALTHING_LONG"] === "1" ? 200 : 2;
const seeds = only !== undefined ? [Number(only)] : Array.from({ length: seedCount }, (_, i) => 1 + i);
const STATEMENTS_EACH = 30;

const sorted = (rows: readonly unknown[]): readonly string[] => rows.map((row) => JSON.stringify(row)).sort();

/** The notices, and then the sorted rows or the SQLSTATE. */
async function ourOutcome(session: TestSession, sql: string): Promise<readonly unknown[]> {
  const rows = await session.rows(sql);
  const notices = session.received.notices.splice(0).map(({ message }) => message);
  return [notices, typeof rows === "string" ? rows.slice(0, 5) : sorted(rows)];
}

async function theirOutcome(client: pg.Client, text: string): Promise<readonly unknown[]> {
  const notices: unknown[] = [];
  client.removeAllListeners("notice").on("notice", ({ message }) => notices.push(message));
  try {
    const results = [await client.query<unknown[]>({ text, rowMode: "array" })].flat();
    return [notices, sorted(results.flatMap(({ rows }) => rows))];
  } catch (error) {
    if (!(error instanceof pg.DatabaseError)) throw error;
    return [notices, error.code];
  }
}

whenInstalled(postgresBinDirectory !== undefined, "random routines (PostgreSQL 17)", () => {
  test.each(seeds)("seed %i", async (seed) => {
    const server = new MemoryServer();
    const isEven = seed % 2 === 0;
    const ours = await server.connect(
      server.newServer(2, isEven ? {} : withBatchesOf(1), isEven ? "short" : "general"),
    );
    const types = { getTypeParser: () => (value: string) => value };
    const theirs = new pg.Client({ connectionString: (await sharedPostgres()).url, types });
    await theirs.connect();
    const script: string[] = [];
    /** False if the servers may have diverged (see the header). */
    const compare = async (sql: string): Promise<boolean> => {
      const wanted = await theirOutcome(theirs, sql);
      if (/"2[17]000"/.test(JSON.stringify(wanted))) return false;
      expect(await ourOutcome(ours, sql), `${script.join(";\n")};\n${sql}`).toEqual(wanted);
      return true;
    };
    try {
      await theirs.query(`create schema routines_${seed}; set search_path = routines_${seed}`);
      const generator = new RoutineGenerator(new Prng(seed));
      for (const sql of [
        ...generator.schema(),
        ...Array.from({ length: STATEMENTS_EACH }, () => generator.statement()),
      ]) {
        if (!(await compare(sql))) break;
        if (script.push(sql) < 6) continue; // the tables do not exist yet
        for (const query of generator.contents()) await compare(query);
      }
    } finally {
      await theirs.query(`drop schema routines_${seed} cascade`);
      await theirs.end();
    }
  });
});
