/**
 * The binder resolves the names and types of a parse tree. A `Binding` holds its state for one statement: parameter
 * types, variable ids, and the relations that the statement reads.
 *
 * Example: `SELECT name FROM users WHERE age > $1`, with `age int4` and no declared parameter types.
 *   FROM     finds `users` on the search path, adds it to `reads`, and creates a variable for each column
 *   name     resolves to one of these variables, through the `NameScope`
 *   $1       starts with the type `unknown`
 *   >        resolves to `int4 > int4`, so coercion records int4 in `parameters[0]`
 * The result is project(filter(scan)). The planner then chooses the access path.
 */

import type { Node, RangeVar, SelectStmt, SubLink } from "@pgsql/types";
import { publicHas } from "../../catalog/acl.ts";
import { type Authority, permissionDenied } from "../../catalog/authority.ts";
import { type Bindings, type BindingsRecorder, type StoredExpression, searchPathOf } from "../../catalog/bindings.ts";
import { builtins } from "../../catalog/builtin-names.ts";
import type { Catalog } from "../../catalog/catalog.ts";
import { databaseCollation } from "../../catalog/collations.ts";
import { FIRST_OID, PUBLIC_SCHEMA } from "../../catalog/descriptor-parts.ts";
import type { Oid, Table, View } from "../../catalog/relation.ts";
import type { SupportFunction } from "../../catalog/routine.ts";
import { definerOf } from "../../catalog/user-types.ts";
import { extensionOfOid } from "../../extensions/available.ts";
import { notSupported, SqlError } from "../../sql-error.ts";
import { positionOf } from "../../syntax/parse-statement.ts";
import { collatedType } from "../../values/collation.ts";
import { type CollationUse, isUnknownType, type SqlType } from "../../values/sql-type.ts";
import type { Expression, QueryNode, Variable } from "../bound/bound-tree.ts";
import { variablesIn } from "../bound/expression.ts";
import { spend } from "../bound/planning-steps.ts";
import type { Definition, PlanContext } from "../query-plan.ts";
import type { BindTrace } from "./bind-trace.ts";
import type { NameScope } from "./scope.ts";

/** Above the 65,535 that a client can send: as in PostgreSQL, Bind then reports the missing parameters. */
const parametersMax = 2 ** 17;

/** Limits the nesting of views and queries. Each level uses a few stack frames. */
const depthMax = 500;

export interface SelectOptions {
  /** Literals keep the type `unknown`, because UNION or INSERT may resolve them to a type other than text. */
  readonly keepUnknown?: boolean;
  /** The consumer of the rows, if it is not another query. EXISTS ignores the columns, so they may be omitted. */
  readonly consumer?: "client" | "exists";
}

/** Expressions and queries contain each other, so their binders call each other through this interface. */
export interface Binders {
  /** The call of the function of an operator. */
  support(binding: Binding, target: SupportFunction, args: readonly Expression[]): Expression;
  expression(binding: Binding, scope: NameScope, node: Node): Expression;
  query(binding: Binding, scope: NameScope, statement: SelectStmt, options?: SelectOptions): BoundQuery;
}

/** The parameters and variables of the routine whose SQL is bound. */
export interface RoutineVariables {
  /** They are visible only in this text, and not in the views and stored expressions that it uses. */
  readonly text: string;
  /** What a name means that is both a column and a variable. */
  readonly conflicts: "error" | "use_variable" | "use_column";
  /** `$1` is a name too. `isOptional`: a missing field is no error, because there is a column of this name. */
  find(binding: Binding, names: readonly string[], isOptional: boolean): Expression | undefined;
  /** A transition table, as an array of rows. */
  relation?(binding: Binding, name: string): Expression | undefined;
}

export interface BoundQuery {
  readonly node: QueryNode;
  /** The result columns. Rows of `node` may have more variables. */
  readonly columns: readonly Variable[];
  /** The columns that are untyped parameters, by variable id. INSERT or UNION determines their types. */
  readonly parameters?: ReadonlyMap<number, Expression>;
}

