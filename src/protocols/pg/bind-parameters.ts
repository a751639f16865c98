/** Decodes the parameters of a Bind message. */

import { LONG_VALUE_LENGTH, PIECE_LENGTH, type Steps } from "../../sql/budget/steps.ts";
import type { StatementDescription } from "../../sql/contract/sql-session.ts";
import { SqlError } from "../../sql/sql-error.ts";
import { checkConvertible, convertBinary } from "../../sql/values/binary-text.ts";
import { readSteps } from "../../sql/values/long-input.ts";
import type { SqlEnvironment } from "../../sql/values/sql-environment.ts";
import type { SqlValue } from "../../sql/values/sql-value.ts";
import { textOfBytes } from "../../sql/values/text-types.ts";
import type { ClientMessage } from "./client-messages.ts";
import { formatOf } from "./server-messages.ts";

type Bind = Extract<ClientMessage, { readonly type: "bind" }>;

const isLong = (value: Bind["parameters"][number]): boolean => value !== null && value.length > LONG_VALUE_LENGTH;

/** Such a message needs `longParametersOf`. */
export const hasLongParameter = ({ parameters }: Bind): boolean => parameters.some(isLong);

/** The message with its text in UTF-8. */
function converted(message: Bind, { parameterTypes }: StatementDescription, { types }: SqlEnvironment): Bind {
  const { encoding, parameterFormats } = message;
  if (encoding === undefined) return message;
  const parameters = message.parameters.map((value, i) => {
    const type = parameterTypes[i];
    if (!(value instanceof Uint8Array) || type === undefined) return value;
    const isBinary = formatOf(parameterFormats, i) === 1;
    return isBinary ? convertBinary(value, type, types, encoding.toUtf8) : encoding.toUtf8(checkConvertible(value));
  });
  return { ...message, parameters, encoding: undefined };
}

/** `parametersOf` with pauses. */
export function* longParametersOf(
  given: Bind,
  description: StatementDescription,
  environment: SqlEnvironment,
): Steps<readonly SqlValue[]> {
  const message = converted(given, description, environment);
  const short = message.parameters.map((value) => (isLong(value) ? null : value));
  const values = [...parametersOf({ ...message, parameters: short }, description, environment)];
  for (const [i, value] of message.parameters.entries()) {
    const type = description.parameterTypes[i];
    if (!(value instanceof Uint8Array) || !isLong(value) || type === undefined) continue;
    const isBinary = formatOf(message.parameterFormats, i) === 1;
    values[i] = yield* readSteps(value, { type, isBinary }, environment, PIECE_LENGTH);
  }
  return values;
}

/** Fails with 08P01, 22023, or the error of an invalid value. */
export function parametersOf(
  message: Bind,
  description: StatementDescription,
  environment: SqlEnvironment,
): readonly SqlValue[] {
  const { parameters, parameterFormats, resultFormats } = converted(message, description, environment);
  const { parameterTypes, columns } = description;
  checkFormats(parameterFormats, parameters.length, parameterCountMessage);
  checkFormats(resultFormats, columns?.length ?? resultFormats.length, resultCountMessage);
  return parameters.map((value, i): SqlValue => {
    const type = parameterTypes[i];
    if (value === null || type === undefined) return null;
    if (typeof value === "string") return type.parse(value, -1, environment);
    if (formatOf(parameterFormats, i) !== 1) return type.parse(textOfBytes(value), -1, environment);
    try {
      return type.readBinary(value, -1, environment);
    } catch (error) {
      if (!(error instanceof SqlError) || error.message !== "incorrect binary data format") throw error;
      throw new SqlError(error.sqlState, `${error.message} in bind parameter ${i + 1}`);
    }
  });
}

const parameterCountMessage = (given: number, expected: number): string =>
  `bind message has ${given} parameter formats but ${expected} parameters`;

const resultCountMessage = (given: number, expected: number): string =>
  `bind message has ${given} result formats but query has ${expected} columns`;

/** One for all, one for each, or none. Fails with 08P01 and 22023. */
function checkFormats(formats: readonly number[], expected: number, message: typeof resultCountMessage): void {
  if (formats.length > 1 && formats.length !== expected) throw new SqlError("08P01", message(formats.length, expected));
  for (const format of formats) if (format > 1) throw new SqlError("22023", `unsupported format code: ${format}`);
}
