/**
 * Whether PostgreSQL 17 has a function, operator or type that a lookup has not found here. If so, the error is 0A000
 * and not 42883 or 42704, so that the user does not search for a spelling mistake.
 */
import { builtins } from "../../catalog/builtin-names.ts";
import { canCoerce, isPolymorphic, matchGenerics } from "../../functions/common-type.ts";
import { isUnknownType, type SqlType, type SqlTypes } from "../../values/sql-type.ts";

export function isPostgresType(schema: string | undefined, name: string): boolean {
  if (schema !== undefined && schema !== "pg_catalog") return false;
  return builtins("types").byName.has(name) || builtins("relations").byName.has(name);
}

/** Includes casts that are written as calls, such as `inet(x)`. */
export const isPostgresFunction = (name: string): boolean =>
  builtins("functions").byName.has(name) || builtins("types").byName.has(name);

/** Some overload accepts these argument types. */
export function isPostgresCall(
  kind: "functions" | "operators",
  name: string,
  actual: readonly SqlType[],
  types: SqlTypes,
): boolean {
  return (builtins(kind).byName.get(name) ?? []).some(({ detail }) => {
    const oids = detail
      .split(" ")
      .map(Number)
      .filter((oid) => oid !== 0); // 0: the left operand of a prefix operator
    const declared = oids.map((oid) => builtins("types").byOid.get(oid)?.name ?? "");
    const accepts = (from: SqlType, i: number): boolean => {
      const to = declared[i] ?? "";
      if (isUnknownType(from) || to === "any" || isPolymorphic(to)) return true;
      if (to === "record") return from.representation === "record";
      const type = types.byName(to);
      return type !== undefined && canCoerce(from, type);
    };
    return (
      declared.length === actual.length && actual.every(accepts) && matchGenerics(declared, actual, types) !== undefined
    );
  });
}
