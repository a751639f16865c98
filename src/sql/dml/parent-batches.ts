/**
 * Groups the checks of changed parents, so that one statement serves many: a join of the child table with the arrays of
 * their keys (design/sql.md#execution).
 * Leaves  the checks and their errors to `references.ts`.
 *
 * parent-batch/same-outcome. Batching changes neither whether a statement fails nor the rows that it leaves. So checks
 *     change their order only if they commute: they have different child tables, or the same kind of action.
 *     Checks that were spilled arrive in another order of their parents (`spillChecks`).
 *
 * Without parent-batch/same-outcome: a child has ON DELETE CASCADE to parent 1 and NO ACTION to parent 2, and both are
 * deleted. Row by row the cascade comes first. If all NO ACTION checks came first, they would still find the child.
 */
import type { ForeignKey } from "../catalog/relation.ts";
import type { SqlType } from "../values/sql-type.ts";
import { SqlArray, type SqlValue } from "../values/sql-value.ts";
import type { ParentCheck } from "./constraint-check.ts";

export const actionOf = ({ reference, to }: ParentCheck): ForeignKey["onDelete"] =>
  to === undefined ? reference.onDelete : reference.onUpdate;

/** Checks of one child table commute if they have the same kind. Those that set columns only do within a reference. */
function kindOf(check: ParentCheck): string {
  const action = actionOf(check);
  if (action === "no-action" || action === "restrict") return "check";
  return action === "cascade" && check.to === undefined ? "delete" : `${action} ${check.reference.oid}`;
}

/**
 * `checks` are in a valid order. `blockerOf`: the check whose children have to leave a key before this one's move
 * there.
 * Each batch has one reference and one action, and at most `size` checks.
 */
export function parentBatches(
  checks: readonly ParentCheck[],
  size: number,
  blockerOf: (check: ParentCheck) => ParentCheck | undefined,
): readonly (readonly ParentCheck[])[] {
  const kinds = new Map<number, string>();
  for (const check of checks) {
    const [known, kind] = [kinds.get(check.child.oid), kindOf(check)];
    kinds.set(check.child.oid, known === undefined || known === kind ? kind : "mixed");
  }
  const batches: Set<ParentCheck>[] = [];
  const open = new Map<string, Set<ParentCheck>>();
  for (const check of checks) {
    const name = `${check.reference.oid} ${check.to === undefined}`;
    const blocker = blockerOf(check);
    let batch = kinds.get(check.child.oid) === "mixed" ? undefined : open.get(name); // parent-batch/same-outcome
    if (batch === undefined || batch.size >= size || (blocker !== undefined && batch.has(blocker))) {
      batches.push((batch = new Set()));
      open.set(name, batch);
    }
    batch.add(check);
  }
  return batches.map((batch) => [...batch]);
}

/** A table `k` with the columns `k1`, `k2`, …, and the parameters that fill it. */
export interface KeyTable {
  readonly from: string;
  readonly parameters: readonly SqlValue[];
  readonly types: readonly number[];
}

/** Returns undefined if `unnest` would not return the values of a type as they are. */
export function keyTable(rows: readonly (readonly SqlValue[])[], types: readonly SqlType[]): KeyTable | undefined {
  if (types.some(({ element, arrayOid, category }) => element !== undefined || arrayOid === 0 || category === "C"))
    return undefined;
  const calls = types.map((_, i) => `pg_catalog.unnest($${i + 1})`).join(", ");
  return {
    from: `ROWS FROM (${calls}) AS k (${types.map((_, i) => `k${i + 1}`).join(", ")})`,
    parameters: types.map((_, i) => new SqlArray(rows.map((row) => row[i] ?? null))),
    types: types.map(({ arrayOid }) => arrayOid),
  };
}
