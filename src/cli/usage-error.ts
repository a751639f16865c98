/** Reports invalid arguments. This module is loaded only after a usage error. */
import type { Command, CommanderError } from "commander";
import { createOutput } from "./context.ts";
import { CliFailure } from "./failure.ts";
import { replacementOf } from "./flag-names.ts";
import { hint } from "./invocation.ts";
import { childOf } from "./verbs.ts";

export function reportUsageError(program: Command, argv: readonly string[], error: CommanderError): void {
  createOutput({ json: argv.includes("--json") }).failure(usageFailure(program, argv, error));
}

/** Commander's message on one line. The next step is the help of the command that the arguments name. */
export function usageFailure(program: Command, argv: readonly string[], error: CommanderError): CliFailure {
  let command = program;
  const names: string[] = [];
  for (const word of argv) {
    const found = childOf(command, word);
    if (found === undefined) continue;
    command = found;
    names.push(found.name());
  }
  const message = error.message
    .replace(/^error: /, "")
    .replaceAll("\n", " ")
    .replace(/\.$/, "");
  const reason = misspelledFlag(command, argv) ?? message;
  return new CliFailure("usage", `Cannot run ${["althing", ...names].join(" ")}: ${reason}`, {
    next: hint([...names, "--help"].join(" ")),
    code: "USAGE",
  });
}

/** Searches the arguments, because commander reports a missing required flag before an unknown one. */
function misspelledFlag(command: Command, argv: readonly string[]): string | undefined {
  for (const word of argv) {
    if (word === "--") break;
    const flag = word.replace(/=.*/s, "");
    const replacement = replacementOf(flag);
    if (replacement !== undefined && command.options.some(({ long }) => long === replacement)) {
      return `unknown option '${flag}' (Did you mean ${replacement}?)`;
    }
  }
  return undefined;
}
