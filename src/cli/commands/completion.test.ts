// @slow
import { spawnSync } from "node:child_process";
import { describe, expect, test } from "vitest";
import { createProgram } from "../program.ts";
import { completionScript } from "./completion.ts";

/** Loads the script into bash, and calls the function that it registers, as readline does after a Tab. */
function complete(line: string, script = completionScript(createProgram(), "bash")): readonly string[] {
  const driver = `${script}
COMP_WORDS=(althing "$@"); COMP_CWORD=$#
"$(complete -p althing | sed 's/.*-F \\([^ ]*\\).*/\\1/')"
echo "\${COMPREPLY[*]}"`;
  const done = spawnSync("bash", ["-s", "--", ...line.split(" ")], { input: driver, encoding: "utf8" });
  expect([done.status, done.stderr]).toEqual([0, ""]);
  return done.stdout.match(/\S+/g) ?? [];
}

describe("completion in bash", () => {
  test.each([
    ["d", ["dev", "demo", "doctor", "debug", "db"]],
    ["kv lease ", ["grant", "revoke", "keep-alive", "ttl", "list"]],
    ["--json help fs tr", ["trash"]],
    ["job run a.ts --e", ["--endpoints", "--executors", "--engine"]],
    ["dev --consensus ", ["raft", "paxos"]],
    ["dev --consensus = p", ["paxos"]],
    ["completion ", ["bash", "zsh", "fish"]],
    ["kv d", ["delete"]],
    ["kv del a --pref", ["--prefix"]],
    ["kv get status --pre", ["--prefix"]],
  ])("%j offers %j", (line, words) => expect(complete(line)).toEqual(words));

  test("leaves paths to bash, and omits hidden flags", () => {
    expect([complete("dev --dir "), complete("sql -f "), complete("node --exit")]).toEqual([[], [], []]);
  });

  test("follows the command tree", () => {
    const program = createProgram();
    program.command("zebra").option("--stripes", "it's quoted");
    expect(complete("zebra --s", completionScript(program, "bash"))).toEqual(["--stripes"]);
  });
});
