/**
 * Converts the parameters of a prepared statement to the types of the catalog that it runs with.
 *
 * Bind decodes a parameter with the type that Parse has described. The same OID may have another definition by then:
 *     Parse describes $1 as the enum ('active', 'off'), in which 'active' has the sort order 1
 *     DDL renames 'active' to 'legacy', and adds a new 'active' with the sort order 3
 *     Bind decodes 'active' as 1. Without a conversion, the statement would store 'legacy'.
 */
import { hasPart, partTypesOf } from "../values/domain-type.ts";
import type { EnumType } from "../values/enum-type.ts";
import { isComposite } from "../values/record-type.ts";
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
    if (value === null || from === undefined || !isUserDefined(from)) return value;
    const { types } = environment;
    const to = types.byOid(from.oid);
    if (to === undefined || to === from) return value;
    if (!hasPart(from, (part) => !keepsValues(part, types.byOid(part.oid)))) return value;
    const exact = { ...environment, settings: defaultValueSettings }; // the session's settings may round a float
    return to.parse(from.textOf(value, exact), -1, exact);
  });
}

/**
 * Whether the values of `a` mean the same in `b`, provided that those of its parts do. Each catalog version has its own
 * type objects. DDL cannot change the base types, which are built in or belong to an extension.
 */
function keepsValues(a: SqlType, b: SqlType | undefined): boolean {
  if (b === undefined || a.baseTypmod !== b.baseTypmod) return false;
  const [x, y] = [baseTypeOf(a), baseTypeOf(b)];
  if (x === y) return true;
  if (x.oid !== y.oid || x.kind !== y.kind) return false;
  if (x.kind === "base") return x.name === y.name;
  if (isEnum(x) && isEnum(y)) return x.values.every(({ label, order }) => y.byOrder(order)?.label === label);
  if (isComposite(x) && isComposite(y)) {
    return isPairwise(
      x.fields,
      y.fields,
      (f, g) => f.name === g.name && f.typmod === g.typmod && f.type.oid === g.type.oid,
    );
  }
  return isPairwise(partTypesOf(x), partTypesOf(y), (p, q) => p.oid === q.oid);
}

const isEnum = (type: SqlType): type is EnumType => type.kind === "enum";

function isPairwise<T>(a: readonly T[], b: readonly T[], test: (x: T, y: T) => boolean): boolean {
  return a.length === b.length && a.every((x, i) => b[i] !== undefined && test(x, b[i]));
}
