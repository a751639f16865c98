/** Commander keeps the last value of a repeated flag, so `audit verify --expect A --expect B` would not check A. */
import type { Command } from "commander";

/** Applies to the command and its subcommands. A flag is repeatable if its parser collects the values in an array. */
export function rejectRepeatedFlags(command: Command): void {
  for (const option of command.options) {
    if (option.isBoolean() || option.negate) continue;
    let previous: unknown;
    // This listener runs after commander's own, which has parsed and stored the value.
    command.on(`option:${option.name()}`, (text: unknown) => {
      if (previous !== undefined && previous !== text && !Array.isArray(command.getOptionValue(option.attributeName())))
        command.error(`option '--${option.name()}' is repeated with different values; specify it once`);
      previous = text;
    });
  }
  for (const child of command.commands) rejectRepeatedFlags(child);
}
