/**
 * The bound tree: a query in which every name is resolved and every cast is an explicit node. Immutable.
 *
 * In expressions, columns are variables whose ids are unique within a statement. Each table reference has its own, so
 * rewrite rules can move expressions without renaming. A variable's position in a row is decided when the plan is
 * compiled. A variable that is not in the row comes from an outer query.
 *
 * Query nodes form the logical plan: relational operations without algorithms. The binder creates them; `plan/`
 * rewrites them and chooses the physical operators. `variablesOf` lists the output variables of a node.
 *
 * Both are in one file because each contains the other.
 */

import type { KeyRange } from "../../../keyspace/key-range.ts";
import type { RowLockStrength } from "../../../txn/tablet-protocol.ts";
import type { FieldComparison } from "../../buckets/record-pump.ts";
import type { Table } from "../../catalog/relation.ts";
import type { ResolvedFunction } from "../../functions/function-resolution.ts";
import type { RangeLimit } from "../../functions/range-limits.ts";
import type {
  OutputColumn,
  ResolvedAggregate,
  ResolvedCall,
  ResolvedCast,
  ResolvedSetCall,
} from "../../functions/resolved-call.ts";
import type { MaybePromise } from "../../maybe-promise.ts";
import type { SqlType } from "../../values/sql-type.ts";
import type { SqlValue } from "../../values/sql-value.ts";
import type { ChangePlan, Execution, SessionFunction, VirtualTable } from "../query-plan.ts";

export interface Variable {
  readonly id: number;
  readonly name: string;
  readonly type: SqlType;
  readonly typmod: number;
  /** The name or alias of its table, for messages. */
  readonly tableName?: string | undefined;
  /** The table, if the variable is an unmodified stored column; otherwise 0. */
  readonly tableOid: number;
  readonly columnNumber: number;
}

interface Typed {
  readonly dataType: SqlType;
  /** −1: none. */
  readonly typmod: number;
  /** Zero-based byte offset in the statement's text, for errors that are detected later. Undefined: unknown. */
  readonly location?: number | undefined;
}

export type Expression = Typed &
  (
    | { readonly type: "constant"; readonly value: SqlValue }
    /** `index` is zero-based. */
    | { readonly type: "parameter"; readonly index: number }
    | { readonly type: "variable"; readonly variable: Variable }
    | { readonly type: "call"; readonly call: ResolvedCall; readonly args: readonly Expression[] }
    | { readonly type: "session-call"; readonly call: SessionFunction; readonly args: readonly Expression[] }
    | {
        readonly type: "cast";
        readonly cast: ResolvedCast;
        readonly argument: Expression;
        readonly isExplicit: boolean;
      }
    /** Coerces the value to the typmod. */
    | { readonly type: "apply-typmod"; readonly argument: Expression; readonly isExplicit: boolean }
    /** A binary-compatible cast, which does nothing at run time. */
    | { readonly type: "relabel"; readonly argument: Expression }
    /** `isFilter`: only true matters, so AND also stops at a null, and earlier arguments guard later ones. */
    | {
        readonly type: "and" | "or";
        readonly args: readonly Expression[];
        readonly isFilter?: boolean;
        /** Overrides the estimate for an OR whose input is already filtered by predicates that it implies. */
        readonly selectivity?: number;
      }
    | { readonly type: "not"; readonly argument: Expression }
    | { readonly type: "is-null"; readonly argument: Expression; readonly isNegated: boolean }
    /** IS [NOT] TRUE, FALSE, UNKNOWN (null). */
    | {
        readonly type: "is";
        readonly argument: Expression;
        readonly value: boolean | null;
        readonly isNegated: boolean;
      }
    | {
        readonly type: "case";
        /** The statement has NULLIF here, and does not contain the condition. */
        readonly isNullIf?: boolean;
        readonly branches: readonly { readonly when: Expression; readonly result: Expression }[];
        readonly otherwise: Expression;
      }
    | { readonly type: "coalesce"; readonly args: readonly Expression[] }
    | { readonly type: "min-max"; readonly isGreatest: boolean; readonly args: readonly Expression[] }
    /** IS [NOT] DISTINCT FROM. `equal` compares two values that are not null. */
    | {
        readonly type: "distinct";
        readonly equal: ResolvedCall;
        readonly left: Expression;
        readonly right: Expression;
        readonly isNegated: boolean;
      }
    /** ARRAY[…]; `isNested`: the items are arrays themselves. */
    | { readonly type: "array"; readonly args: readonly Expression[]; readonly isNested: boolean }
    /** `names` for `(t).column`, where they are known. */
    | { readonly type: "row"; readonly args: readonly Expression[]; readonly names?: readonly string[] }
    | { readonly type: "field"; readonly argument: Expression; readonly index: number }
    | { readonly type: "subscript"; readonly argument: Expression; readonly subscripts: readonly Subscript[] }
    /** `left op ANY (array)`. `call` takes both operands after their casts. */
    | {
        readonly type: "quantified";
        readonly isAll: boolean;
        readonly left: Expression;
        readonly array: Expression;
        readonly call: ResolvedCall;
      }
    /** Evaluates `value` once for all occurrences of `variable` in `body`. */
    | { readonly type: "let"; readonly variable: Variable; readonly value: Expression; readonly body: Expression }
    | SubqueryExpression
  );

