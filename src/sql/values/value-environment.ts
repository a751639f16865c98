/** The context that the text format of some values depends on: time, settings and catalog names. */
import type { TimeZones } from "../../ports/time-zones.ts";
import type { Budget } from "../budget/budget.ts";
import { SqlError } from "../sql-error.ts";
import type { DictionaryDefinition, Mappings } from "./text-search/search-objects.ts";

export interface ValueEnvironment {
  /** Microseconds since 2000-01-01 00:00 UTC, as a timestamptz. `now()` is the start of the transaction. */
  readonly transactionTimestamp: bigint;
  readonly settings: ValueSettings;
  readonly timeZones: TimeZones;
  readonly names: CatalogNames;
  /** The session's budget. Calls and casts charge it automatically; a function needs it only inside a long loop. */
  readonly budget: Budget;
  /** The feature `builtins` is not active yet, so no value may be created that older nodes would misread. */
  readonly hasOlderNodes?: boolean;
}

/** `used`: what older nodes lack. */
export const newerVersionRequired = (used: string): SqlError =>
  new SqlError("55000", `${used} requires cluster version 3`, { hint: "Finalize the upgrade of this cluster." });

/** The parsed session settings that values depend on. */
export interface ValueSettings {
  /** A name of the time zone database, or PostgreSQL's `<+02>-02`. */
  readonly timeZone: string;
  readonly dateStyle: "ISO" | "SQL" | "Postgres" | "German";
  readonly dateOrder: "MDY" | "DMY" | "YMD";
  readonly intervalStyle: "postgres" | "postgres_verbose" | "sql_standard" | "iso_8601";
  readonly extraFloatDigits: number;
  readonly byteaOutput: "hex" | "escape";
  /** A qualified name. */
  readonly textSearchConfig: string;
  /** The settings of extensions that differ from their defaults. */
  readonly extensions?: Readonly<Record<string, string>>;
}

/** PostgreSQL's defaults, with the time zone UTC. */
export const defaultValueSettings: ValueSettings = {
  timeZone: "UTC",
  dateStyle: "ISO",
  dateOrder: "MDY",
  intervalStyle: "postgres",
  extraFloatDigits: 1,
  byteaOutput: "hex",
  textSearchConfig: "pg_catalog.english",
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

/** Maps between catalog objects and their names, for `'users'::regclass` and its output. */
export interface CatalogNames {
  /** `users`, or `other.users` if the search path requires it. undefined: no such object; the OID is printed. */
  textOf(kind: NamedKind, oid: number): string | undefined;
  /** undefined: there is no such object, and the caller raises the error. Fails for a malformed or ambiguous name. */
  oidOf(kind: NamedKind, text: string): number | undefined;
  /** The same names with another search path. A name's database and USAGE on its schema are checked on request. */
  withPath?(path: readonly string[], checksDatabase?: boolean, checksUsage?: boolean): CatalogNames;
  /** The names in another `Catalog`, such as the one that a DDL statement has changed. */
  withCatalog?(catalog: object): CatalogNames;
  /** The members of the partition tree of a table or index. Each precedes its partitions. */
  partitionTree?(oid: number): readonly PartitionMember[];
  /** A text search configuration or dictionary that is not built in. */
  searchObjectOf?(
    oid: number,
  ): { readonly mappings?: Mappings; readonly definition?: DictionaryDefinition } | undefined;
}

export interface PartitionMember {
  readonly oid: number;
  readonly parent: number | undefined;
  readonly isLeaf: boolean;
}
