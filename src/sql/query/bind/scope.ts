/**
 * Which names a place in a statement sees.
 * Source  PostgreSQL 15, src/backend/parser/parse_relation.c, for the rules, the messages and their hints.
 *
 * Every query has a scope; a sub-query looks into those around it, from the inside to the outside. The first scope that has the name decides, and two
 * columns of that name in one scope are an error.
 */
import type { Table } from "../../catalog/relation.ts";
import type { SqlError } from "../../sql-error.ts";
import type { Node } from "@pgsql/types";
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
import { variablesIn } from "../bound/expression.ts";

export interface ScopeColumn {
  readonly name: string;
  readonly expression: Expression;
  /** key and stored bytes of a row: they have no name that users can write. */
  readonly variable?: Variable;
}

/** One entry of FROM, or the merged columns of a join. */
export interface ScopeTable {
  /** undefined: only its columns have names, as those that USING merges. */
  readonly name: string | undefined;
  readonly schema?: string | undefined;
  readonly columns: readonly ScopeColumn[];
  /** Found by their names, and no part of `*`. */
  readonly systemColumns?: readonly ScopeColumn[];
  /** Of a stored table. A sub-query has none, also if it has all the columns of one. */
  readonly relation?: Table;
  /** Whether a column can be named without its table, and belongs to `*`. */
  readonly hasPlainColumns: boolean;
  /** Null where an outer join has found no row. */
  readonly presence?: Variable | undefined;
  /** It stands on a side of an outer join that may have no row. */
  readonly isNullable?: boolean;
  /** A reference to the whole row gives its only column: functions that return one value. */
  readonly isScalar?: boolean;
}

/** Where a scope belongs to, for errors such as "aggregate functions are not allowed in WHERE". */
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
  | "check constraints"
  | "DEFAULT expressions"
  | "column generation expressions"
  | "index expressions"
  | "index predicates";

/** Window functions that share PARTITION BY, ORDER BY and frame. */
export interface ScopeWindow {
  readonly partition: readonly Expression[];
  readonly order: readonly SortKey[];
  readonly frame: WindowFrame;
  readonly calls: WindowCall[];
}

export class Scope {
  readonly parent: Scope | undefined;
  tables: readonly ScopeTable[] = [];
  /** Entries of FROM that this place cannot see, because it is not LATERAL. For the error only. */
  hidden: readonly ScopeTable[] = [];
  ctes: ReadonlyMap<string, CteEntry>;
  clause: Clause = "SELECT";
  /** Aggregates that belong to this query, wherever in it they stand. */
  readonly aggregates: AggregateCall[] = [];
  readonly windows: ScopeWindow[] = [];
  /** By keys that are equal for equal ones. */
  readonly knownAggregates: Map<string, Variable> = new Map();
  readonly knownWindows: Map<string, ScopeWindow> = new Map();
  /** Sets in the select list. */
  readonly sets: SetFunction[] = [];
  /** GROUPING(…): its variable, and the arguments. */
  readonly groupings: {
    readonly variable: Variable;
    readonly args: readonly Expression[];
    readonly location: number | undefined;
  }[] = [];
  /** WINDOW w AS (…), by name. */
  windowClause: readonly Node[] = [];
  /** Inside of what a place stands: aggregates and window functions do not contain each other. */
  inside: "aggregate" | "window" | "conditional" | undefined;
  #owned: { readonly tables: readonly ScopeTable[]; readonly ids: ReadonlySet<number> } | undefined;

  constructor(parent: Scope | undefined) {
    this.parent = parent;
    this.ctes = parent?.ctes ?? new Map();
  }

  /** Whether a variable comes from this query's FROM. */
  owns(id: number): boolean {
    if (this.#owned?.tables !== this.tables) {
      const expressions = this.tables.flatMap(({ columns }) => columns.map(({ expression }) => expression));
      this.#owned = { tables: this.tables, ids: new Set(expressions.flatMap((e) => [...variablesIn(e)])) };
    }
    return this.#owned.ids.has(id);
  }
}

export interface CteEntry {
  readonly cte: Cte;
  /** It stands for the rows of the last round. */
  isWorkTable: boolean;
  readonly columns: readonly string[];
  references: number;
  /** For WITH x AS (INSERT …): nobody reads it without RETURNING. */
  readonly change?: WithChange | undefined;
  /** Why it cannot be read here, as WITH RECURSIVE says it. */
  refusal?: (() => SqlError) | undefined;
}