export interface Subscript {
  readonly isSlice: boolean;
  readonly lower?: Expression | undefined;
  readonly upper?: Expression | undefined;
}

/**
 * | kind | result |
 * |---|---|
 * | scalar | the one value, null without rows, 21000 for more than one |
 * | row | the same with all columns, as a record |
 * | exists | whether there is a row |
 * | array | an array of the first column |
 * | compare | `test` for the only row, null without rows, 21000 for more than one |
 * | any, all | `test` for each row: `left` and the row's variables are in it |
 */
export interface SubqueryExpression {
  readonly type: "subquery";
  readonly kind: "scalar" | "row" | "exists" | "array" | "compare" | "any" | "all";
  readonly query: QueryNode;
  /** For any and all: a predicate over variables of the subquery and of the outer row. */
  readonly test?: Expression | undefined;
  /** No predicate may move in or into its query any more (barrier/final-subqueries). */
  readonly isFinal?: boolean;
}

export interface Computed {
  readonly variable: Variable;
  readonly expression: Expression;
}

export interface SortKey {
  readonly expression: Expression;
  readonly isDescending: boolean;
  readonly nullsFirst: boolean;
  /** The variant of the expression's type that has the order of its collation. Absent: that type itself. */
  readonly sortType?: SqlType | undefined;
  /** Only in a required order: the caller sorts the first rows, so a vector index may provide them. */
  readonly isApproximate?: boolean;
}

export interface AggregateCall {
  readonly variable: Variable;
  readonly aggregate: ResolvedAggregate;
  readonly args: readonly Expression[];
  /** The direct arguments of an ordered-set aggregate, passed to `finish`. */
  readonly directArgs: readonly Expression[];
  readonly filter: Expression | undefined;
  readonly isDistinct: boolean;
  readonly order: readonly SortKey[];
}

export interface WindowCall {
  readonly variable: Variable;
  readonly call: Extract<ResolvedFunction, { readonly type: "window" | "aggregate" }>;
  readonly args: readonly Expression[];
  readonly filter: Expression | undefined;
}

export type FrameBound =
  | { readonly type: "unbounded" | "current" }
  | {
      readonly type: "offset";
      readonly offset: Expression;
      readonly isFollowing: boolean;
      /** RANGE: the sort value at this end of the frame. */
      readonly limitOf?: RangeLimit | undefined;
    };

export interface WindowFrame {
  readonly mode: "rows" | "range" | "groups";
  readonly start: FrameBound;
  /** `unbounded` in `start` is the first row, in `end` the last one. */
  readonly end: FrameBound;
  readonly exclude: "none" | "current" | "group" | "ties";
}

export interface SetFunction {
  readonly call: ResolvedSetCall;
  /** Replaces `call.rows` for a user-defined function. */
  readonly sessionRows?: (execution: Execution, args: readonly SqlValue[]) => MaybePromise<readonly SqlValue[]>;
  /** Replaces `call.rows` for a function that reads files. `isNeeded` has an entry for each of `variables`. */
  readonly batches?: (
    execution: Execution,
    args: readonly SqlValue[],
    isNeeded: readonly boolean[],
    comparisons: readonly FieldComparison[],
  ) => AsyncIterable<readonly (readonly SqlValue[])[]>;
  readonly args: readonly Expression[];
  readonly variables: readonly Variable[];
  readonly columns: readonly OutputColumn[];
}

/** A CTE that has several references, or that must run exactly once. */
export interface Cte {
  readonly name: string;
  readonly variables: readonly Variable[];
  /** Undefined while a recursive CTE is being bound. */
  query: QueryNode | undefined;
  /** The recursive term reads the rows of the previous iteration. */
  readonly isRecursive: boolean;
  /** The CTE is never inlined. Otherwise it is inlined if it has one reference. */
  readonly isMaterialized: boolean;
  /** The query before it lost its idle barriers. Once this is set, `query` is final (barrier/final-ctes). */
  withBarriers?: QueryNode | undefined;
}

export type JoinKind = "inner" | "left" | "right" | "full" | "semi" | "anti";

