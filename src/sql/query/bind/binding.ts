/** What binding one statement knows and collects: types of parameters, numbers of variables, relations that it reads. */
import { builtins } from "../../catalog/builtin-names.ts";
import type { Catalog } from "../../catalog/catalog.ts";
import type { Oid } from "../../catalog/relation.ts";
import { notSupported, SqlError } from "../../sql-error.ts";
import { positionOf } from "../../syntax/parse-statement.ts";
import type { SqlType } from "../../values/sql-type.ts";
import type { Node, SelectStmt } from "@pgsql/types";
import type { Expression, QueryNode, Variable } from "../bound/bound-tree.ts";
import { spend } from "../bound/planning-steps.ts";
import type { PlanContext } from "../query-plan.ts";
import type { Scope } from "./scope.ts";

/** More than the 65,535 that a client can send: as in PostgreSQL, Bind then says that some are missing. */
const parametersMax = 2 ** 17;

/** Views in views, and queries in queries: each takes a few frames of the stack. */
const depthMax = 500;

export interface SelectOptions {
  /** Literals keep the type unknown, because UNION or INSERT give them another one than text. */
  readonly keepUnknown?: boolean;
  /** Who reads the rows, if not another query. EXISTS ignores the columns, so the query may come without them. */
  readonly consumer?: "client" | "exists";
}

/** Expressions contain queries, and queries expressions. So each part gets the others from here. */
export interface Binders {
  expression(binding: Binding, scope: Scope, node: Node): Expression;
  query(binding: Binding, scope: Scope, statement: SelectStmt, options?: SelectOptions): BoundQuery;
}

export interface BoundQuery {
  readonly node: QueryNode;
  /** The columns of the result; rows of `node` may have more variables. */
  readonly columns: readonly Variable[];
}

export class Binding {
  readonly binders: Binders;
  readonly context: PlanContext;
  readonly catalog: Catalog;
  /** What positions in errors refer to. Changes while the text of a view is bound. */
  text: string;
  /** Schemas for names; a view has those of its author. */
  searchPath: readonly string[];
  /** By index from 0; undefined: not known yet. */
  readonly parameters: (SqlType | undefined)[];
  readonly reads: Set<Oid> = new Set();
  isWriting = false;
  /** It has FOR UPDATE or the like, or a change in WITH. */
  locksRows = false;
  /** False: a constant was computed from settings or from the time, so the plan is good for one run only. */
  isReusable = true;
  readonly #types = new Map<string, SqlType>();
  #variables = 0;
  #depth = 0;

  constructor(context: PlanContext, text: string, binders: Binders) {
    this.binders = binders;
    this.context = context;
    this.catalog = context.catalog;
    this.text = text;
    this.searchPath = context.searchPath;
    this.parameters = context.parameterTypes.map((oid) => {
      if (oid === 0) return undefined;
      const type = this.catalog.types.byOid(oid);
      const builtin = type === undefined ? builtins("types").byOid.get(oid) : undefined;
      if (builtin !== undefined) throw notSupported(`type ${builtin.detail}`);
      if (type === undefined) throw new SqlError("42704", `type with OID ${oid} does not exist`);
      return type.name === "unknown" ? undefined : type;
    });
  }

  /** Also said to those who plan a change, which has several bindings. */
  isForOneRun(): void {
    this.isReusable = false;
    if (this.context.reuse !== undefined) this.context.reuse.isPossible = false;
  }

  /** The statement names this column. */
  named(column: Expression): Expression {
    spend();
    if (column.type === "variable") this.context.noteColumn?.(column.variable);
    return column;
  }

  /** The same for a field of a row, if that is the row of a table. */
  namedField(row: SqlType, index: number): void {
    const { noteColumn } = this.context;
    if (noteColumn === undefined) return;
    for (const table of this.catalog.objects()) {
      if (table.kind === "table" && table.rowType === row.oid)
        noteColumn({ tableOid: table.oid, columnNumber: table.columns[index]?.number ?? 0 });
    }
  }

  /** A built-in type. */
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
    return { id: this.#variables++, name, type, typmod, tableName, tableOid, columnNumber };
  }

  /** The same column once more, for another place in the plan. */
  copy(variable: Variable): Variable {
    spend(5);
    return { ...variable, id: this.#variables++ };
  }

  checkParameter(number: number, location: number | undefined): void {
    if (number >= 1 && number <= parametersMax && this.context.hasParameters !== false) return;
    throw this.error("42P02", `there is no parameter $${number}`, location);
  }

  /** An error with the position that users see. */
  error(
    sqlState: string,
    message: string,
    location: number | undefined,
    more: Pick<SqlError["fields"], "hint" | "detail" | "routine"> = {},
  ): SqlError {
    return new SqlError(sqlState, message, { ...more, position: this.#position(location) });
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

  /** Nothing that an error is about stands at the first byte, so a missing location is an unknown one. */
  #position(location: number | undefined): number | undefined {
    return location === undefined ? undefined : positionOf(this.text, location);
  }

  /** Guards recursion of our own: 54001 instead of a broken stack. */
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

  /** Binds text of the catalog: a view or a stored expression. */
  within<T>(text: string, searchPath: readonly string[], work: () => T): T {
    spend(200 + 4 * text.length); // it was parsed just now
    const before = [this.text, this.searchPath] as const;
    [this.text, this.searchPath] = [text, searchPath];
    try {
      return this.nested(work);
    } finally {
      [this.text, this.searchPath] = before;
    }
  }
}
