/**
 * Noninterference (Goguen & Meseguer 1982): a role gets the same rows, errors and notices before and after a change of
 * the rows that it cannot see. The statistics stay the same, because the size of a table is no secret.
 */
import { expect } from "vitest";
import { Prng } from "../../src/base/prng.ts";
import { MemoryServer, type TestSession } from "../../src/sql/session/testing/memory-server.ts";
import {
  CHANGE_HIDDEN_ROWS,
  randomPolicies,
  randomSchema,
  SpyingStatements,
} from "../../src/sql/session/testing/random-spying.ts";
import { sumOf, testSeeds } from "./lib/seeds.ts";

const ROUNDS = 12;
const STATEMENTS_PER_ROUND = 12;
const GUESSES_PER_ROUND = 3;
const ERROR = /^[\dA-Z]{5} \D/;
const VISIBLE_VALUE = /^(word )?(50|100|150)$/;

async function asOwner(session: TestSession, sql: string): Promise<void> {
  expect((await session.run(`RESET ROLE; ${sql}; SET ROLE spy`)).at(-1)).toBe("SET");
}

/**
 * Rolls each statement back. Hidden rows move the boundaries of batches. So the order of notices is ignored, and also
 * which visible rows a statement has evaluated if it stops early.
 */
async function observe(session: TestSession, seed: number) {
  const random = new Prng(seed);
  const statements = new SpyingStatements(random);
  const guesses = new SpyingStatements(new Prng(seed).fork());
  const outcomes = [];
  for (let round = 0; round < ROUNDS; round++) {
    const policies = randomPolicies(random);
    await asOwner(session, policies);
    for (let i = 0; i < STATEMENTS_PER_ROUND + GUESSES_PER_ROUND; i++) {
      const sql = i < STATEMENTS_PER_ROUND ? statements.statement() : guesses.guess();
      await session.run("BEGIN");
      const result = (await session.run(sql)).join();
      await session.run("ROLLBACK");
      const stopsEarly = ERROR.test(result) || sql.includes("LIMIT");
      const all = session.received.notices.splice(0).map(({ message }) => message);
      const notices = all.filter((message) => !stopsEarly || !VISIBLE_VALUE.test(message)).sort();
      outcomes.push({ text: `${policies};\n${sql}`, result, notices });
    }
  }
  return outcomes;
}

/** Returns the share of the statements that have succeeded. */
async function compare(seed: number): Promise<number> {
  const session = await new MemoryServer().connect();
  await asOwner(session, randomSchema(new Prng(seed).fork()));
  const before = await observe(session, seed);
  await asOwner(session, CHANGE_HIDDEN_ROWS);
  const after = await observe(session, seed);
  for (const [i, outcome] of before.entries()) expect(after[i], outcome.text).toEqual(outcome);

  // The valid errors: the cast of a word, a conflict with a hidden row, a MERGE with a repeated source row, and the
  // insertion of a null from an outer join.
  const failed = before.filter(({ result }) => ERROR.test(result));
  for (const { result, text } of failed) {
    if (result.startsWith("23502 ")) expect(text).toMatch(/INSERT .* (?:LEFT|RIGHT|FULL) JOIN /);
    else expect(result, text).toMatch(/^22P02 .*"word |^22012 |^42501 new row|^21000 MERGE/);
  }
  return 1 - failed.length / before.length;
}

testSeeds(
  "barrier/leakproof-only: a change of hidden rows changes no result, error or notice",
  { usual: [2, 5], long: 300 }, // together they detect each of the seven leaks that the planner has had
  compare,
  (shares) => expect(sumOf(shares, (share) => share) / shares.length).toBeGreaterThan(0.7),
);
