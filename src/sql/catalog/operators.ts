/**
 * User-defined operators.
 * Source  PostgreSQL 15, sections 38.14 and 53.34 (pg_operator) of its documentation.
 */
import type { Catalog, CatalogIndex } from "./catalog.ts";
import type { Oid, UserOperator } from "./relation.ts";

const byOperatorName: CatalogIndex = (object) => (object.kind === "operator" ? [object.name] : []);

export const operandsOf = ({ left, right }: Pick<UserOperator, "left" | "right">): readonly Oid[] =>
  left === 0 ? [right] : [left, right];

/** As `Builtin.detail`. */
export const detailOf = ({ left, right }: Pick<UserOperator, "left" | "right">): string => `${left} ${right}`;

/** Those in `schema`, or without one, in the order of the path. Each hides later ones with the same operands. */
export function visibleOperators(
  catalog: Catalog,
  path: readonly string[],
  name: string,
  schema?: string,
): readonly UserOperator[] {
  const all = catalog.find(byOperatorName, name).filter((it) => it.kind === "operator");
  if (all.length === 0) return all;
  const found = (schema === undefined ? path.filter((it) => it !== "pg_temp") : [schema]).flatMap((each) =>
    all.filter((it) => it.schema === catalog.schema(each)?.oid),
  );
  return found.filter((it, i) => found.findIndex((other) => detailOf(other) === detailOf(it)) === i);
}