export class Binding {
  readonly binders: Binders;
  readonly context: PlanContext;
  readonly catalog: Catalog;
  /** The SQL text that error positions refer to. Changes while a view is bound. */
  text: string;
  /** Schemas for name resolution. A view uses the search path of its creator. */
  searchPath: readonly string[];
  /** Parameter types by zero-based index. Undefined: not inferred yet. */
  readonly parameters: (SqlType | undefined)[];
  readonly reads: Set<Oid> = new Set();
  /** The relations that the statement changes or whose rows it locks. A view precedes its table. */
  readonly targets: Set<Table | View> = new Set();
  /** The column name of each subquery that returns one value. */
  readonly subqueryNames: Map<SubLink, string> = new Map();
  /** The number of columns of each subquery in FROM. */
  readonly derivedWidths: Map<object | undefined, number> = new Map();
  isWriting = false;
  usesSession = false;
  /** Some type has a collation, so results must derive theirs (`collations.ts`). */
  hasCollations: boolean;
  /** The collation of the database, unless that is "C" (collation/default-on-ordering). */
  readonly defaultUse: CollationUse | undefined;
  resolvesNames = false;
  /** It names a user-defined type, or uses one such as `regclass`. */
  usesCatalogType = false;
  /** It calls a built-in function that changes the session or a sequence. */
  hasSideEffects = false;
  /** It calls `currval` or `lastval`. */
  readsSequence = false;
  /** The statement has a locking clause such as FOR UPDATE, or a data-modifying CTE. */
  locksRows = false;
  /** The target of each UPDATE, DELETE and ON CONFLICT DO UPDATE in the statement. */
  readonly updatedTables: Oid[] = [];
  /** The statement has ON CONFLICT DO UPDATE. */
  hasUpsert = false;
  /** False if a constant depends on settings or the current time, so the plan is valid for one execution only. */
  isReusable = true;
  readonly trace: BindTrace | undefined;
  /** It calls a volatile routine, which may write. */
  callsVolatile = false;
  /** It calls a user-defined scalar function, which may have been inlined. */
  callsRoutine = false;
  /** The SQL functions that are being inlined, and the parameters of the innermost one. */
  inlining: readonly Oid[] = [];
  inlinedVariables: RoutineVariables | undefined;
  /** The privileges that apply to the relations being bound. Inside a view they are those of its owner. */
  authority: Authority | undefined;
  /** The views, each with the authority that refers to it, and the tables whose policies are being bound. */
  readonly enclosing: { readonly relation: Table | View; readonly authority: Authority | undefined }[] = [];
  /** By the id of a scan's key: checks that its rows may be locked, and returns those that may. */
  readonly onLock: Map<number, () => QueryNode> = new Map();
  hasBarrier = false;
  /** It reads a `security_barrier` view, and its user is no administrator. */
  hasBarrierView = false;
  /** The names being resolved come from the catalog, and were checked when they were stored. */
  isStored: boolean;
  /** Set while the text of `context.definition` or other stored SQL is bound (`stored-names.ts`). */
  definition: Definition | undefined;
  #guards: Map<number | Expression, () => void> | undefined;
  #uses: Map<number, () => void> | undefined;
  readonly #types = new Map<string, SqlType>();
  #variables = 0;
  #depth = 0;

