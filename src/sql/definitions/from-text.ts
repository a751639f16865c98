/**
 * The text of FROM items and of the target of a change, and the names that their columns get.
 * Source  PostgreSQL 15, src/backend/utils/adt/ruleutils.c, get_from_clause() and set_relation_column_names().
 */
import type { JoinExpr, Node, RangeFunction, RangeVar } from "@pgsql/types";
import { namesOfColumns, type Relation, type Table, type View } from "../catalog/relation.ts";
import { quoteIdentifier } from "../functions/quote.ts";
import { collationNamed } from "../query/bind/collations.ts";
import { type ScopeColumn, type ScopeTable, UNNAMED_SUBQUERY } from "../query/bind/scope.ts";
import { typeOf } from "../query/bind/type-names.ts";
import { textOfNode } from "../syntax/deparse.ts";
import { as, namesOf, nodesOf } from "../syntax/node-tag.ts";
import { callTerm } from "./call-terms.ts";
import { hasColumns } from "./expression-terms.ts";
import { writeJsonTable } from "./json-terms.ts";
import type { Printer } from "./printer.ts";
import { collationName, fullName, relationName, typeName, virtualName } from "./sql-names.ts";

export const columnList = (names: readonly string[]): string =>
  names.length === 0 ? "" : `(${names.map(quoteIdentifier).join(", ")})`;

/** A name that no enclosing query uses. */
function newTableName(p: Printer, base: string): string {
  let name = base;
  for (let i = 1; p.tableNames.includes(name); i++) name = `${base}_${i}`;
  p.tableNames = [...p.tableNames, name];
  return name;
}

/** Makes references to the columns of `table` use these names. */
function declare(p: Printer, table: ScopeTable | undefined, name: string, names: readonly string[]): void {
  const { columns = [], systemColumns = [] } = table ?? {};
  p.tables.set(columns, name);
  for (const [i, { name: own, expression: e }] of [...columns, ...systemColumns].entries())
    p.columns.set(e.type === "variable" ? e.variable.id : e, { table: name, text: quoteIdentifier(names[i] ?? own) });
}

const currentNameOf = ({ name, currentName = name }: ScopeColumn): string => currentName;

export class ChangeTarget {
  /** With its alias. */
  readonly text: string;
  readonly #columns: ReadonlyMap<string, string>;

  constructor(p: Printer, range: RangeVar) {
    const relation = p.plan.catalog.relationOf(p.relations.get(range) ?? 0) as Relation; // it has been bound
    const name = newTableName(p, range.alias?.aliasname ?? relation.name);
    const own = p.trace.targets.filter(([it]) => it.relname === range.relname && it.location === range.location);
    for (const [it, table] of own)
      declare(p, table, it === range ? name : "excluded", table.columns.map(currentNameOf));
    const alias = name === relation.name ? "" : ` AS ${quoteIdentifier(name)}`;
    this.text = (range.inh === true ? "" : "ONLY ") + relationName(p.plan, relation) + alias;
    const bound = p.binding.bindings?.relations?.[relation.oid]?.columns ?? [];
    const { columns } = relation as Table | View;
    this.#columns = new Map(bound.map(([written, number]) => [written, namesOfColumns({ columns }, [number]).join()]));
  }

  /** The current name of a column that is assigned. */
  column(written: string): string {
    return quoteIdentifier(this.#columns.get(written) ?? written);
  }
}

const joinKeywords: Readonly<Record<string, string>> = {
  JOIN_LEFT: " LEFT JOIN ",
  JOIN_RIGHT: " RIGHT JOIN ",
  JOIN_FULL: " FULL JOIN ",
};

const lockKeywords: Readonly<Record<string, string>> = {
  LCS_FORKEYSHARE: " FOR KEY SHARE",
  LCS_FORSHARE: " FOR SHARE",
  LCS_FORNOKEYUPDATE: " FOR NO KEY UPDATE",
  LCS_FORUPDATE: " FOR UPDATE",
};

/** The FROM items of one query. Each gets a name that no enclosing query uses, so references are unambiguous. */
export class FromClause {
  readonly #p: Printer;
  readonly #items: readonly Node[];
  readonly #names = new Map<Node, string>();
  /** The names in USING. Both sides keep them, so that they stay equal. */
  readonly #joined = new Set<string>();

  constructor(p: Printer, items: readonly Node[]) {
    this.#p = p;
    this.#items = items;
    for (const item of items) this.#chooseNames(item);
    for (const item of items) this.#declare(item);
  }

