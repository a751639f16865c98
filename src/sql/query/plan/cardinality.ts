/**
 * Estimates the rows of a query node, without planning it.
 * Source  Selinger et al. 1979, section 4; for semi joins, eqjoinsel_semi() in PostgreSQL 15's selfuncs.c.
 */

import { SqlArray } from "../../values/sql-value.ts";
import type { Expression, JoinKind, QueryNode, SetFunction } from "../bound/bound-tree.ts";
import { operationOf } from "../bound/cross-type.ts";
import { childrenOf, conjunctsOf, readsAny, some } from "../bound/expression.ts";
import { spend } from "../bound/planning-steps.ts";
import { idsOf, inputsOf, variablesOf } from "../bound/query-node.ts";
import { distinctOf, selectivityOf, type Tables, tableRows } from "./estimate.ts";

const UNKNOWN_ROWS = 100;
export const VIRTUAL_ROWS = 200;
/** For a key without statistics. */
const ROWS_PER_GROUP = 10;
/** An anti join is often a search for exceptions, and an estimate of none would make every later step look free. */
const ANTI_SHARE_MIN = 0.1;

/** The assumed row count of a non-constant LIMIT: one page of an application. */
const DEFAULT_LIMIT_ROWS = 100;

/** The expected number of input rows that a LIMIT consumes. Undefined: all. */
export function rowGoalOf({ count, offset }: QueryNode & { readonly type: "limit" }): number | undefined {
  const estimate = (e: Expression): number =>
    e.type === "constant" ? Math.max(0, Number(e.value ?? Number.POSITIVE_INFINITY)) : DEFAULT_LIMIT_ROWS;
  const rows =
    count === undefined ? Number.POSITIVE_INFINITY : estimate(count) + (offset === undefined ? 0 : estimate(offset));
  return Number.isFinite(rows) ? Math.max(1, rows) : undefined;
}

/** As in PostgreSQL, an array of unknown length has 10 items. */
function setRows({ call, args }: SetFunction): number {
  const [from, to] = args.map((arg) => (arg.type === "constant" ? arg.value : undefined));
  if (call.name === "unnest") return from instanceof SqlArray ? from.items.length : 10;
  const isKnown =
    call.name === "generate_series" && args.length === 2 && typeof from === "number" && typeof to === "number";
  return isKnown ? to - from + 1 : UNKNOWN_ROWS;
}

/** Caches the estimates of one statement. */
export class Cardinality {
  readonly #tables: Tables;
  readonly #rows = new Map<QueryNode, number>();
  readonly #reliable = new Map<QueryNode, boolean>();

  constructor(tables: Tables) {
    this.#tables = tables;
  }

  /** At least 1. */
  rowsOf(node: QueryNode): number {
    return this.#rows.getOrInsertComputed(node, () => Math.min(1e15, Math.max(1, this.#estimate(node))));
  }

  /** Whether the estimate comes from statistics and constants alone. With a parameter the real count may be tiny. */
  isReliable(node: QueryNode): boolean {
    return this.#reliable.getOrInsertComputed(node, () => this.#hasNoGuesses(node));
  }

  #hasNoGuesses(node: QueryNode): boolean {
    spend();
    if (node.type === "scan") return this.#tables.statisticsOf(node.table) !== undefined;
    if (node.type === "virtual-scan") return false;
    if (node.type === "cte-scan")
      return !node.cte.isRecursive && node.cte.query !== undefined && this.isReliable(node.cte.query);
    if (node.type === "functions" || node.type === "project-set" || node.type === "recursive-union") return false;
    const decisive =
      node.type === "filter" || node.type === "join" ? node.condition : node.type === "limit" ? node.count : undefined;
    if (decisive !== undefined && some(decisive, ({ type }) => type === "parameter" || type === "session-call"))
      return false;
    return inputsOf(node).every((input) => this.isReliable(input));
  }

  /**
   * The factor by which a join changes the number of its left rows. For an inner join it is the number of matches of
   * one left row.
   */
  joinFactor(kind: JoinKind, right: QueryNode, condition: Expression | undefined): number {
    const matches = this.rowsOf(right) * (condition === undefined ? 1 : selectivityOf(condition, this.#tables));
    if (kind === "inner") return matches;
    if (kind !== "semi" && kind !== "anti") return Math.max(1, matches);
    const share = Math.min(1, matches, this.#keyShare(right, condition));
    return kind === "semi" ? share : Math.max(ANTI_SHARE_MIN, 1 - share);
  }

  /** The fraction of the left side's key values that the right side can have. */
  #keyShare(right: QueryNode, condition: Expression | undefined): number {
    const ids = idsOf(variablesOf(right));
    const shares = conjunctsOf(condition).map((e) => {
      if (e.type !== "call" || operationOf(e.call) !== "=") return 1;
      const [inner, outer] = [true, false].map((isInner) =>
        childrenOf(e).find((arg) => readsAny(arg, ids) === isInner),
      );
      const [own, other] = [inner && distinctOf(inner, this.#tables), outer && distinctOf(outer, this.#tables)];
      return own === undefined || other === undefined ? 1 : own / other;
    });
    return shares.reduce((a, b) => Math.min(a, b), 1);
  }

  #groups(keys: readonly Expression[], input: QueryNode): number {
    const rows = this.rowsOf(input);
    const product = keys.reduce((all, key) => all * (distinctOf(key, this.#tables) ?? rows / ROWS_PER_GROUP), 1);
    const isKnown = keys.every((key) => distinctOf(key, this.#tables) !== undefined);
    return Math.min(product, isKnown ? rows : rows / ROWS_PER_GROUP);
  }

  #estimate(node: QueryNode): number {
    spend();
    switch (node.type) {
      case "scan":
        return tableRows(node.table, this.#tables);
      case "virtual-scan":
        return VIRTUAL_ROWS;
      case "filter":
        return this.rowsOf(node.input) * selectivityOf(node.condition, this.#tables);
      case "one-row":
        return 1;
      case "values":
        return node.rows.length;
      case "join": {
        const rows = this.rowsOf(node.left) * this.joinFactor(node.kind, node.right, node.condition);
        return node.kind === "right" || node.kind === "full" ? Math.max(rows, this.rowsOf(node.right)) : rows;
      }
      case "aggregate":
        return this.#groups(
          node.keys.map(({ expression }) => expression),
          node.input,
        );
      case "project":
      case "sort":
      case "distinct":
      case "window":
      case "with":
      case "lock":
        return this.rowsOf(node.input);
      case "limit":
        return Math.min(rowGoalOf(node) ?? Number.POSITIVE_INFINITY, this.rowsOf(node.input));
      case "set-operation":
        return this.rowsOf(node.left) + this.rowsOf(node.right);
      case "cte-scan":
        return node.cte.isRecursive || node.cte.query === undefined ? UNKNOWN_ROWS : this.rowsOf(node.cte.query);
      case "functions":
        return node.functions.reduce((most, set) => Math.max(most, setRows(set)), 1);
      case "project-set":
      case "recursive-union":
        return UNKNOWN_ROWS;
    }
  }
}
