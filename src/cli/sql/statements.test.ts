import { describe, expect, it } from "vitest";
import { splitStatements } from "./statements.ts";

describe("splitStatements()", () => {
  it("cuts at semicolons, and keeps what is not finished", () => {
    expect(splitStatements("select 1; select 2;\n sel")).toEqual({
      statements: ["select 1", "select 2"],
      rest: "\n sel",
    });
    expect(splitStatements(" ;; ")).toEqual({ statements: [], rest: " " });
  });
  it("leaves semicolons in quotes and comments alone", () => {
    const text = `select ';', 'it''s;', e'\\';', ";""", $$ ; $$, $a$ $$; $a$ /* ; /* ; */ ; */ -- ;\n, 1`;
    expect(splitStatements(`${text}; x`)).toEqual({ statements: [text], rest: " x" });
  });
  it.each([
    "create function f() returns int BEGIN /* ; */ ATOMIC select case when true then 1 end; select weekend; END",
    "select e'it''s \\'; a'",
    "select $größe$ ; $größe$",
    "select 1 as a$b$",
    "select begin, atomic from t",
    'create function f() returns int begin atomic select t.end as end, 1 as case from t; select case when a then 1. end; select 1 as "a"; end',
    "begin",
    "end",
  ])("keeps %s whole", (text) => {
    expect(splitStatements(`${text}; ${text}; x`)).toEqual({ statements: [text, text], rest: " x" });
  });
  it("waits for the end of each of them", () => {
    for (const open of ["select 'a;", 'select "a;', "select $$;", "select /* ;", "select /* /* */ ;"]) {
      expect(splitStatements(open)).toEqual({ statements: [], rest: open });
    }
  });
});
