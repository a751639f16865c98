/**
 * The state of printing one definition: its binding, the text so far, and the indentation.
 * Source  PostgreSQL 15, src/backend/utils/adt/ruleutils.c, for the layout.
 */
import type { Node, SelectStmt } from "@pgsql/types";
import { nameKey } from "../catalog/bindings.ts";
import type { Oid, StoredExpression } from "../catalog/relation.ts";
import { BindTrace } from "../query/bind/bind-trace.ts";
import { binders } from "../query/bind/binders.ts";
import { Binding } from "../query/bind/binding.ts";
import { visibleRoutines } from "../query/bind/routine-resolution.ts";
import type { ScopeTable } from "../query/bind/scope.ts";
import { findType } from "../query/bind/type-names.ts";
import type { Expression } from "../query/bound/bound-tree.ts";
import { forStored, type PlanContext } from "../query/query-plan.ts";
import { as } from "../syntax/node-tag.ts";
import { functionName, operatorName, typeName } from "./sql-names.ts";
import { needsParentheses, type Parent, type Term } from "./term.ts";

export interface DefinitionOptions {
  /** With the reader's search path. */
  readonly plan: PlanContext;
  /** Omits unnecessary parentheses, as psql requests. */
  readonly isPretty: boolean;
  /** The current name of the routine whose body it is. */
  readonly routine?: string;
}

export interface ColumnName {
  /** Absent: never qualified. */
  readonly table?: string | undefined;
  /** Quoted if necessary. */
  readonly text: string;
}

/** Expressions and queries contain each other, so their printers call each other through this interface. */
export interface Printers {
  /** `showsCast`: includes the implicit cast that the context of the node applies to it. */
  term(printer: Printer, node: Node, showsCast: boolean): Term;
  subquery(printer: Printer, select: SelectStmt, isNamed?: boolean): void;
  /** Only a routine has statements that change rows. */
  change?(printer: Printer, statement: Node): void;
}

export const INDENT = 8;
/** Beyond it, deeper levels are indented by less, so that the text does not grow quadratically. */
const INDENT_LIMIT = 40;

export class Printer {
  readonly plan: PlanContext;
  readonly isPretty: boolean;
  readonly routine: string | undefined;
  readonly binding: Binding;
  readonly trace: BindTrace = new BindTrace();
  /** The relation of each table name in the parse tree. CTEs have none. */
  readonly relations: Map<object, Oid> = new Map();
  /** By variable id, or by the expression if a view or a join computes the column. */
  readonly columns: Map<number | Expression, ColumnName> = new Map();
  /** The name of each FROM item, by its list of columns, which the copies that a join makes of it share. */
  readonly tables: Map<ScopeTable["columns"], string> = new Map();
  /** The names of the FROM items of the enclosing queries. */
  tableNames: readonly string[] = [];
  /** The names of the CTEs in scope, which hide tables. */
  cteNames: readonly string[] = [];
  qualifiesColumns = false;
  level = 0;
  text = "";
  readonly #printers: Printers;

  /** `text`: the SQL that the locations in the parse tree refer to. */
  constructor(
    { plan, isPretty, routine }: DefinitionOptions,
    stored: StoredExpression,
    text: string,
    printers: Printers,
  ) {
    this.plan = plan;
    this.isPretty = isPretty;
    this.routine = routine;
    if (routine !== undefined) this.level = 1;
    this.#printers = printers;
    const onRelation = (range: object, oid: Oid): void => void this.relations.set(range, oid);
    const onObject = (oid: Oid): void => this.trace.object(oid);
    const context = {
      ...forStored(plan, stored, text),
      parameterTypes: [],
      skipsViews: true,
      onRelation,
      onObject,
      trace: this.trace,
    };
    this.binding = new Binding(context, text, binders);
  }

  /** The expression of a node, after the coercion that its context applies. */
  coerced(node: Node): Expression | undefined {
    const e = this.trace.expressions.get(node);
    return e && this.trace.coercions.get(e);
  }

