/**
 * One value of a client must not hold the node's thread. Each of these takes milliseconds, or hours if an expression
 * tries its text again and again.
 */
import { expect, test } from "vitest";
import { statementCharactersMax } from "../syntax/parse-statement.ts";
import { MemoryServer } from "./testing/memory-server.ts";

test.each([
  ["select (repeat('1', 1000000) || 'x')::float8", /^22P02/],
  ["select length(btrim(' x' || repeat(' ', 1000000) || 'x '))", /^1000002$/],
  ["select length(('x' || repeat(' ', 1000000) || 'x ')::bpchar)", /^1000002$/],
  ["select length((('{a' || repeat(' ', 1000000) || 'b}')::text[])[1])", /^1000002$/],
  [`select ('("' || repeat('"', 60) || ',)')::pair`, /^22P02/],
  ["select to_number(repeat('<', 1000000), '9')", /^22P02/],
  ["select repeat('.', 1000000)::regclass", /^42/],
  ["select set_config('work_mem', repeat('1', 1000000) || 'x', false)", /^22023/],
])("%s", async (text, wanted) => {
  const session = await new MemoryServer().connect();
  await session.run("create type pair as (a text, b text)");
  const [result = ""] = await session.run(text);
  expect(result.slice(0, 100)).toMatch(wanted);
});

test("a statement above the limit is not sent to the parser", async () => {
  const parser = { parse: (): Promise<never> => Promise.reject(new Error("the parser has received the text")) };
  const session = await new MemoryServer([], { parser }).connect();
  const [result] = await session.run(`select ${"1".repeat(statementCharactersMax)}`);
  expect(result).toMatch(/^54000 statement is longer/);
});
