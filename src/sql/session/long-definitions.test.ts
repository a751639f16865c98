import { beforeAll, expect, test } from "vitest";
import { loadParser } from "../syntax/parse-statement.ts";
import { MemoryServer } from "./testing/memory-server.ts";

beforeAll(loadParser);

test.each([
  "create view v as select @ || @",
  "create table u (s text default @ || @)",
  "alter table t add check (s not in (@, @))",
  "create policy p on t using (s in (@, @))",
  "create function f() returns text return @ || @",
  "create function f() returns text begin atomic select @; select @; end",
])("deparse/bounded-definitions: %s", async (template) => {
  const session = await new MemoryServer().connect();
  const withLiterals = (length: number): string => template.replaceAll("@", `'${"x".repeat(length)}'`);
  await session.run("create table t (s text)");
  expect(await session.run(withLiterals(126_000))).toEqual([expect.stringMatching(/^54000 .*250000 characters/)]);
  expect(await session.run(withLiterals(124_000))).toEqual([expect.stringMatching(/^(CREATE|ALTER) /)]);
});
