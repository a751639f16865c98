/** Typed access to the cells of system rows that are not computed. The casts rely on the types of the columns. */
import type { SessionExecution } from "../execution/session-context.ts";
import type { CatalogRows, Cell, SystemRow } from "./system-part.ts";

export const numberIn = (row: SystemRow | undefined, column: string): number =>
  (row?.[column] as number | undefined) ?? 0;

export const textIn = (row: SystemRow | undefined, column: string): string =>
  (row?.[column] as string | undefined) ?? "";

export const listIn = <T extends number | string>(row: SystemRow | undefined, column: string): readonly T[] =>
  (row?.[column] as readonly T[] | undefined) ?? [];

export const schemaName = (rows: CatalogRows, oid: Cell): string =>
  textIn(rows.first("pg_namespace", "oid", oid), "nspname");

export const yesOrNo = (value: Cell): string => (value === true ? "YES" : "NO");

/** The value of columns such as `table_catalog`. */
export const databaseName = ({ owner }: SessionExecution): string => owner.database.name;
