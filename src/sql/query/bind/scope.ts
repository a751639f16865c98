/**
 * Name scopes: the names that are visible at a point in a statement.
 * Source  PostgreSQL 15, src/backend/parser/parse_relation.c, for the rules, the messages and their hints.
 *
 * Every query has a scope. A subquery also searches the enclosing scopes, from the innermost outward. The first scope
 * that has the name wins; two columns of that name in one scope are an error.
 */

import type { Node } from "@pgsql/types";
import type { Table } from "../../catalog/relation.ts";
import type {
  AggregateCall,
  Cte,
  Expression,
  SetFunction,
  SortKey,
  Variable,
  WindowCall,
  WindowFrame,
  WithChange,
} from "../bound/bound-tree.ts";
import { variablesInAll } from "../bound/expression.ts";

export interface ScopeColumn {
  /** Empty for a column that stored SQL does not know. It cannot be referenced, and is not part of `*`. */
  readonly name: string;
  /** Set if stored SQL knows the column by another name, or not at all. */
  readonly currentName?: string | undefined;
  readonly expression: Expression;
}

/** What messages and definitions call a subquery without an alias. */
export const UNNAMED_SUBQUERY = "unnamed_subquery";

/** One FROM item, or the merged columns of a join. */
export interface ScopeTable {
  /** Undefined if only the columns have names, as with those that USING merges. */
  readonly name: string | undefined;
  readonly schema?: string | undefined;
  /** Replaces `schema` for the table of a policy, whose stored text may still name an earlier schema. */
  readonly currentSchema?: string | undefined;
  readonly columns: readonly ScopeColumn[];
  /** Columns that can be referenced by name but are not part of `*`. */
  readonly systemColumns?: readonly ScopeColumn[];
  /** The stored table. Absent for a subquery, even if it selects all columns of one. */
  readonly relation?: Table;
  /** The stored form of its row, for `xmin`. */
  readonly stored?: Variable;
  /** The items of a join with an alias, which hides their names. */
  readonly joined?: readonly ScopeTable[];
  /** A view, or the composite result of a function, that gives a whole-row reference its type. */
  readonly view?: { readonly rowType: number; readonly columns: readonly { readonly name: string }[] } | undefined;
  /** Whether the columns can be referenced unqualified and are part of `*`. */
  readonly hasPlainColumns: boolean;
  /** The row of the table that the expression belongs to. */
  readonly isOwnRow?: boolean;
  /** A variable that is null where an outer join found no match. */
  readonly presence?: Variable | undefined;
  /** The item is on the nullable side of an outer join. */
  readonly isNullable?: boolean;
  /** A whole-row reference yields the only column. Set for functions that return a scalar. */
  readonly isScalar?: boolean;
  /** The whole row, if it is a value: the result of a function, or a variable of a routine. */
  readonly value?: Expression | undefined;
}

/** The clause being bound, for errors such as "aggregate functions are not allowed in WHERE". */
export type Clause =
  | "SELECT"
  | "WHERE"
  | "JOIN conditions"
  | "HAVING"
  | "GROUP BY"
  | "ORDER BY"
  | "DISTINCT ON"
  | "LIMIT"
  | "OFFSET"
  | "FILTER"
  | "VALUES"
  | "FROM"
  | "RETURNING"
  | "UPDATE"
  | "window PARTITION BY"
  | "window ORDER BY"
  | "window ROWS"
  | "window RANGE"
  | "window GROUPS"
  | "EXECUTE parameters"
  | "CALL arguments"
  | "COPY FROM WHERE conditions"
  | "check constraints"
  | "DEFAULT expressions"
  | "column generation expressions"
  | "policy expressions"
  | "index expressions"
  | "trigger WHEN conditions"
  | "MERGE WHEN conditions"
  | "index predicates"
  | "partition key expressions"
  | "partition bound";

/** Window functions that share PARTITION BY, ORDER BY and frame. */
export interface ScopeWindow {
  readonly partition: readonly Expression[];
  readonly order: readonly SortKey[];
  readonly frame: WindowFrame;
  readonly calls: WindowCall[];
}

export class NameScope {
  readonly parent: NameScope | undefined;
  tables: readonly ScopeTable[] = [];
  /** FROM items that are not visible here without LATERAL. Only used for the error message. */
  hidden: readonly ScopeTable[] = [];
  ctes: ReadonlyMap<string, CteEntry>;
  clause: Clause = "SELECT";
  /** Aggregates that belong to this query, wherever in it they appear. */
  readonly aggregates: AggregateCall[] = [];
  readonly windows: ScopeWindow[] = [];
  /** Deduplicates identical calls by their keys. */
  readonly knownAggregates: Map<string, Variable> = new Map();
  readonly knownWindows: Map<string, ScopeWindow> = new Map();
  /** The items of the select list without its stars, and the keys that later keys may repeat (`bindKey`). */
  readonly targets: { readonly node: Node; readonly expression: Expression }[] = [];
  /** Set-returning calls in the select list. */
  readonly sets: SetFunction[] = [];
  /** GROUPING(…): its variable, and the arguments. */
  readonly groupings: {
    readonly variable: Variable;
    readonly args: readonly Expression[];
    readonly location: number | undefined;
  }[] = [];
  /** WINDOW w AS (…), by name. */
  windowClause: readonly Node[] = [];
  /** What `merge_action()` returns, in the RETURNING list of MERGE. */
  mergeAction: Variable | undefined;
  /** A branch of CASE or COALESCE is being bound. */
  isConditional = false;
  /** The only row of INSERT … VALUES is being bound. It may have set-returning calls. */
  isInsertedRow = false;
  /** This query has a whole-row reference to an item without columns: one of its own, or of an enclosing query. */
  emptyRow: "own" | "outer" | undefined;
  #owned: { readonly tables: readonly ScopeTable[]; readonly ids: ReadonlySet<number> } | undefined;

  constructor(parent: NameScope | undefined) {
    this.parent = parent;
    this.ctes = parent?.ctes ?? new Map();
  }

  /** Such a reference reads no variable, which would show the query that it belongs to. */
  recordEmptyRow(table: ScopeTable): void {
    if (this.tables.includes(table)) this.emptyRow ??= "own";
    else {
      this.emptyRow = "outer";
      this.parent?.recordEmptyRow(table);
    }
  }

  /** Whether a variable comes from this query's FROM. */
  owns(id: number): boolean {
    if (this.#owned?.tables !== this.tables) {
      const expressions = this.tables.flatMap(({ columns }) => columns.map(({ expression }) => expression));
      const keys = this.tables.flatMap(({ relation, presence, stored }) =>
        [(relation && presence?.id) ?? [], stored?.id ?? []].flat(),
      );
      this.#owned = { tables: this.tables, ids: new Set([...variablesInAll(expressions), ...keys]) };
    }
    return this.#owned.ids.has(id);
  }
}

export interface CteEntry {
  readonly cte: Cte;
  /** The entry refers to the rows of the previous iteration. */
  isWorkTable: boolean;
  references: number;
  /** The number of trailing columns that `*` omits: those of SEARCH and CYCLE, in the recursive term. */
  readonly hiddenCount?: number;
  /** For WITH x AS (INSERT …), which cannot be referenced without RETURNING. */
  readonly change?: WithChange | undefined;
}