  /** `names`: as the call has them. */
  functionName(node: Node, names: readonly string[]): string {
    const [name = "", schema] = names.toReversed();
    const { catalog } = this.plan;
    const objects = this.trace.objects.get(node) ?? [];
    const own = visibleRoutines(this.binding, names).find(({ oid }) => objects.includes(oid));
    if (own !== undefined) return functionName(this.plan, own.name, [own.oid]);
    // A cast in the form of a call, or the constructor of a range.
    const type = objects
      .map((oid) => catalog.types.byOid(oid))
      .find((it) => it !== undefined && it.schema !== "pg_catalog");
    const range = this.binding.bindings?.names?.[nameKey("range", name, schema)];
    const isType = type !== undefined && type.oid === (range ?? findType(this.binding, schema, name)?.oid);
    return isType ? typeName(this.plan, type) : functionName(this.plan, name, objects);
  }

  /** The name of the column that a reference has found. */
  columnOf(node: Node): ColumnName | undefined {
    const e = this.trace.columns.get(as(node, "ColumnRef")?.fields ?? []) ?? this.trace.expressions.get(node);
    return e && this.columns.get(e.type === "variable" ? e.variable.id : e);
  }

  operatorName(node: Node, name: string): string {
    return operatorName(this.plan, name, this.trace.objects.get(node) ?? []);
  }

  term(node: Node | undefined, showsCast = true): Term {
    return this.#printers.term(this, node as Node, showsCast); // the binder has accepted the tree
  }

  expression(node: Node | undefined, showsCast = true): void {
    this.term(node, showsCast).write();
  }

  subquery(select: SelectStmt): void {
    this.#printers.subquery(this, select);
  }

  statement(node: Node): void {
    if ("SelectStmt" in node) this.#printers.subquery(this, node.SelectStmt, true);
    else this.#printers.change?.(this, node);
  }

  write(text: string): void {
    this.text += text;
  }

  list<T>(items: readonly T[], write: (item: T, index: number) => void, separator = ", "): void {
    for (const [i, item] of items.entries()) {
      if (i > 0) this.write(separator);
      write(item, i);
    }
  }

  expressions(nodes: readonly Node[] | undefined): void {
    this.list(nodes ?? [], (node) => this.expression(node));
  }

  parenthesized(write: () => void, isNeeded = true): void {
    if (isNeeded) this.write("(");
    write();
    if (isNeeded) this.write(")");
  }

  operand(term: Term, parent: Parent): void {
    this.parenthesized(term.write, this.isPretty && needsParentheses(term, parent));
  }

  /** A term that the normal form parenthesizes. */
  operation(parent: Parent, write: () => void): Term {
    return { ...parent, write: () => this.parenthesized(write, !this.isPretty) };
  }

  /** Starts a line. The level changes by `before` and `after`; `extra` indents only this line. */
  line(text: string, before = 0, after = 0, extra = 0): void {
    this.level += before;
    const beyond = this.level - INDENT_LIMIT;
    const width = beyond < 0 ? Math.max(this.level, 0) : Math.floor(INDENT_LIMIT + beyond / 4) % INDENT_LIMIT;
    this.#trim();
    this.write(`\n${" ".repeat(width + extra)}${text}`);
    this.level = Math.max(this.level + after, 0);
  }

  /** Starts the line of a clause, whose keyword stands to the left of the current level. */
  clause(keyword: string, extra: number): void {
    this.line(keyword, -INDENT, INDENT, extra);
  }

  /** Writes an item of a select list or of FROM. Each but the first has a line of its own. */
  listItem(isFirst: boolean, write: () => void): void {
    const before = this.text;
    this.text = "";
    write();
    const item = this.text;
    this.text = before;
    if (item.startsWith("\n")) this.#trim();
    else if (!isFirst) this.clause("", 4);
    this.write(item);
  }

  #trim(): void {
    let end = this.text.length;
    while (this.text[end - 1] === " ") end--;
    this.text = this.text.slice(0, end);
  }
}
