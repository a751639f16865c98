import type { Command } from "commander";
import { expect, test } from "vitest";
import { createProgram } from "./program.ts";
import { runCli } from "./testing/run-cli.ts";

/** The options that the command would run with. */
function optionsOf(line: string): unknown {
  const program = createProgram();
  let options: unknown;
  const disarm = (command: Command): void => {
    command.action(() => void (options = command.opts()));
    command.commands.forEach(disarm);
  };
  disarm(program);
  program.parse(line.split(" "), { from: "user" });
  return options;
}

test.each([
  [`audit verify --expect ${"a".repeat(64)} --expect ${"b".repeat(64)}`, "--expect"],
  ["audit list --limit 100 --limit=5", "--limit"],
  ["audit list --outcome denied --outcome success", "--outcome"],
  ["sql -U ada --user bob", "--user"],
  ["kv del a --endpoints h:1 --endpoints h:2", "--endpoints"],
])("%s is rejected", (line, flag) => {
  expect(() => optionsOf(line)).toThrow(`option '${flag}' is repeated with different values`);
});

test.each([
  ["audit list --limit 5 --limit=5 --json --json", { limit: 5, json: true }],
  ["audit list --since 2h --since 2h", { since: expect.any(Number) }],
  ["node --domains a,b --domains c", { domains: ["a", "b", "c"] }],
  ["sql -c a -c b", { command: [{ value: "a" }, { value: "b" }] }],
  ["saga list --attribute a=1 --attribute b=2", { attribute: ["a=1", "b=2"] }],
])("%s is accepted", (line, options) => {
  expect(optionsOf(line)).toMatchObject(options);
});

test("a node reports a repeated flag as a usage error", async () => {
  const { code, stderr } = await runCli(["node", "--id", "1", "--id", "2", "--config", "missing.json"]);
  expect([code, stderr]).toEqual([2, expect.stringContaining("Cannot run althing node: option '--id' is repeated")]);
});