  constructor(context: PlanContext, text: string, binders: Binders) {
    this.binders = binders;
    this.context = context;
    this.trace = context.trace as BindTrace | undefined; // by contract
    this.catalog = context.catalog;
    const collation = databaseCollation(this.catalog);
    this.defaultUse = collation && { collation, strength: "implicit" };
    this.hasCollations = collation !== undefined;
    this.authority = context.authority;
    this.isStored = context.isStored === true;
    this.text = text;
    this.searchPath = context.searchPath;
    this.definition = context.definition?.text === text ? context.definition : undefined;
    this.parameters = context.parameterTypes.map((oid) => {
      if (oid === 0) return undefined;
      const type = this.catalog.types.byOid(oid);
      const builtin = type === undefined ? builtins("types").byOid.get(oid) : undefined;
      if (builtin !== undefined) throw notSupported(`type ${builtin.detail}`);
      if (type === undefined) throw new SqlError("42704", `type with OID ${oid} does not exist`);
      return isUnknownType(type) ? undefined : type;
    });
  }

  get bindings(): Bindings | undefined {
    return this.definition?.bindings;
  }

  get recorder(): BindingsRecorder | undefined {
    return this.definition?.recorder;
  }

  get variables(): RoutineVariables | undefined {
    const variables = this.inlinedVariables ?? (this.context.variables as RoutineVariables | undefined); // by contract
    return variables?.text === this.text ? variables : undefined;
  }

  /** Marks the plan as not reusable. Also informs the planner of a DML statement, which has several bindings. */
  markNotReusable(): void {
    this.isReusable = false;
    if (this.context.reuse !== undefined) this.context.reuse.isPossible = false;
  }

  /** Records a dependency, unless the object is built in. */
  use(oid: Oid, column?: number): void {
    const { recorder } = this;
    if (recorder !== undefined && (oid >= FIRST_OID || oid === PUBLIC_SCHEMA || extensionOfOid(oid) !== undefined))
      recorder.use(oid, column);
  }

  /** Records that a name has resolved to an object other than a relation. */
  /** For SQL that a node of cluster version 2 cannot run (bindings/no-newer-sql). */
  recordNewer(what: string): void {
    if (this.recorder !== undefined) this.recorder.newerSql ??= what;
  }

  recordObject(oid: Oid): void {
    this.context.onObject?.(oid);
    this.use(oid);
  }

  recordRelation(range: RangeVar, oid: Oid): void {
    this.context.onRelation?.(range, oid);
    this.use(oid);
  }

  /** Records a reference to this column. */
  recordColumn(column: Expression): Expression {
    spend();
    this.checkGuards(column);
    if (column.type !== "variable" || this.recorder === undefined) return column;
    const { id, tableOid, columnNumber } = column.variable;
    const own = this.#uses?.get(id);
    if (own === undefined) this.use(tableOid, columnNumber > 0 ? columnNumber : undefined);
    else own();
    return column;
  }

