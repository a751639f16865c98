/** What the text of some values depends on: time, settings, names of the catalog. */
import type { TimeZones } from "../../ports/time-zones.ts";
import type { Budget } from "../budget/budget.ts";

export interface ValueEnvironment {
  /** Microseconds since 2000-01-01 00:00 UTC, as a timestamptz. `now()` is the start of the transaction. */
  readonly transactionTimestamp: bigint;
  readonly settings: ValueSettings;
  readonly timeZones: TimeZones;
  readonly names: CatalogNames;
  /** Of the session. Calls and conversions charge it themselves; a function needs it only to check a long loop. */
  readonly budget: Budget;
}

/** The settings of a session that values depend on, as SET understood them. */
export interface ValueSettings {
  /** A name of the time zone database, or PostgreSQL's `<+02>-02`. */
  readonly timeZone: string;
  readonly dateStyle: "ISO" | "SQL" | "Postgres" | "German";
  readonly dateOrder: "MDY" | "DMY" | "YMD";
  readonly intervalStyle: "postgres" | "postgres_verbose" | "sql_standard" | "iso_8601";
  readonly extraFloatDigits: number;
  readonly byteaOutput: "hex" | "escape";
}

/** PostgreSQL's defaults, with the time zone UTC. */
export const defaultValueSettings: ValueSettings = {
  timeZone: "UTC",
  dateStyle: "ISO",
  dateOrder: "MDY",
  intervalStyle: "postgres",
  extraFloatDigits: 1,
  byteaOutput: "hex",
};

export type NamedKind =
  | "regclass"
  | "regtype"
  | "regproc"
  | "regprocedure"
  | "regoper"
  | "regoperator"
  | "regnamespace"
  | "regrole"
  | "regconfig"
  | "regdictionary"
  | "regcollation";

/** Names of what a catalog contains, for `'users'::regclass` and its text. */
export interface CatalogNames {
  /** As the search path allows: `users`, or `other.users` where that is needed. Undefined: there is no such object, and its number is its text. */
  textOf(kind: NamedKind, oid: number): string | undefined;
  /** Undefined: there is none, and the caller fails with the error of its kind. Fails if the text is no name, or that of several objects. */
  oidOf(kind: NamedKind, text: string): number | undefined;
}
