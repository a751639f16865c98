import type { SqlType } from "../values/sql-type.ts";
import type { SqlValue } from "../values/sql-value.ts";

/** NULL equals NULL here, because the value has not changed. */
export const isSame = (type: SqlType | undefined, a: SqlValue, b: SqlValue): boolean =>
  a === null || b === null ? a === b : (type?.equals(a, b) ?? a === b);

/** The types of a table's columns, in their order. */
export interface TypedColumns {
  readonly columnTypes: readonly SqlType[];
}

/** A quick test that is false for some equal values, such as two objects for one number. */
export function areIdentical(positions: readonly number[], a: readonly SqlValue[], b: readonly SqlValue[]): boolean {
  for (const at of positions) if (!Object.is(a[at], b[at])) return false;
  return true;
}