export type QueryNode =
  /** One row without columns: SELECT without FROM. */
  | { readonly type: "one-row" }
  | {
      readonly type: "scan";
      readonly table: Table;
      readonly alias: string;
      /** One for each column of the table. */
      readonly columns: readonly Variable[];
      /** The row's key and stored bytes, for statements that change or lock it. */
      readonly identity: { readonly key: Variable; readonly stored: Variable };
      /** The numbers of the columns that UPDATE or DELETE only passes on. Complete once the statement is planned. */
      readonly unread?: ReadonlySet<number>;
      /** Only the rows with these keys are read (`plan/split-query.ts`). */
      readonly range?: KeyRange | undefined;
      /** Evaluated before any row is read (barrier/operands-first). */
      readonly operands?: readonly Expression[];
    }
  | {
      readonly type: "virtual-scan";
      readonly table: VirtualTable;
      readonly alias: string;
      /** One for each column of the table. */
      readonly variables: readonly Variable[];
    }
  | {
      readonly type: "values";
      readonly variables: readonly Variable[];
      readonly rows: readonly (readonly Expression[])[];
    }
  /** ROWS FROM: the functions run in lockstep, and shorter results are padded with nulls. */
  | {
      readonly type: "functions";
      readonly functions: readonly SetFunction[];
      readonly ordinality: Variable | undefined;
      readonly alias: string;
    }
  | {
      readonly type: "project";
      readonly input: QueryNode;
      readonly outputs: readonly Computed[];
      /** As for a scan. */
      readonly operands?: readonly Expression[];
    }
  /** Each input row yields as many rows as its longest set. Rows keep the input's variables. */
  | { readonly type: "project-set"; readonly input: QueryNode; readonly sets: readonly SetFunction[] }
  /** `isGuard`, also of a semi or anti join: it applies a security condition (barrier/guards-first). */
  | { readonly type: "filter"; readonly input: QueryNode; readonly condition: Expression; readonly isGuard?: boolean }
  | {
      readonly type: "join";
      readonly kind: JoinKind;
      readonly left: QueryNode;
      readonly right: QueryNode;
      readonly condition: Expression | undefined;
      /** The right side reads variables of the left one. */
      readonly isLateral: boolean;
      readonly isGuard?: boolean;
      /** Of an inner join: a guard above it has yet to remove rows of the right input (barrier/hidden-rows-probe). */
      readonly hasHiddenRows?: boolean;
    }
  | {
      readonly type: "aggregate";
      readonly input: QueryNode;
      readonly keys: readonly Computed[];
      /** Positions in `keys`. One set with all of them is a plain GROUP BY. */
      readonly sets: readonly (readonly number[])[];
      readonly aggregates: readonly AggregateCall[];
      /** For GROUPING(…): which set a row belongs to. */
      readonly setNumber: Variable | undefined;
    }
  | {
      readonly type: "window";
      readonly input: QueryNode;
      readonly partition: readonly Expression[];
      readonly order: readonly SortKey[];
      readonly frame: WindowFrame;
      readonly calls: readonly WindowCall[];
    }
  | { readonly type: "sort"; readonly input: QueryNode; readonly keys: readonly SortKey[] }
  /** Without `on`, compares all variables. DISTINCT ON keeps each group's first row, so its input is sorted. */
  | { readonly type: "distinct"; readonly input: QueryNode; readonly on: readonly Expression[] | undefined }
  | {
      readonly type: "limit";
      readonly input: QueryNode;
      readonly count: Expression | undefined;
      readonly offset: Expression | undefined;
      /** FETCH … WITH TIES: also returns rows that equal the last row in these keys. */
      readonly ties: readonly SortKey[] | undefined;
      /** Limits nothing, but only leakproof conditions move below it (`plan/barriers.ts`). */
      readonly isBarrier?: boolean;
    }
  | {
      readonly type: "set-operation";
      readonly operation: "union" | "intersect" | "except";
      readonly isAll: boolean;
      readonly left: QueryNode;
      readonly right: QueryNode;
      readonly columns: readonly SetColumn[];
    }
  | {
      readonly type: "with";
      /** Other plans of the statement also read the CTEs, so all are retained, even those that this plan inlines. */
      readonly isStatementLevel: boolean;
      readonly ctes: readonly Cte[];
      readonly changes: readonly WithChange[];
      readonly input: QueryNode;
    }
  /** One reference to a CTE. `variables` correspond to the CTE's variables. */
  | {
      readonly type: "cte-scan";
      readonly cte: Cte;
      readonly variables: readonly Variable[];
      readonly isWorkTable: boolean;
    }
  | {
      readonly type: "recursive-union";
      readonly cte: Cte;
      readonly isAll: boolean;
      readonly start: QueryNode;
      readonly step: QueryNode;
      readonly columns: readonly SetColumn[];
    }
  | { readonly type: "lock"; readonly input: QueryNode; readonly locks: readonly RowLock[] };

/** A result column of a set operation, with its variable on the left and on the right side. */
export type SetColumn = Readonly<Record<"variable" | "left" | "right", Variable>>;

export interface RowLock {
  readonly key: Variable;
  readonly strength: RowLockStrength;
  readonly wait: "wait" | "nowait" | "skip";
  readonly table: Table;
}

/** INSERT, UPDATE or DELETE in WITH. */
export interface WithChange {
  readonly cte: Cte;
  readonly plan: ChangePlan;
}
