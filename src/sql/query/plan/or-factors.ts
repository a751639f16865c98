/**
 * Finds predicates that an OR implies, so that they can become join conditions or be pushed to a scan.
 * Source  PostgreSQL 15: find_duplicate_ors() in prepqual.c, and extract_restriction_or_clauses() in orclauses.c.
 */
import type { Expression } from "../bound/bound-tree.ts";
import {
  conjunction,
  conjunctsOf,
  isVolatile,
  keyOf,
  mayFail,
  readsAny,
  some,
  variablesIn,
} from "../bound/expression.ts";

type Or = Expression & { readonly type: "and" | "or" };

const isPlain = (e: Expression): boolean => !isVolatile(e) && !some(e, ({ type }) => type === "subquery");

/** Equal for `a = b` and `b = a`. */
const nameOf = (e: Expression): string =>
  e.type === "call" && e.call.name === "=" ? `=${e.args.map(keyOf).sort().join("=")}` : keyOf(e);

const armsOf = (e: Expression): readonly Expression[] => (e.type === "or" ? e.args.flatMap(armsOf) : [e]);

const isJoinEquality = (e: Expression): boolean =>
  e.type === "call" && e.call.name === "=" && e.args.every((arg) => variablesIn(arg).size > 0);

/**
 * Splits a filter into conjuncts, and takes the conjuncts that all arms of an OR have out of it:
 *
 *     (a.k = b.k AND x = 1) OR (b.k = a.k AND y = 2)       a.k = b.k, and x = 1 OR y = 2
 *
 * One that may fail stays behind its guards, unless a join needs it.
 */
export function factoredConjuncts(condition: Expression | undefined): readonly Expression[] {
  return conjunctsOf(condition).flatMap((e) => (e.type === "or" ? factored(e) : [e]));
}

/** Query builders write an empty IN list as `1 = 0`, which the binder has folded. */
const isNeverTrue = (e: Expression): boolean => e.type === "constant" && e.value !== true;

function factored(or: Or): readonly Expression[] {
  const all = armsOf(or).map(conjunctsOf);
  const arms = all.filter((arm) => !arm.some(isNeverTrue));
  if (arms.length === 1) return factoredConjuncts(conjunction(arms.flat()));
  if (arms.every((arm) => arm.length === 1)) return [or];
  const [first = [], ...others] = arms;
  const common = new Map(
    first.filter((e) => isPlain(e) && (!mayFail(e) || isJoinEquality(e))).map((e) => [nameOf(e), e]),
  );
  for (const arm of others) {
    if (common.size === 0) break;
    const names = new Set(arm.map(nameOf));
    for (const name of common.keys()) if (!names.has(name)) common.delete(name);
  }
  if (common.size === 0) return [or];
  const rests = arms.map((arm) => conjunction(arm.filter((e) => !common.has(nameOf(e)))));
  // An arm with nothing left is true, and so is the rest of the OR.
  return rests.every((rest) => rest !== undefined)
    ? [...common.values(), { ...or, args: rests }]
    : [...common.values()];
}

/**
 * What an OR over several tables implies for the one with these variables. Undefined: an arm does not restrict it.
 *
 *     (a.x = 1 AND b.y = 2) OR (a.x = 3 AND b.y = 4)       a.x = 1 OR a.x = 3
 */
export function restrictionOf(or: Or, ids: ReadonlySet<number>): Expression | undefined {
  const isOwn = (e: Expression): boolean =>
    readsAny(e, ids) && [...variablesIn(e)].every((id) => ids.has(id)) && !mayFail(e) && isPlain(e);
  const args: Expression[] = [];
  for (const arm of armsOf(or)) {
    const own = conjunction(conjunctsOf(arm).filter(isOwn));
    if (own === undefined) return undefined;
    args.push(own);
  }
  return { type: "or", args, dataType: or.dataType, typmod: -1 };
}
