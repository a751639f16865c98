/**
 * Converts the parameters of a prepared statement to the types of the catalog that it runs with.
 *
 * Bind decodes a parameter with the type that Parse has described. The same OID may have another definition by then:
 *     Parse describes $1 as the enum ('active', 'off'), in which 'active' has the sort order 1
 *     DDL renames 'active' to 'legacy', and adds a new 'active' with the sort order 3
 *     Bind decodes 'active' as 1. Without a conversion, the statement would store 'legacy'.
 */
import type { SqlEnvironment } from "../values/sql-environment.ts";
import { baseTypeOf, type SqlType } from "../values/sql-type.ts";
import type { SqlValue } from "../values/sql-value.ts";
import { defaultValueSettings } from "../values/value-environment.ts";

export const isUserDefined = ({ schema }: SqlType): boolean => schema !== "pg_catalog";

/** Converts through text, so it fails as the type's input does. `described`: the types that decoded the values. */
export function currentParameters(
  values: readonly SqlValue[],
  described: readonly SqlType[] | undefined,
  environment: SqlEnvironment,
): readonly SqlValue[] {
  if (described?.some(isUserDefined) !== true) return values;
  return values.map((value, i) => {
    const from = described[i];
    const to = from && environment.types.byOid(from.oid);
    if (value === null || from === undefined || to === undefined || hasSameValues(from, to)) return value;
    const exact = { ...environment, settings: defaultValueSettings }; // the session's settings may round a float
    return to.parse(from.textOf(value, exact), -1, exact);
  });
}

/** DDL cannot change the base types, which are built in or belong to an extension. */
function hasSameValues(a: SqlType, b: SqlType): boolean {
  if (a.baseTypmod !== b.baseTypmod) return false;
  const [x, y] = [baseTypeOf(a), baseTypeOf(b)];
  if (x.element !== undefined && y.element !== undefined) return hasSameValues(x.element, y.element);
  return x === y || (x.kind === "base" && y.kind === "base" && x.name === y.name);
}
