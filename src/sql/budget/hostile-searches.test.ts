/**
 * Searches whose documents, queries and patterns are huge, deep or ambiguous. Each ends with a result or a SQL error
 * within twice its timeout, as in `every-function.test.ts`. Time is CPU time.
 */
// @slow
import { expect, test } from "vitest";
import { defaultTimings } from "../../config/limits.ts";
import { BudgetServer, measuredAgainIf, outlastsElection } from "./testing/budget-server.ts";

const TIMEOUT_MS = defaultTimings.electionMs / 2;

const words = (count: number, separator = " "): string =>
  Array.from({ length: count }, (_, i) => `w${i.toString(36)}`).join(separator);

/** A balanced query with 2 ** `depth` operands. */
const tree = (depth: number, operand: string, operator: string): string =>
  depth === 0 ? operand : `(${tree(depth - 1, operand, operator)}${operator}${tree(depth - 1, operand, operator)})`;

const nested = (depth: number): string => `${"[".repeat(depth)}1,2${"]".repeat(depth)}`;

const statements: readonly (readonly [sql: string, ...parameters: string[]])[] = [
  ["select to_tsvector('english', $1)", words(400_000)],
  ["select to_tsvector('english', $1)", "a.b-".repeat(4_000)],
  ["select to_tsvector('english', $1)", "<a ".repeat(6_000)],
  ["select count(*) from ts_debug('english', $1)", "a-a@".repeat(4_000)],
  ["select $1::text @@ 'a'::tsquery", "/a.".repeat(6_000)],
  ["select $1::text::tsquery", `${"(!".repeat(100_000)}a${")".repeat(100_000)}`],
  ["select websearch_to_tsquery('simple', $1)", `${"-".repeat(100_000)}a`],
  ["select plainto_tsquery('simple', $1)", words(100_000)],
  ["select to_tsvector('simple', $1) @@ $2::text::tsquery", words(600), tree(9, "w:*", "<->")],
  ["select ts_rank(to_tsvector('simple', $1), $2::text::tsquery)", words(2_000), `w:*&${words(300, ":*&")}`],
  ["select ts_rank_cd(to_tsvector('simple', $1), $2::text::tsquery)", words(900), `${tree(7, "w:*", "<->")}&x`],
  ["select ts_headline('simple', $1, $2::text::tsquery)", "a ".repeat(300), `${tree(7, "a", "<->")}&x`],
  ["select ts_headline('simple', $1, 'a & b', 'MaxFragments=9999, MaxWords=9999')", `${"a ".repeat(9_000)}b`],
  ["select ts_rewrite($1::text::tsquery, 'a', $1::text::tsquery)", tree(11, "a", "<->")],
  ["select $1::text::jsonpath", `${"(".repeat(100_000)}$${")".repeat(100_000)}`],
  ["select $1::text::jsonpath", `$${".a".repeat(100_000)}`],
  [
    "select jsonb_path_exists($1::text::jsonb, $2::text::jsonpath)",
    nested(40),
    `strict $${".**".repeat(30)} ? (@ == 3)`,
  ],
  ["select jsonb_path_query_array('[1,2]', $1::text::jsonpath)", `$${"[0,0,0,0]".repeat(30)}`],
  ["select count(*) from jsonb_path_query('[1,2]', $1::text::jsonpath)", `$${"[0,0,0,0]".repeat(30)}`],
  [`select to_jsonb($1::text) @? '$ ? (@ like_regex "(a{1,200}){1,200}b")'`, "a".repeat(5_000)],
  ["select word_similarity('ab', $1)", "ab ".repeat(100_000)],
  ["select similarity($1, $1), show_trgm($1), unaccent($1)", `é${words(300_000)}`],
  ["insert into documents values ($1::text)", words(19_000)],
  ["select from documents where body ~ $1", `${"(a*)*".repeat(150)}b`],
  ["select from documents where body ~* $1", words(240, "|")],
  ["select from documents where body like $1", `${"%a".repeat(400)}b`],
  ["select from documents where body %> $1", words(240)],
  ["select from documents where to_tsvector('simple', body) @@ $1::text::tsquery", tree(12, "w:*", "|")],
  ['select $1::text collate "de-x-icu" < $1::text || $2::text', "\u0301\u0316".repeat(100_000), "a"],
  ['select from (values ($1::text || 1), ($1::text || 2)) t (v) order by v collate "de-x-icu"', "é".repeat(3_000_000)],
];

const server = new BudgetServer();
const client = await server.connect();
await client.run(`
  create extension pg_trgm;
  create extension unaccent;
  create table documents (body text);
  create index on documents using gin (body gin_trgm_ops, to_tsvector('simple', body));
  insert into documents select repeat('a', 1500) || ' w' || i from generate_series(1, 300) i`);
await client.run(`SET statement_timeout = ${TIMEOUT_MS}`);

test.for(statements)("%s (%#)", async ([sql, ...parameters]) => {
  const outcome = await measuredAgainIf(outlastsElection, () => server.measure(client, sql, parameters));
  expect(`${outcome.state} ${outcome.message}`).toMatch(/^(ok|22|53|54|57014)/);
  expect(outcome.cpuMs).toBeLessThan(2 * TIMEOUT_MS);
  expect(server.pool.heldBytes).toBe(0);
});
