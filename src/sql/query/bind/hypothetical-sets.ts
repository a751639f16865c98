/**
 * Hypothetical-set aggregates: `rank(5) WITHIN GROUP (ORDER BY x)` is the rank that a row with x = 5 would have.
 * Source  PostgreSQL 15, table 9.61 of its documentation.
 */

import type { ResolvedAggregate } from "../../functions/resolved-call.ts";
import type { SqlRow } from "../../values/sql-row.ts";
import type { SqlType } from "../../values/sql-type.ts";
import type { Expression, SortKey } from "../bound/bound-tree.ts";
import { bytesOf } from "../run/runtime.ts";
import type { Binding } from "./binding.ts";
import { commonType } from "./coercion.ts";

/** The rows of the group, in sort order. */
interface Rows {
  readonly rows: SqlRow[];
  bytes: number;
}

export const isHypothetical = (name: string): boolean => /^((dense_|percent_)?rank|cume_dist)$/.test(name);

export function hypotheticalAggregate(
  binding: Binding,
  name: string,
  direct: readonly Expression[],
  order: readonly SortKey[],
  location: number | undefined,
): ResolvedAggregate {
  if (direct.length !== order.length) {
    const all = [...direct, ...order.map(({ expression }) => expression)].map(({ dataType }) => dataType.sqlName);
    throw binding.error("42883", `function ${name}(${all.join(", ")}) does not exist`, location, {
      hint: `To use the hypothetical-set aggregate ${name}, the number of hypothetical direct arguments (here ${direct.length}) must match the number of ordering columns (here ${order.length}).`,
    });
  }
  const keys = order.map((key, i) => ({
    ...key,
    type: commonType(binding, [key.expression, direct[i] as Expression], "WITHIN GROUP"), // the lengths are equal
  }));
  const ordered = keys.map(({ type, sortType }) => (sortType?.order === undefined ? type : sortType));
  const compare = (left: SqlRow, right: SqlRow): number => {
    for (const [i, { isDescending, nullsFirst }] of keys.entries()) {
      const [a = null, b = null] = [left[i], right[i]];
      if (a === null && b === null) continue;
      if (a === null || b === null) return (a === null) === nullsFirst ? -1 : 1;
      const sign = (ordered[i] as SqlType).compare(a, b); // one for each key
      if (sign !== 0) return isDescending ? -sign : sign;
    }
    return 0;
  };
  const types = keys.map(({ type }) => type);
  return {
    name,
    casts: [],
    argumentTypes: [...types, ...types],
    resultType: binding.type(name === "rank" || name === "dense_rank" ? "int8" : "float8"),
    isStrict: false,
    kind: "ordered-set",
    start: (): Rows => ({ rows: [], bytes: 0 }),
    add(state, _, ...row) {
      const group = state as Rows; // from `start`, here and below
      group.rows.push(row);
      group.bytes += bytesOf(row);
      return group;
    },
    bytesOf: (state) => (state as Rows).bytes,
    merge: undefined,
    finish(state, _, ...hypothetical) {
      const { rows } = state as Rows;
      if (name === "cume_dist")
        return (rows.filter((row) => compare(row, hypothetical) <= 0).length + 1) / (rows.length + 1);
      const before = rows.filter((row) => compare(row, hypothetical) < 0);
      if (name === "percent_rank") return before.length / Math.max(1, rows.length);
      const ranked =
        name === "rank" ? before : before.filter((row, i) => i === 0 || compare(before[i - 1] ?? [], row) !== 0);
      return BigInt(ranked.length + 1);
    },
  };
}
