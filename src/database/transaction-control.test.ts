import { expect, test } from "vitest";
import { hasEndedTransaction, transactionControlIn } from "./transaction-control.ts";

test.each([
  ["commit", "COMMIT"],
  ["\n  End work;", "END"],
  ["update t set a = 1;abort", "ABORT"],
  ["rollback and chain", "ROLLBACK"],
  ["rollback prepared 'to'", "ROLLBACK"],
  ["start /* a */ transaction", "START TRANSACTION"],
  ["/* a /* b */ c */ begin", "BEGIN"],
  ["-- it's\nprepare transaction 'x'", "PREPARE TRANSACTION"],
  ["select 1; -- a\rrollback", "ROLLBACK"],
  ["select E'a' -- it's\n '\\''; commit", "COMMIT"],
  ["select '\\'; commit", "COMMIT"],
  ["select größe$a$ from t; commit; select $a$", "COMMIT"],
  ["create function f() returns int begin atomic select case when true then 1 end; end; commit", "COMMIT"],
  ["create view v as select begin, atomic from t; end", "END"],
  ["create function f(begin atomic) returns int return 1; rollback and chain", "ROLLBACK"],
  ["create function f(begin atomic) returns int return 1; end", "END"],
  ["create function f() returns table (begin atomic) as '' language sql; end", "END"],
  ["create function begin.atomic() returns int return 1; end", "END"],
  ["create function f() returns int set search_path = begin, atomic return 1; end", "END"],
])("transactionControlIn() finds the command in %j", (script, command) => {
  expect(transactionControlIn(script)).toBe(command);
});

test.each([
  "select case when a\nthen 1\nend from t",
  "rollback to savepoint a",
  "ROLLBACK WORK TO a",
  "prepare a as select 1",
  "select '; commit', \"; commit\"",
  "select E'a''\\'; commit'",
  "do $body$\nbegin perform $$;$$; end $body$",
  "select E'a'\n'\\'; commit'",
  "select 1 -- ; commit",
  "select 1 /* /* */ ; commit */",
  "create function f() returns int\nbegin atomic select 1; end",
  "create or replace procedure p() begin atomic select 1; select 2; end;",
  "create procedure p(begin atomic) begin atomic end",
  "create function f(atomic int) returns int begin atomic select case when true then atomic end; end",
  "select '; commit",
])("transactionControlIn() finds nothing in %j", (script) => {
  expect(transactionControlIn(script)).toBeUndefined();
});

test("hasEndedTransaction() tells a hidden ROLLBACK from a ROLLBACK TO SAVEPOINT in the same script", () => {
  const client = { getTransactionStatus: () => "T" };
  const [select, rollback] = [{ command: "SELECT" }, { command: "ROLLBACK" }];
  expect(hasEndedTransaction(client, "rollback to a", rollback)).toBe(false);
  const script = "rollback to a; select '\\''; rollback and chain; select ''";
  expect(hasEndedTransaction(client, script, [rollback, select, rollback, select])).toBe(true);
});