  /** `record` replaces the dependency of a reference to this variable. */
  onUse(variable: Variable, record: () => void): Variable {
    if (this.recorder !== undefined) (this.#uses ??= new Map()).set(variable.id, record);
    return variable;
  }

  /** privileges/guarded-columns. `check` is called for each reference to a variable or a view's column. */
  guard(column: number | Expression, check: () => void): void {
    (this.#guards ??= new Map()).set(column, check);
  }

  checkGuards(e: Expression): void {
    if (this.#guards !== undefined) for (const column of [e, ...variablesIn(e)]) this.#guards.get(column)?.();
  }

  /** For the schema of a qualified name of a function or type. Fails with 42501. */
  requireUsage(schema: string | undefined): void {
    if (schema !== undefined && !this.isStored) this.context.authority?.requireUsage(this.catalog, schema);
  }

  /**
   * For the schema of a function or type that a name has resolved to (routines/inlining-usage). Fails with 42501, which
   * makes the binder fall back to a call. Without any authority, PUBLIC must have USAGE.
   */
  requireInlinedUsage(name: string | undefined): void {
    const schema =
      name === undefined || this.isStored || this.inlining.length === 0 ? undefined : this.catalog.schema(name);
    if (schema === undefined) return;
    const authority = this.context.authority ?? this.context.usageAuthority;
    if (!(authority?.has(schema, "U") ?? publicHas(schema, "U"))) throw permissionDenied(schema);
  }

  /** Binds with the privileges and policies of another role. */
  as<T>(authority: Authority | undefined, work: () => T): T {
    const before = this.authority;
    this.authority = authority;
    try {
      return work();
    } finally {
      this.authority = before;
    }
  }

  /** For a policy, which may read every column of its table. */
  unguarded<T>(work: () => T): T {
    const guards = this.#guards;
    this.#guards = undefined;
    try {
      return work();
    } finally {
      this.#guards = guards;
    }
  }

  /** Records a reference to a field of a row, if its type is a composite type or that of a table. */
  recordField(row: SqlType, index: number): void {
    const holder = this.recorder && definerOf(this.catalog, (row.base ?? row).oid);
    if (holder !== undefined) this.use(holder.oid, "rowType" in holder ? holder.columns[index]?.number : index + 1);
  }

  type(name: string): SqlType {
    let type = this.#types.get(name);
    if (type !== undefined) return type;
    type = this.catalog.types.byName(name, "pg_catalog");
    if (type === undefined) throw new SqlError("42704", `type "${name}" does not exist`);
    this.#types.set(name, type);
    return type;
  }

  variable(name: string, type: SqlType, typmod = -1, origin?: Partial<Variable>): Variable {
    spend(5);
    const { tableName, tableOid = 0, columnNumber = 0 } = origin ?? {};
    const use = type.collationUse;
    // COLLATE in a subquery is implicit for the query that reads its column.
    if (use?.strength === "explicit")
      return this.variable(name, collatedType(type, { ...use, strength: "implicit" }), typmod, origin);
    if (use !== undefined) this.hasCollations = true;
    return { id: this.#variables++, name, type, typmod, tableName, tableOid, columnNumber };
  }

  /** Copies a variable with a new id, for use elsewhere in the plan. */
  copy(variable: Variable): Variable {
    spend(5);
    return { ...variable, id: this.#variables++ };
  }

  checkParameter(number: number, location: number | undefined): void {
    if (number >= 1 && number <= parametersMax && this.context.hasParameters !== false && this.variables === undefined)
      return;
    throw this.error("42P02", `there is no parameter $${number}`, location);
  }

  /** Creates an error with a user-visible position. */
  error(
    sqlState: string,
    message: string,
    location?: number,
    fields: Pick<SqlError["fields"], "hint" | "detail" | "routine"> = {},
  ): SqlError {
    return new SqlError(sqlState, message, { ...fields, position: this.#position(location) });
  }

  /** Runs `work`; its errors get the position of this location unless they have one. */
  at<T>(location: number | undefined, work: () => T): T {
    try {
      return work();
    } catch (error) {
      if (!(error instanceof SqlError) || error.fields.position !== undefined) throw error;
      throw error.with({ position: this.#position(location) });
    }
  }

  /** No error refers to the first byte, so a missing location means an unknown one. */
  #position(location: number | undefined): number | undefined {
    return location === undefined ? undefined : positionOf(this.text, location);
  }

  /** Limits recursion: fails with 54001 instead of overflowing the stack. */
  nested<T>(work: () => T): T {
    if (this.#depth >= depthMax) {
      throw new SqlError("54001", "stack depth limit exceeded", { hint: "Write the statement with less nesting." });
    }
    spend(8);
    this.#depth++;
    try {
      return work();
    } finally {
      this.#depth--;
    }
  }

  /** Binds SQL text stored in the catalog: a view or an expression. */
  within<T>(text: string, stored: Omit<StoredExpression, "sql">, work: () => T): T {
    spend(200 + 4 * text.length); // it was parsed just now
    const before = [this.text, this.searchPath, this.isStored, this.definition] as const;
    [this.text, this.searchPath, this.isStored] = [text, searchPathOf(this.catalog, stored), true];
    this.definition = { text, bindings: stored.bindings };
    try {
      return this.nested(work);
    } finally {
      [this.text, this.searchPath, this.isStored, this.definition] = before;
    }
  }
}
