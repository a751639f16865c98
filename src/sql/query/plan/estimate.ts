/** How many rows a condition leaves. Statistics say it, and rules of thumb where there are none: those of PostgreSQL's selfuncs.h. */
import type { ColumnStatistics, Table } from "../../catalog/relation.ts";
import { SqlArray } from "../../values/sql-value.ts";
import type { Expression } from "../bound/bound-tree.ts";
import { spend } from "../bound/planning-steps.ts";

/** A table that was never analyzed. */
const rowsUnknown = 1000;
const equalityShare = 0.005;
const rangeShare = 1 / 3;
const matchShare = 0.005;
const otherShare = 0.25;

export const rowsOf = (table: Table): number => Math.max(1, table.statistics?.rowCount ?? rowsUnknown);

export function statisticsOf(table: Table, column: number): ColumnStatistics | undefined {
  return table.statistics?.columns.find(({ number }) => number === column);
}

/** The share of rows with one value of a column, if all values are equally frequent. */
export function equalShare(table: Table | undefined, column: number): number {
  const statistics = table && statisticsOf(table, column);
  if (table === undefined || statistics === undefined) return equalityShare;
  const { distinct } = statistics;
  const count = distinct > 0 ? distinct : -distinct * rowsOf(table);
  return Math.min(1, 1 / Math.max(1, count));
}

/** `tableOf` finds the table that a variable comes from. */
export function shareOf(condition: Expression, tableOf: (oid: number) => Table | undefined): number {
  spend();
  const share = (e: Expression): number => shareOf(e, tableOf);
  switch (condition.type) {
    case "and":
      return condition.args.reduce((all, arg) => all * share(arg), 1);
    case "or":
      return condition.args.reduce((all, arg) => all + share(arg) - all * share(arg), 0);
    case "not":
      return 1 - share(condition.argument);
    case "is-null": {
      const { argument, isNegated } = condition;
      const variable = argument.type === "variable" ? argument.variable : undefined;
      const table = variable && tableOf(variable.tableOid);
      const known =
        table === undefined || variable === undefined ? undefined : statisticsOf(table, variable.columnNumber);
      const nulls = known?.nullShare ?? equalityShare;
      return isNegated ? 1 - nulls : nulls;
    }
    case "constant":
      return condition.value === true ? 1 : 0;
    case "quantified": {
      const { array } = condition;
      const list = array.type === "constant" && array.value instanceof SqlArray ? array.value.items : undefined;
      const count = array.type === "array" ? array.args.length : (list?.length ?? 10);
      return Math.min(1, count * equalityShare);
    }
    case "call": {
      const { name } = condition.call;
      if (name === "=") {
        const variable = condition.args
          .map((arg) => (arg.type === "variable" ? arg.variable : undefined))
          .find((found) => found !== undefined);
        return variable === undefined ? equalityShare : equalShare(tableOf(variable.tableOid), variable.columnNumber);
      }
      if (name === "<>") return 1 - equalityShare;
      if (["<", "<=", ">", ">="].includes(name)) return rangeShare;
      return name.includes("~") ? matchShare : otherShare;
    }
    default:
      return otherShare;
  }
}
