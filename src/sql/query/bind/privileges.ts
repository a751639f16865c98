/**
 * Checks the privileges on the relations and columns of a statement while it is bound (authority/in-plan-key).
 * Source  PostgreSQL's documentation: section 5.7, and section 41.5 for views.
 *
 * privileges/guarded-columns. If a role may read only some columns of a relation, or the relation is the target of a
 *     change, the variables of its other columns are guarded: a reference to one of them fails.
 */
import type { Privilege } from "../../catalog/acl.ts";
import { type Authority, permissionDenied } from "../../catalog/authority.ts";
import type { Column, Relation, View } from "../../catalog/relation.ts";
import { booleanOf } from "../../values/number-types.ts";
import type { Expression } from "../bound/bound-tree.ts";
import type { Binding } from "./binding.ts";

type Columns = readonly Pick<Column, "acl">[];
type WithColumns = Relation & { readonly columns?: Columns };

/** How a statement uses the relation that it changes. */
export interface TargetUse {
  /** It refers to a column, so the policies for SELECT apply too. */
  isRead: boolean;
}

/** The privilege on each of these columns. Without columns, it is needed on at least one column of the relation. */
export function requireOnColumns(
  authority: Authority | undefined,
  relation: WithColumns,
  privilege: Privilege,
  columns: Columns = [],
): void {
  if (authority === undefined || authority.has(relation, privilege)) return;
  const has = (column: Columns[number]): boolean => authority.hasOnColumn(relation, column, privilege);
  if (!(columns.length > 0 ? columns.every(has) : relation.columns?.some(has) === true))
    throw permissionDenied(relation);
}

/**
 * `columns` has a variable's id or an expression for each column, and may have more that need the privilege on the
 * whole relation (privileges/guarded-columns).
 */
export function guardReads(
  binding: Binding,
  relation: WithColumns,
  columns: readonly (number | Expression)[],
  target?: TargetUse,
): void {
  const { authority } = binding;
  const mayHavePolicies = target !== undefined && (relation.kind === "view" || "hasRowSecurity" in relation);
  if (authority === undefined || (authority.has(relation, "r") && !mayHavePolicies)) return;
  for (const [i, column] of columns.entries()) {
    binding.guard(column, () => {
      if (!authority.hasOnColumn(relation, relation.columns?.[i], "r")) throw permissionDenied(relation);
      if (target !== undefined) target.isRead = true;
    });
  }
}

export const isOn = ({ parameters }: Pick<View, "parameters">, option: string): boolean =>
  booleanOf(parameters?.[option] ?? "off") === true;

/** Binds the relations that a view refers to: with the privileges of its owner, unless it has `security_invoker`. */
export function withViewOwner<T>(binding: Binding, view: View, work: () => T): T {
  const invoker = binding.context.authority;
  binding.enclosing.push({ relation: view, authority: binding.authority });
  try {
    return binding.as(isOn(view, "security_invoker") ? invoker : invoker?.ofView(view), work);
  } finally {
    binding.enclosing.pop();
  }
}
