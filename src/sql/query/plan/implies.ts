/**
 * Tests whether predicates imply the predicate of a partial index. Used for scans and for ON CONFLICT.
 * Source  PostgreSQL 15, predicate_implied_by() in src/backend/optimizer/util/predtest.c, which also compares ranges.
 *         This does not.
 */
import type { Expression } from "../bound/bound-tree.ts";
import { conjunctsOf, keyOf } from "../bound/expression.ts";
import { rejectsNulls } from "./push-down.ts";

/** True only if `predicate` holds for each row for which all conditions do. */
export function implies(conditions: readonly Expression[], predicate: Expression): boolean {
  const conditionKeys = new Set(conditions.map(keyOfCondition));
  // WHERE b = 5 implies that b is not null
  const rejectsNull = (e: Expression): boolean => {
    if (e.type !== "is-null" || !e.isNegated || e.argument.type !== "variable") return false;
    if (e.argument.dataType.representation === "record") return false; // its fields may still be null
    const ids = new Set([e.argument.variable.id]);
    return conditions.some((condition) => rejectsNulls(condition, ids));
  };
  return conjunctsOf(predicate).every((part) => conditionKeys.has(keyOfCondition(part)) || rejectsNull(part));
}

/** Normalizes `a = true` to `a`, and `a = false` to `NOT a`. Integer constants compare equal across integer types. */
function keyOfCondition(e: Expression): string {
  if (e.type === "call" && e.args.length === 2 && /^(=|<>|[<>]=?)$/.test(e.call.name)) {
    const [left, right] = e.args as readonly [Expression, Expression];
    const isInteger = right.type === "constant" && right.value !== null && /^int[248]$/.test(right.dataType.name);
    if (isInteger) return `${keyOf(left)} ${e.call.name} ${String(right.value as number | bigint)}`;
  }
  const [argument, other] = e.type === "call" && e.call.name === "=" ? e.args : [];
  if (argument === undefined || other?.type !== "constant" || typeof other.value !== "boolean") return keyOf(e);
  return keyOf(other.value ? argument : { type: "not", argument, dataType: e.dataType, typmod: -1 });
}
