/** The parts of a statement's result: rows, their columns, and notices. */
import type { SqlType } from "./sql-type.ts";
import type { SqlValue } from "./sql-value.ts";

/** One value per column. Immutable once returned. */
export type SqlRow = readonly SqlValue[];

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
  readonly detail?: string;
  readonly hint?: string;
}
