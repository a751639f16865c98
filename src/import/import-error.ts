/** The errors of imports, and which of them are retried. */
import type { Problem } from "../api/imports.ts";
import { AlthingError, messageOf } from "../base/errors.ts";
import { SqlError } from "../sql/sql-error.ts";

/** A retry would fail in the same way. */
export class ImportError extends Error {
  readonly next: string | null;

  constructor(message: string, next: string | null = null) {
    super(message);
    this.next = next;
  }
}

/** A statement on the source has failed. `sqlState` is undefined if the connection has. */
export class SourceError extends Error {
  readonly sqlState: string | undefined;

  constructor(url: string, cause: unknown) {
    const { code, severity, detail } = Object(cause) as Readonly<Record<string, string | undefined>>;
    const reason = [messageOf(cause) === "" ? code : messageOf(cause), detail]
      .filter((part) => part !== undefined)
      .join(": ")
      .replace(/\.$/, ""); // a next step may follow
    super(`${severity === undefined ? "Cannot reach" : "Error from"} ${url}: ${reason}`);
    this.sqlState = severity === undefined ? undefined : code;
  }
}

export const START_AGAIN = "drop the database here, and start the import again";

/** Connections, logins, conflicts, resources, a slot in use, lock timeouts, and shutdowns. */
const TRANSIENT = /^(?:08|28|40|53|55006|55P03|57)/;

export function isTransient(error: unknown): boolean {
  if (error instanceof SourceError) return error.sqlState === undefined || TRANSIENT.test(error.sqlState);
  return (error instanceof SqlError || error instanceof AlthingError) && error.retry !== "never";
}

export function problemOf(error: unknown): Problem {
  if (error instanceof ImportError) return { message: error.message, next: error.next };
  if (!(error instanceof SqlError)) return { message: messageOf(error), next: null };
  return { message: error.detail === undefined ? error.message : `${error.message}: ${error.detail}`, next: null };
}

/** Adds to an error of this cluster's SQL what was being done. */
export function during(action: string, error: unknown): unknown {
  if (!(error instanceof SqlError)) return error;
  return new SqlError(
    error.sqlState,
    `Cannot ${action}: ${error.message.replace(/^Cannot /, "cannot ")}`,
    error.fields,
  );
}

/** The start of a statement, on one line, and without the quotes that no name needs. */
export function headOf(statement: string): string {
  const [head = ""] = statement.split(/ \(\n|\n(?!\s+ADD )/, 1);
  return head
    .replace(/"([a-z_][a-z\d_]*)"/g, "$1")
    .replace(/\s+/g, " ")
    .slice(0, 200);
}

/** The first few of many names. */
export const someOf = (names: readonly string[]): string =>
  names.length > 10 ? `${names.slice(0, 10).join(", ")} and ${names.length - 10} more` : names.join(", ");
