/** Charges the input and output functions of all types to the budget: literals, parameters, COPY, casts, results. */

import { BYTE_WORK, LONG_WORK, limitErrorOf } from "../budget/budget.ts";
import { checkLength } from "../budget/size-limits.ts";
import { LONG_VALUE_LENGTH } from "../budget/steps.ts";
import type { SqlType } from "./sql-type.ts";
import type { SqlValue } from "./sql-value.ts";
import type { ValueEnvironment } from "./value-environment.ts";
import { checked, sizeOf } from "./value-size.ts";

type Formats = Pick<SqlType, "textOf" | "parse" | "binaryOf" | "readBinary">;

/** Parsing or printing one byte of a structured value. */
export const FORMAT_WORK = 150;
/** The base charge per row covers shorter input. */
const SHORT_BYTES = 64;

export function meteredFormats(type: Formats & Pick<SqlType, "representation" | "name">): Formats {
  const { textOf, parse, binaryOf, readBinary, representation } = type;
  const isPlain = (representation === "text" && type.name !== "json") || representation === "padded-text";
  const byteWork = isPlain ? BYTE_WORK : FORMAT_WORK;

  const reading =
    <Input extends string | Uint8Array>(
      read: (input: Input, typmod: number, environment: ValueEnvironment) => SqlValue,
    ) =>
    (input: Input, typmod: number, environment: ValueEnvironment): SqlValue => {
      const { length } = input;
      if (length <= SHORT_BYTES && !isVariable) return read(input, typmod, environment);
      const { budget } = environment;
      checkLength(representation === "bytes" && typeof input === "string" ? length / 2 - 1 : length);
      const work = length * byteWork;
      const value =
        work < LONG_WORK
          ? read(input, typmod, environment)
          : budget.watched(length, () => checked(read(input, typmod, environment)), work);
      if (value === input && length > LONG_VALUE_LENGTH) return value; // its owner has charged it
      const size = sizeOf(value); // 1e100000 is short
      budget.created(size, work < LONG_WORK ? work + size * byteWork : 0);
      return value;
    };

  const writing =
    <Output>(write: (value: SqlValue, environment: ValueEnvironment) => Output) =>
    (value: SqlValue, environment: ValueEnvironment): Output => {
      const size = sizeOf(value);
      const work = size * FORMAT_WORK;
      // Printing takes about a third of the time of parsing.
      if (work >= LONG_WORK) return environment.budget.watched(size, () => write(value, environment), work / 3);
      if (size > SHORT_BYTES) environment.budget.spend(work);
      try {
        return write(value, environment);
      } catch (error) {
        throw limitErrorOf(error) ?? error; // results are written outside of the session's calls
      }
    };

  const isVariable = ["numeric", "bytes", "jsonb", "array", "record", "custom"].includes(representation);
  return {
    parse: reading(parse),
    readBinary: reading(readBinary),
    textOf: isVariable ? writing(textOf) : textOf,
    binaryOf: isVariable ? writing(binaryOf) : binaryOf,
  };
}
