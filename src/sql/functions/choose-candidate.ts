/**
 * Overload resolution for functions and operators.
 * Source  PostgreSQL 15, chapters 10.2 and 10.3 of its documentation; src/backend/parser/parse_func.c,
 *         func_match_argtypes() and func_select_candidate().
 */
import {
  baseTypeOf,
  builtinNameOf,
  isUnknownType,
  type SqlType,
  type SqlTypes,
  type TypeCategory,
} from "../values/sql-type.ts";
import { canCoerce, isPolymorphic, matchGenerics } from "./common-type.ts";

/** A definition expanded to the call's argument count, by repeating its variadic argument. */
export interface OverloadCandidate<T> {
  readonly definition: T;
  readonly arguments: readonly string[];
}

export type Choice<T> =
  | { readonly type: "found"; readonly candidate: OverloadCandidate<T> }
  | { readonly type: "missing" }
  | { readonly type: "ambiguous" };

export function chooseCandidate<T>(
  candidates: readonly OverloadCandidate<T>[],
  actual: readonly SqlType[],
  types: SqlTypes,
): Choice<T> {
  const exact = candidates.find((candidate) =>
    candidate.arguments.every((name, i) => types.byName(name)?.oid === actual[i]?.oid),
  );
  if (exact !== undefined) return { type: "found", candidate: exact };
  const matching = candidates.filter((candidate) => acceptsArguments(candidate.arguments, actual, types));
  const [first] = matching;
  if (first === undefined) return { type: "missing" };
  if (matching.length === 1) return { type: "found", candidate: first };
  const best = select(matching, actual.map(baseTypeOf), types);
  return best === undefined ? { type: "ambiguous" } : { type: "found", candidate: best };
}

function acceptsArguments(declared: readonly string[], actual: readonly SqlType[], types: SqlTypes): boolean {
  const areConvertible = declared.every((name, i) => {
    const actualType = actual[i];
    if (actualType === undefined) return false;
    if (name === "any" || isPolymorphic(name) || isUnknownType(actualType)) return true;
    if (name === "record") return actualType.representation === "record";
    const declaredType = types.byName(name);
    if (builtinNameOf(actualType) === "record" && declaredType?.representation === "record") return true; // ROW(…)
    return declaredType !== undefined && canCoerce(actualType, declaredType);
  });
  return areConvertible && (!declared.some(isPolymorphic) || matchGenerics(declared, actual, types) !== undefined);
}

function select<T>(
  candidates: readonly OverloadCandidate<T>[],
  actual: readonly SqlType[],
  types: SqlTypes,
): OverloadCandidate<T> | undefined {
  const isExact = (name: string, i: number): boolean =>
    // One for each argument, here and below
    !isUnknownType(actual[i] as SqlType) && types.byName(name)?.oid === actual[i]?.oid;
  let remaining = bestMatches(candidates, isExact);
  if (remaining.length === 1) return remaining[0];
  remaining = bestMatches(remaining, (name, i) => {
    const actualType = actual[i] as SqlType;
    const declaredType = types.byName(name);
    return (
      isExact(name, i) ||
      (!isUnknownType(actualType) &&
        declaredType?.isPreferred === true &&
        declaredType.category === actualType.category)
    );
  });
  if (remaining.length === 1) return remaining[0];
  if (!actual.some(isUnknownType)) return undefined;
  const narrowed = byCategories(remaining, actual, types);
  if (narrowed === undefined) return sameAsKnown(remaining, actual, types);
  if (narrowed.length === 1) return narrowed[0];
  return sameAsKnown(narrowed, actual, types);
}

/** The candidates that pass the test for the most arguments; all of them if none passes for any. */
function bestMatches<T>(
  candidates: readonly OverloadCandidate<T>[],
  test: (name: string, index: number) => boolean,
): readonly OverloadCandidate<T>[] {
  const counts = candidates.map((candidate) => candidate.arguments.filter(test).length);
  const max = Math.max(...counts);
  return candidates.filter((_, i) => counts[i] === max);
}

/**
 * Infers the category of untyped literals: string if any candidate takes one there, otherwise the category that all
 * candidates agree on. Returns undefined if they disagree.
 */
function byCategories<T>(
  candidates: readonly OverloadCandidate<T>[],
  actual: readonly SqlType[],
  types: SqlTypes,
): readonly OverloadCandidate<T>[] | undefined {
  const categories: (TypeCategory | undefined)[] = [];
  const arePreferred: boolean[] = [];
  for (const [i, actualType] of actual.entries()) {
    if (!isUnknownType(actualType)) continue;
    const declaredType = candidates.map((candidate) => types.byName(candidate.arguments[i] ?? ""));
    const all = new Set(declaredType.map((type) => type?.category));
    const category = all.has("S") ? "S" : all.size === 1 ? declaredType[0]?.category : undefined;
    if (category === undefined) return undefined;
    categories[i] = category;
    arePreferred[i] = declaredType.some((type) => type?.category === category && type.isPreferred);
  }
  const matching = candidates.filter((candidate) =>
    candidate.arguments.every((name, i) => {
      if (categories[i] === undefined) return true;
      const type = types.byName(name);
      return type?.category === categories[i] && (arePreferred[i] !== true || type.isPreferred);
    }),
  );
  return matching.length > 0 ? matching : candidates;
}

/** If all typed arguments have the same type, assumes that type for the untyped ones. */
function sameAsKnown<T>(
  candidates: readonly OverloadCandidate<T>[],
  actual: readonly SqlType[],
  types: SqlTypes,
): OverloadCandidate<T> | undefined {
  const known = actual.filter((type) => !isUnknownType(type));
  const [first] = known;
  if (first === undefined || known.some((type) => type.oid !== first.oid)) return undefined;
  const assumed = actual.map(() => first);
  const matching = candidates.filter((candidate) => acceptsArguments(candidate.arguments, assumed, types));
  return matching.length === 1 ? matching[0] : undefined;
}
