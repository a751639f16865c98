import { type Command, CommanderError } from "commander";
import { describe, expect, test } from "vitest";
import { synonyms } from "./flag-names.ts";
import { createProgram } from "./program.ts";
import { usageFailure } from "./usage-error.ts";

/** Flags that are a known synonym, differ from another flag only by a plural, or take different kinds of values. */
function inconsistencies(program: Command): readonly string[] {
  const walk = (command: Command): readonly Command[] => [command, ...command.commands.flatMap(walk)];
  const values = new Map<string, Set<string>>();
  for (const { long = "", flags } of walk(program).flatMap(({ options }) => options)) {
    values.set(long, (values.get(long) ?? new Set<string>()).add(/<.+>/.exec(flags)?.[0] ?? "no value"));
  }
  const counts = new Set(["--seeds", "--zones", "--files"]); // each is a number of things, and not a list of them
  return [...values].flatMap(([flag, kinds]) => [
    ...Object.entries(synonyms).flatMap(([name, others]) => (others.includes(flag) ? [`${flag} means ${name}`] : [])),
    ...(values.has(`${flag}s`) && !counts.has(`${flag}s`) ? [`${flag} and ${flag}s both exist`] : []),
    ...(kinds.size > 1 ? [`${flag} takes ${[...kinds].join(" and ")}`] : []),
  ]);
}

describe("flags", () => {
  test("each concept has one spelling, and each spelling one kind of value", () => {
    expect(inconsistencies(createProgram())).toEqual([]);
  });

  test("the check finds a synonym, a plural, and a second meaning", () => {
    const program = createProgram();
    program.command("new").option("--data-dir <directory>").option("--inputs <list>").option("--nodes <list>");
    expect(inconsistencies(program).toSorted()).toEqual([
      "--data-dir means --dir",
      "--input and --inputs both exist",
      "--nodes takes <count> and <list>",
    ]);
  });

  test.each([
    ["job run a.ts --endpoint h", "--endpoint", "--endpoints"],
    ["status --endpoint=h", "--endpoint", "--endpoints"],
    ["recover a --to b", "--to", "--dir"],
    ["kv watch a --count 1", "--count", "--limit"],
  ])("%s fails and names the common flag", async (line, old, current) => {
    const program = createProgram();
    const argv = line.split(" ");
    const error: unknown = await program.parseAsync(argv, { from: "user" }).catch((caught: unknown) => caught);
    if (!(error instanceof CommanderError)) throw new Error("the arguments were accepted");
    expect(usageFailure(program, argv, error).message).toContain(`unknown option '${old}' (Did you mean ${current}?)`);
  });
});
