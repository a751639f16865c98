/** Decodes the parameters of a Bind message. */
import type { StatementDescription } from "../../sql/contract/sql-session.ts";
import { SqlError } from "../../sql/sql-error.ts";
import type { SqlEnvironment } from "../../sql/values/sql-environment.ts";
import type { SqlValue } from "../../sql/values/sql-value.ts";
import { textOfBytes } from "../../sql/values/text-types.ts";
import type { ClientMessage } from "./client-messages.ts";
import { formatOf } from "./server-messages.ts";

/** Fails with 08P01, 22023, or the error of an invalid value. */
export function parametersOf(
  { parameters, parameterFormats, resultFormats }: Extract<ClientMessage, { readonly type: "bind" }>,
  { parameterTypes, columns }: StatementDescription,
  environment: SqlEnvironment,
): readonly SqlValue[] {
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
