/**
 * Resolves the common type of several expressions, and polymorphic types such as `anyelement`.
 * Source  PostgreSQL 15, chapter 10.5 of its documentation; src/backend/parser/parse_coerce.c, select_common_type() and
 *         check_generic_type_consistency().
 */
import { SqlError } from "../sql-error.ts";
import { isRangeType, type RangeType } from "../values/range-types.ts";
import { baseTypeOf, isUnknownType, type SqlType, type SqlTypes } from "../values/sql-type.ts";
import { findCast } from "./casts.ts";

export const canCoerce = (from: SqlType, to: SqlType): boolean => findCast(from, to, "implicit") !== undefined;

/**
 * The common type of CASE branches, a UNION column or array elements. Untyped literals take the type of the others, or
 * text if there are none. Returns undefined if the categories differ; the caller then reports 42804.
 */
export function commonType(candidates: readonly SqlType[], types: SqlTypes): SqlType | undefined {
  const [first] = candidates;
  if (first?.base !== undefined && candidates.every(({ oid }) => oid === first.oid)) return first;
  const known = candidates.filter((type) => !isUnknownType(type)).map(baseTypeOf);
  let [chosen] = known;
  if (chosen === undefined) return types.byName("text");
  for (const next of known) {
    if (next.oid === chosen.oid) continue;
    if (next.category !== chosen.category) return undefined;
    if (!chosen.isPreferred && canCoerce(chosen, next) && !canCoerce(next, chosen)) chosen = next;
  }
  return known.every((type) => canCoerce(type, chosen)) ? chosen : undefined;
}

const simple = new Set(["anyelement", "anyarray", "anynonarray", "anyenum", "anyrange", "anymultirange"]);
const compatible = new Set(["", "array", "nonarray", "range", "multirange"].map((suffix) => `anycompatible${suffix}`));

export const isPolymorphic = (name: string): boolean => simple.has(name) || compatible.has(name);

export interface Generics {
  /** The actual types of `anyelement` and `anycompatible`. */
  readonly element: SqlType | undefined;
  readonly compatible: SqlType | undefined;
  /** The range or multirange type of each of the two, if an argument has one. */
  readonly range?: RangeType | undefined;
  readonly compatibleRange?: RangeType | undefined;
}

/** The type that an argument contributes to `anyelement` or `anycompatible`. Undefined if it does not match `name`. */
function elementFor(name: string, type: SqlType): SqlType | undefined {
  if (name.endsWith("nonarray")) return type.element === undefined ? type : undefined;
  if (name.endsWith("array")) return type.element;
  if (name === "anyenum") return type.kind === "enum" ? type : undefined;
  if (!name.endsWith("range")) return type;
  const kind = name.endsWith("multirange") ? "multirange" : "range";
  return isRangeType(type) && type.kind === kind ? type.algebra.subtype : undefined;
}

/** Returns undefined if the argument types are inconsistent, so the signature does not match. */
export function matchGenerics(
  declared: readonly string[],
  actual: readonly SqlType[],
  types: SqlTypes,
): Generics | undefined {
  let element: SqlType | undefined;
  const compatibleTypes: SqlType[] = [];
  const ranges: { range?: RangeType; compatibleRange?: RangeType } = {};
  for (const [i, name] of declared.entries()) {
    const given = actual[i];
    if (given === undefined || !isPolymorphic(name) || isUnknownType(given)) continue;
    const argumentType = name.endsWith("range") ? baseTypeOf(given) : given;
    const inner = elementFor(name, argumentType);
    if (inner === undefined) return undefined;
    if (name.endsWith("range") && isRangeType(argumentType)) {
      const range = (ranges[compatible.has(name) ? "compatibleRange" : "range"] ??= argumentType);
      if (range.rangeOid !== argumentType.rangeOid) return undefined;
    }
    if (compatible.has(name)) compatibleTypes.push(inner);
    else if ((element ??= inner).oid !== inner.oid) return undefined;
  }
  if (!declared.some((name) => compatible.has(name))) return { element, compatible: undefined, ...ranges };
  let common = commonType(compatibleTypes, types);
  // All anonymous records have one OID, but the others may have different fields than the first.
  if (compatibleTypes.length > 1 && common?.oid === types.byName("record")?.oid) common = types.byName("record");
  const required = ranges.compatibleRange?.algebra.subtype ?? common;
  return common !== undefined && common.oid === required?.oid ? { element, compatible: common, ...ranges } : undefined;
}

function polymorphicType(name: string, generics: Generics, types: SqlTypes): SqlType | undefined {
  const [inner, range] = compatible.has(name)
    ? [generics.compatible, generics.compatibleRange]
    : [generics.element, generics.range];
  if (name.endsWith("multirange")) return types.byOid(range?.multirangeOid ?? 0);
  if (name.endsWith("range")) return types.byOid(range?.rangeOid ?? 0);
  return name === "anyarray" || name === "anycompatiblearray" ? types.byOid(inner?.arrayOid ?? 0) : inner;
}

/** Resolves a type name of a signature for this call. */
export function actualType(name: string, generics: Generics, types: SqlTypes): SqlType {
  const found = isPolymorphic(name) ? polymorphicType(name, generics, types) : types.byName(name);
  if (found !== undefined) return found;
  if (!isPolymorphic(name)) throw new SqlError("42704", `type "${name}" does not exist`);
  const which = name.endsWith("range") && (generics.element ?? generics.compatible) !== undefined ? ` ${name}` : "";
  throw new SqlError("42804", `could not determine polymorphic type${which} because input has type unknown`);
}