  #tableOf(item: Node): ScopeTable | undefined {
    return this.#p.trace.fromItems.get(item)?.[0];
  }

  #chooseNames(item: Node): void {
    const join = as(item, "JoinExpr");
    if (join !== undefined) for (const side of [join.larg, join.rarg]) this.#chooseNames(side as Node);
    for (const name of join === undefined ? [] : this.#usingOf(join)) this.#joined.add(name);
    if (join !== undefined && join.alias === undefined) return;
    const range = as(item, "RangeVar");
    const relation = range?.alias === undefined ? this.#relationOf(item) : undefined;
    this.#names.set(item, newTableName(this.#p, relation?.name ?? this.#tableOf(item)?.name ?? UNNAMED_SUBQUERY));
  }

  #relationOf(item: Node): Relation | undefined {
    return this.#p.plan.catalog.relationOf(this.#p.relations.get(as(item, "RangeVar") ?? item) ?? 0);
  }

  /** The current names, where neither an alias nor USING has taken them. */
  #columnsOf(item: Node): readonly string[] {
    const { columns = [] } = this.#tableOf(item) ?? {};
    const isKept = ({ name, currentName }: ScopeColumn): boolean => currentName === undefined || this.#joined.has(name);
    const taken = new Set([...this.#joined, ...columns.filter(isKept).map(({ name }) => name)]);
    return columns.map((column) => {
      if (isKept(column)) return column.name;
      let name = currentNameOf(column);
      for (let i = 1; taken.has(name); i++) name = `${currentNameOf(column).slice(0, 14)}_${i}`;
      taken.add(name);
      return name;
    });
  }

  #declare(item: Node): void {
    const name = this.#names.get(item);
    if (name === undefined) this.#declareSides(as(item, "JoinExpr") ?? {});
    else declare(this.#p, this.#tableOf(item), name, this.#columnsOf(item));
  }

  #declareSides({ larg, rarg }: JoinExpr): void {
    for (const side of [larg, rarg]) if (side !== undefined) this.#declare(side);
  }

  write(keyword = " FROM "): void {
    const p = this.#p;
    if (this.#items.length > 0) p.clause(keyword, 2);
    p.list(this.#items, (item, i) => p.listItem(i === 0, () => this.#writeItem(item)));
  }

  writeLocks(clauses: readonly Node[] | undefined): void {
    for (const { strength = "LCS_FORUPDATE", waitPolicy, lockedRels } of nodesOf(clauses, "LockingClause")) {
      const named = nodesOf(lockedRels, "RangeVar").map(({ relname }) => relname);
      for (const [item, name] of this.#names) {
        const isLockable = "RangeSubselect" in item || ("RangeVar" in item && this.#p.relations.has(item.RangeVar));
        if (!isLockable || (named.length > 0 && !named.includes(this.#tableOf(item)?.name))) continue;
        const wait = waitPolicy === "LockWaitError" ? " NOWAIT" : waitPolicy === "LockWaitSkip" ? " SKIP LOCKED" : "";
        this.#p.clause(`${lockKeywords[strength] ?? ""} OF ${quoteIdentifier(name)}${wait}`, 0);
      }
    }
  }

  #writeItem(item: Node): void {
    const p = this.#p;
    const name = this.#names.get(item);
    const [own, names] = [this.#tableOf(item)?.columns ?? [], this.#columnsOf(item)];
    const columns = columnList(names);
    const isRenamed = own.some((column, i) => currentNameOf(column) !== names[i]);
    const writeAlias = (withColumns: boolean): void =>
      p.write(name === undefined ? "" : ` ${quoteIdentifier(name)}${withColumns ? columns : ""}`);
    if ("RangeVar" in item) {
      const { relname = "", schemaname, alias, inh } = item.RangeVar;
      const relation = this.#relationOf(item);
      if (inh !== true) p.write("ONLY ");
      if (relation === undefined) p.write(virtualName(p.plan, schemaname, relname));
      else p.write((p.cteNames.includes(relation.name) ? fullName : relationName)(p.plan, relation));
      if (alias !== undefined || isRenamed || name !== (relation?.name ?? relname))
        writeAlias(alias?.colnames !== undefined || isRenamed);
    } else if ("RangeSubselect" in item) {
      const { lateral, subquery, alias } = item.RangeSubselect;
      if (lateral === true) p.write("LATERAL ");
      p.parenthesized(() => p.statement(subquery as Node));
      writeAlias(alias?.colnames !== undefined);
    } else if ("RangeFunction" in item) {
      this.#writeFunctions(item.RangeFunction, item);
      const definitions = nodesOf(item.RangeFunction.coldeflist, "ColumnDef");
      writeAlias(definitions.length === 0);
      if (definitions.length > 0) this.#writeDefinitions(item.RangeFunction.coldeflist);
    } else if ("JsonTable" in item) {
      const { alias, lateral, context_item: document } = item.JsonTable;
      if (lateral === true || hasColumns({ JsonValueExpr: document ?? {} })) p.write("LATERAL ");
      writeJsonTable(p, item.JsonTable);
      if (alias !== undefined || name !== "json_table") writeAlias(alias?.colnames !== undefined);
    } else if ("JoinExpr" in item) {
      this.#declareSides(item.JoinExpr);
      p.parenthesized(() => this.#writeJoin(item.JoinExpr), !p.isPretty || name !== undefined);
      this.#declare(item);
      writeAlias(item.JoinExpr.alias?.colnames !== undefined || own.some((it) => it.currentName !== undefined));
    } else p.write(textOfNode(item));
  }

  #writeDefinitions(list: readonly Node[] | undefined): void {
    const p = this.#p;
    const definitions = nodesOf(list, "ColumnDef").map(({ colname = "", typeName: name, collClause }) => {
      const { type, typmod } = typeOf(p.binding, name);
      const id = collClause && collationNamed(p.binding, namesOf(collClause.collname));
      const collate = id === undefined || id === "default" ? "" : ` COLLATE ${collationName(p.plan, id)}`;
      return `${quoteIdentifier(colname)} ${typeName(p.plan, type, typmod)}${collate}`;
    });
    p.write(`(${definitions.join(", ")})`);
  }

  #writeFunctions({ functions, is_rowsfrom: isRowsFrom, ordinality, lateral }: RangeFunction, item: Node): void {
    const p = this.#p;
    const calls = nodesOf(functions, "List").map(({ items = [] }) => items);
    const isSingle = calls.length === 1 && (isRowsFrom !== true || as(calls[0]?.[1], "List") === undefined);
    if (lateral === true || calls.some(([call]) => call !== undefined && hasColumns(call))) p.write("LATERAL ");
    if (!isSingle) p.write("ROWS FROM(");
    p.list(calls, ([call, definitions]) => {
      if (call !== undefined && "FuncCall" in call) callTerm(p, call.FuncCall, item).write();
      else p.expression(call);
      if (as(definitions, "List") === undefined) return;
      p.write(" AS ");
      this.#writeDefinitions(as(definitions, "List")?.items);
    });
    if (!isSingle) p.write(")");
    if (ordinality === true) p.write(" WITH ORDINALITY");
  }

  #writeJoin(join: JoinExpr): void {
    const p = this.#p;
    const [left, right] = [join.larg as Node, join.rarg as Node]; // a join has both
    const using = this.#usingOf(join);
    const keyword = joinKeywords[join.jointype ?? ""];
    const hasCondition = using.length > 0 || join.quals !== undefined;
    this.#writeItem(left);
    p.clause(keyword ?? (hasCondition ? " JOIN " : " CROSS JOIN "), 4);
    p.parenthesized(() => this.#writeItem(right), p.isPretty && "JoinExpr" in right && !this.#names.has(right));
    if (using.length > 0) {
      const alias = join.join_using_alias?.aliasname;
      p.write(` USING ${columnList(using)}${alias === undefined ? "" : ` AS ${quoteIdentifier(alias)}`}`);
    } else if (join.quals !== undefined) {
      p.write(" ON ");
      p.parenthesized(() => p.expression(join.quals, false), !p.isPretty);
    } else if (keyword !== undefined) p.write(" ON TRUE");
  }

  #usingOf({ isNatural, usingClause, larg, rarg }: JoinExpr): readonly string[] {
    if (isNatural !== true) return namesOf(usingClause);
    const [left, right] = [larg as Node, rarg as Node]; // a join has both
    const namesIn = (item: Node): readonly string[] =>
      (this.#p.trace.fromItems.get(item) ?? [])
        .flatMap((it) => (it.hasPlainColumns ? it.columns : []))
        .map(({ name }) => name);
    const rights = namesIn(right);
    return namesIn(left).filter((name) => name !== "" && rights.includes(name));
  }
}
