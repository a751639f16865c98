/** Binds ORDER BY directions and checks that types are sortable. */

import type { SortBy } from "@pgsql/types";
import { nameOf } from "../../syntax/node-tag.ts";
import type { Expression, SortKey } from "../bound/bound-tree.ts";
import { keyOf } from "../bound/expression.ts";
import type { Binding } from "./binding.ts";
import { checkDeterminate, orderedType } from "./collations.ts";

export function sortKey(binding: Binding, sort: SortBy, expression: Expression): SortKey {
  checkSortable(binding, expression, "ordering");
  const operator = sort.sortby_dir === "SORTBY_USING" ? nameOf(sort.useOp?.at(-1)) : undefined;
  if (operator !== undefined && operator !== "<" && operator !== ">") {
    throw binding.error("42809", `operator ${operator} is not a valid ordering operator`, sort.location, {
      hint: 'Ordering operators must be "<" or ">" members of btree operator families.',
    });
  }
  const isDescending = sort.sortby_dir === "SORTBY_DESC" || operator === ">";
  const nullsFirst =
    sort.sortby_nulls === "SORTBY_NULLS_FIRST" || (sort.sortby_nulls !== "SORTBY_NULLS_LAST" && isDescending);
  return { ...ascendingKey(binding, expression), isDescending, nullsFirst };
}

export function ascendingKey(binding: Binding, expression: Expression): SortKey {
  const sortType = binding.hasCollations ? orderedType(binding, expression.dataType, expression) : undefined;
  return { expression, isDescending: false, nullsFirst: false, sortType };
}

export const keyOfSort = ({ expression, isDescending, nullsFirst, sortType }: SortKey): string =>
  `${keyOf(expression)}${isDescending}${nullsFirst}${sortType?.order?.name ?? ""}`;

export function checkSortable(binding: Binding, e: Expression, what: "ordering" | "equality"): void {
  checkDeterminate(binding, e, what === "ordering");
  if (e.dataType.isComparable && e.dataType.element?.isComparable !== false) return;
  throw binding.error(
    "42883",
    `could not identify an ${what} operator for type ${e.dataType.sqlName}`,
    e.location,
    what === "ordering" ? { hint: "Use an explicit ordering operator or modify the query." } : {},
  );
}
