/** SQL that is executed: mutations of the scripts in `test/sql`, and calls of functions with mutated values. */
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { filesBelow, root } from "../../../scripts/lib/repository.ts";
import type { Prng } from "../../../src/base/prng.ts";
import { bind, execute, parse, query } from "../../../src/protocols/pg/testing/raw-client.ts";
import { TEST_TYPES } from "../../../src/sql/functions/testing/compare-calls.ts";
import { type Argument, callSources, typeSql } from "../../../src/sql/functions/testing/random-calls.ts";
import { parseLogicTest } from "../../../src/sql/query/testing/logic-test.ts";
import { SqlError } from "../../../src/sql/sql-error.ts";
import { loadParser, parseStatements } from "../../../src/sql/syntax/parse-statement.ts";
import { openDurableNode } from "../lib/fuzzed-node.ts";
import { mutateBytes, mutateText } from "../lib/mutate.ts";
import { checkSql, outcomeOf, PgClient } from "../lib/pg-client.ts";
import { literalOf, SqlMutator } from "../lib/sql-mutator.ts";
import type { Outcome, Target } from "../lib/target.ts";

const read = (path: string): string => readFileSync(join(root, path), "utf8");
const scripts = filesBelow("test/sql", (path) => path.endsWith(".slt")).map((path) =>
  parseLogicTest(read(path)).map(({ sql }) => sql),
);
const expressions = read("src/sql/functions/testing/expressions.txt")
  .split("\n")
  .filter((line) => /^[^#-]/.test(line));
const mutator = new SqlMutator(scripts.flat(), expressions);

await loadParser();

/** Tries a few times to get a mutant that has valid syntax. */
function mutantOf(random: Prng, script: readonly string[], index: number): string {
  for (let tries = 0; ; tries++) {
    const text = mutator.mutate(random, script, index);
    try {
      if (tries < 3) parseStatements(text);
      return text;
    } catch (error) {
      if (!(error instanceof SqlError) || error.sqlState !== "42601") return text;
    }
  }
}

/**
 * Runs a script in a database of its own, so that the objects exist that its statements name. Each statement is
 * preceded by some of its mutants. Those that may change the schema are usually rolled back.
 */
export const statements: Target = async (probe) => {
  const node = await openDurableNode(probe);
  let client = new PgClient(node);
  let [script, at, databases]: [readonly string[], number, number] = [[], 0, 0];
  let isInTransaction = false;
  const run = async (text: string): Promise<Outcome> => {
    const responses = await client.exchange(query(text));
    isInTransaction = responses.findLast(({ type }) => type === "Z")?.body.toString() !== "I";
    return outcomeOf(responses);
  };
  const nextScript = async (random: Prng): Promise<void> => {
    client.close();
    client = new PgClient(node);
    await client.require(`create database d${++databases}`);
    client.close();
    client = new PgClient(node, { database: `d${databases}` });
    [script, at, isInTransaction] = [random.pick(scripts), 0, false];
  };
  return {
    run: async (random) => {
      if (random.chance(0.25) && at < script.length) {
        probe.sending(script[at] ?? "");
        await run(script[at++] ?? "");
      }
      if (at === script.length) await nextScript(random);
      const text = mutantOf(random, script, random.chance(0.8) ? at : random.below(at + 1));
      probe.sending(text);
      if (random.chance(0.05) || (!isInTransaction && /^select/i.test(text))) return await run(text);
      const [before, after] = isInTransaction ? ["savepoint fuzz", "rollback to fuzz"] : ["begin", "rollback"];
      const responses = await client.exchange(query(before), query(text), query(after));
      outcomeOf(responses);
      const ends = responses.flatMap(({ type }, i) => (type === "Z" ? [i] : []));
      return outcomeOf(responses.slice(ends[0], ends[1]));
    },
    check: () => checkSql(node),
    close: () => node.close(),
  };
};

/** Calls functions, operators and casts. One argument is mutated, as text or in its binary format. */
export const values: Target = async (probe) => {
  const node = await openDurableNode(probe);
  const client = new PgClient(node);
  await client.require(TEST_TYPES);
  for (const name of ["hstore", "pgcrypto", "pg_trgm", "citext", "vector"])
    await client.require(`create extension ${name}`);
  const sqlOf = ({ type, text }: Argument): string => `${text === null ? "null" : literalOf(text)}::${typeSql(type)}`;
  const run = (text: string): Promise<Outcome> => {
    probe.sending(text);
    return client.run(text);
  };
  return {
    run: async (random) => {
      if (random.chance(0.25)) return await run(mutantOf(random, [`select ${random.pick(expressions)}`], 0));
      const { args, sql } = random.pick(callSources).draw(random);
      if (args.length === 0) return await run(`select ${sql([])}`);
      const at = random.below(args.length);
      const { type, text } = args[at] ?? { type: "text", text: "" };
      const select = (changed: string): string => `select ${sql(args.map(sqlOf).with(at, changed))}`;
      if (random.chance(0.6)) return await run(select(sqlOf({ type, text: mutateText(random, text ?? "") })));
      const valid = await client.exchange(
        parse(`select ${sqlOf({ type, text })}`),
        bind([], { results: [1] }),
        execute(),
      );
      const bytes = mutateBytes(random, valid.find((one) => one.type === "D")?.body.subarray(6) ?? Buffer.alloc(4));
      const parameter = `$1::${typeSql(type)}`;
      const statement = `${select(parameter)}, ${parameter}::text, ${parameter}`;
      probe.sending(`${statement} -- ${bytes.toString("hex")}`);
      const bound = bind([bytes], { formats: [1], results: [random.below(2)] });
      return outcomeOf(await client.exchange(parse(statement), bound, execute()));
    },
    check: () => checkSql(node),
    close: () => node.close(),
  };
};
