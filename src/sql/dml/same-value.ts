import type { SqlType } from "../values/sql-type.ts";
import type { SqlValue } from "../values/sql-value.ts";

/** NULL equals NULL here, because the value has not changed. */
export const isSame = (type: SqlType | undefined, a: SqlValue, b: SqlValue): boolean =>
  a === null || b === null ? a === b : (type?.equals(a, b) ?? a === b);

/** The types of a table's columns, in their order. */
export interface TypedColumns {
  readonly columnTypes: readonly SqlType[];
}
