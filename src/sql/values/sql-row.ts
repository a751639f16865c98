/** The parts of a statement's result: rows, their columns, and notices. */
import type { SqlEnvironment } from "./sql-environment.ts";
import type { SqlType } from "./sql-type.ts";
import type { SqlValue } from "./sql-value.ts";

/** One value per column. Immutable once returned. */
export type SqlRow = readonly SqlValue[];

/**
 * Marks a row that a query thread has already encoded: `[ENCODED_ROW, the DataRow message]`. Compared with `===`. Only
 * sessions with `acceptsDataRows` get such rows.
 */
export const ENCODED_ROW: SqlValue = new Uint8Array(0);

/** large-value/kept: stands for a value that was not read. Compared with `===`. */
export const NOT_LOADED: SqlValue = new Uint8Array(0);

/** `(1, null, abc)`, for the detail of an error: each value is truncated after 64 characters. */
export function failingRowText(types: readonly SqlType[], values: SqlRow, environment: SqlEnvironment): string {
  const strings = types.map((type, i) => {
    const value = values[i] ?? null;
    if (value === NOT_LOADED) return "...";
    const start = value instanceof Uint8Array ? value.subarray(0, 65) : value;
    const text = start === null ? "null" : type.textOf(start, environment);
    return text.length > 64 ? `${text.slice(0, 64)}...` : text;
  });
  return `(${strings.join(", ")})`;
}

export interface ResultColumn {
  readonly name: string;
  readonly type: SqlType;
  /** −1: none. */
  readonly typmod: number;
  /** The source table and column if the values are unmodified; otherwise 0. */
  readonly tableOid: number;
  readonly columnNumber: number;
}

export interface SqlNotice {
  readonly severity: "DEBUG" | "LOG" | "INFO" | "NOTICE" | "WARNING";
  readonly sqlState: string;
  readonly message: string;
  readonly detail?: string | undefined;
  readonly hint?: string | undefined;
  /** The routines that were running. */
  readonly where?: string;
}
