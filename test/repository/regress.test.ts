/** The parts of `npm run regress` that decide what is sent and what counts as a failure. */
import { describe, expect, it } from "vitest";
import type { Response } from "../regress/connection.ts";
import { knownDifferences, statementId } from "../regress/known-differences.ts";
import { PsqlScript } from "../regress/psql-script.ts";
import { verdictOf } from "../regress/verdict.ts";

const stepsOf = (...lines: readonly string[]): readonly unknown[] => [
  ...new PsqlScript(lines.join("\n"), new Map([["dir", "/d"]])).steps(),
];

describe("PsqlScript", () => {
  it.each([
    "select ';', E'\\';', \"é;\"",
    "do $x$ a; $$ b; $x$",
    "create rule r as on insert to t do (a; b)",
    "create function f() begin atomic select case when a then 1 end; select 2; end",
    "select a[1:n], 1::dir",
  ])("keeps %s in one statement", (sql) => {
    expect(stepsOf("-- a;", "/* b; /* c */ ; */", `${sql};`, "end")).toMatchObject([
      { sql, line: 3 },
      { sql: "end", line: 4 },
    ]);
  });

  it("substitutes variables, and reads COPY data and commands", () => {
    const script = ["\\set f :dir '/it''s'", "select :'f' \\gset p_", "copy t from stdin;", "a;\tü", "\\.", "\\c -"];
    expect(stepsOf(...script)).toMatchObject([
      { sql: "select '/d/it''s'", variablePrefix: "p_" },
      { sql: "copy t from stdin", copyData: "a;\tü\n" },
      { type: "reconnect" },
    ]);
  });
});

describe("verdictOf()", () => {
  const rows = (values: readonly (string | null)[], name = "a", dataTypeID = 25): Response => ({
    results: [{ columns: [{ name, dataTypeID }], rows: values.map((value) => [value]), tag: "SELECT" }],
  });
  const error = (code: string): Response => ({ results: [], error: { code, message: "" } });
  it.each([
    ["equal", rows(["1", "2"]), rows(["2", "1"])],
    ["wrong", rows(["1", "1", "2"]), rows(["1", "2", "2"])],
    ["wrong", rows([null]), rows(["null"])],
    ["wrong", rows([], "b"), rows([])],
    ["wrong", rows([], "a", 23), rows([])],
    ["same error", error("22012"), error("22012")],
    ["other error", error("22012"), rows([])],
    ["accepted", rows([]), error("22012")],
    ["XX000", error("XX000"), error("22012")],
    ["hang", error("closed"), rows([])],
  ])("returns %s (case %#)", (verdict, althing, postgres) => {
    expect(verdictOf("select a from t", { althing, postgres, reference: postgres })).toBe(verdict);
  });

  it("does not count an error as agreement if PostgreSQL alone has none", () => {
    const outcome = { althing: error("42P01"), postgres: error("42P01"), reference: rows([]) };
    expect(verdictOf("select a from t", outcome)).toBe("follow-on");
  });
});

it("knownDifferences() accepts only statements that have a reason", () => {
  const [listed, bare] = [statementId("join", "select  1"), statementId("join", "select 2")];
  const page = `| \`${listed}\` | Ties. |\n| \`${bare}\` | |\n\`${bare}\`\n`;
  expect([...knownDifferences(page)]).toEqual([statementId("join", "select\n1")]);
});
