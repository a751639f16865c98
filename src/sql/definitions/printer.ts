/**
 * The state of printing one definition: its binding, the text so far, and the indentation.
 * Source  PostgreSQL 15, src/backend/utils/adt/ruleutils.c, for the layout.
 */
import type { Node, SelectStmt } from "@pgsql/types";
import type { Oid, StoredExpression } from "../catalog/relation.ts";
import { BindTrace } from "../query/bind/bind-trace.ts";
import { binders } from "../query/bind/binders.ts";
import { Binding } from "../query/bind/binding.ts";
import type { ScopeTable } from "../query/bind/scope.ts";
import type { Expression } from "../query/bound/bound-tree.ts";
import type { PlanContext } from "../query/query-plan.ts";
import { functionName, operatorName } from "./sql-names.ts";
import { needsParentheses, type Parent, type Term } from "./term.ts";

export interface DefinitionOptions {
  /** With the reader's search path. */
  readonly plan: PlanContext;
  /** Omits unnecessary parentheses, as psql requests. */
  readonly isPretty: boolean;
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
  subquery(printer: Printer, select: SelectStmt): void;
}

export const INDENT = 8;
/** Beyond it, deeper levels are indented by less, so that the text does not grow quadratically. */
const INDENT_LIMIT = 40;

export class Printer {
  readonly plan: PlanContext;
  readonly isPretty: boolean;
  readonly binding: Binding;
  readonly trace: BindTrace = new BindTrace();
  /** The relation of each table name in the parse tree. CTEs have none. */
  readonly relations: Map<object, Oid> = new Map();
  /** By variable id. */
  readonly columns: Map<number, ColumnName> = new Map();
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
  constructor({ plan, isPretty }: DefinitionOptions, stored: StoredExpression, text: string, printers: Printers) {
    this.plan = plan;
    this.isPretty = isPretty;
    this.#printers = printers;
    const onRelation = (range: object, oid: Oid): void => void this.relations.set(range, oid);
    const onObject = (oid: Oid): void => this.trace.object(oid);
    const context = {
      ...plan,
      searchPath: stored.searchPath,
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

  functionName(node: Node, name: string): string {
    return functionName(this.plan, name, this.trace.objects.get(node) ?? []);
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
