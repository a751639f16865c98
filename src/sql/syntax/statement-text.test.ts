import * as fc from "fast-check";
import { beforeAll, describe, expect, it } from "vitest";
import { loadParser, parseStatements } from "./parse-statement.ts";
import { redactedStatement } from "./statement-text.ts";

beforeAll(loadParser);

describe("redactedStatement() (statement-text/no-constants)", () => {
  it.each([
    ["select  a1, $2, -1.5e3,\n'x''y' from \"t'ä\" -- note", 'select a1, $2, -$3, $4 from "t\'ä"'],
    ["alter role a password 'secret'", "alter role a password $1"],
    ['alter user a password "secret"; select b', "alter user a password …; select b"],
    ["CREATE ROLE a LOGIN PASSWORD /**/ se!cr-et", "CREATE ROLE a LOGIN PASSWORD …"],
    ["create group a password 'secret' login", "create group a password $1 login"],
    ["select /* /* */ ' */ 'secret'", "select $1"],
    ["select $é$ secret $É$ secret $é$, a$b$", "select $1, a$b$"],
    ["select e'a' -- '\n'\\' secret', U&'secret', 0xff, 1_000", "select $1, $2, $3, $4"],
    ["select 'trunca", "select $1"],
    ["begin; SET LOCAL app.key TO secret; update t set a = b", "begin; SET LOCAL app.key TO …; update t set a = b"],
    ['ALTER DATABASE app SET app.jwt_secret TO "S3cret"', "ALTER DATABASE app SET app.jwt_secret TO …"],
    ["alter role a in database b set app.k = hunter2", "alter role a in database b set app.k = …"],
    ["create function f() set a to b set app.k to secret", "create function f() set a to b set app.k to …"],
    ['set app.k to "a;S3cret"; select a', "set app.k to …; select a"],
    ['/**/set"app" . "k=;"=secret', 'set"app" . "k=;"= …'],
    ["set search_path to a; update t set a.b = c", "set search_path to a; update t set a.b = c"],
    ["alter role set set app.k to secret", "alter role set set app.k to …"],
    ["alter function f set a from current set app.k = secret", "alter function f set a from current set app.k = …"],
    [`set session U&"a" uescape '!'.k to secret`, 'set session U&"a" uescape $1.k to …'],
  ])("of %j", (text, expected) => expect(redactedStatement(text)).toBe(expected));

  it.each([
    "alter table s.t set (toast.a = b)",
    "alter role a password null login",
    "create table users (role text, password text)",
    "create table c (a int references p on delete set null, b s.ty, d interval day to second, e int)",
    'create table c (a int references p on delete set null, "b" "s"."ty" default "x" = y, e int)',
    "alter table t alter c set data type s.ty using a = b, add d int",
  ])("keeps %j", (text) => expect(redactedStatement(text)).toBe(text));

  it("agrees with PostgreSQL's scanner on what is inside a string, wherever the text is truncated", async () => {
    const pieces = ["'", "'", "e'", "\\", "$$", "$é$", "/*", "*/", "--", "\n", "\u2028", "\u00a0", " ", "||", '"'];
    const texts = fc.array(fc.constantFrom(...pieces), { maxLength: 4 }).map((parts) => parts.join(""));
    const isInString = (text: string): boolean => {
      try {
        return /"sval":\{"sval":"(?:[^"\\]|\\.)*Q/.test(JSON.stringify(parseStatements(text).map(({ node }) => node)));
      } catch {
        return false;
      }
    };
    let strings = 0;
    const property = fc.property(texts, fc.constantFrom("'", "$$", "$é$"), (before, end) => {
      const text = `select ${before}Q${end}`;
      if (!isInString(text)) return;
      strings++;
      expect(redactedStatement(text) + redactedStatement(text.slice(0, -1))).not.toContain("Q");
    });
    await fc.assert(property, { numRuns: 3_000, seed: 1 });
    expect(strings).toBeGreaterThan(100);
  });
});
