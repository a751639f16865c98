/**
 * Column names in the text of views. A view keeps a column's old name as an alias: after `RENAME b TO c`, `FROM t`
 * becomes `FROM t t(a, b)`. So no name in the text changes its meaning, even in USING or NATURAL. The alias list is
 * positional, so it is also updated for dropped and added columns.
 * Source  set_relation_column_names() in src/backend/utils/adt/ruleutils.c of PostgreSQL 15, which prints views with
 *         such lists.
 */

import type { Node, RangeVar } from "@pgsql/types";
import type { Catalog } from "../catalog/catalog.ts";
import { referrersOf } from "../catalog/catalog-indexes.ts";
import { type Column, definitionOf, type Table, type View, withQuery } from "../catalog/relation.ts";
import { notSupported } from "../sql-error.ts";
import { textOfNode } from "../syntax/deparse.ts";
import { as, firstTarget, namesOf, visit } from "../syntax/node-tag.ts";
import type { DdlContext } from "./ddl-context.ts";
import { type BodyText, possibleReaders, readBody } from "./routines/standard-bodies.ts";
import { readView } from "./stored-names.ts";

type Columns = readonly Pick<Column, "number" | "name">[];

/** A view that cannot be bound may need any column of its tables. */
export function needsColumn(
  ddl: DdlContext,
  view: Pick<View, "query" | "reads">,
  { oid }: Table,
  number: number,
): boolean {
  if (!view.reads.includes(oid)) return false;
  const text = readView(ddl.plan, view.query);
  return text?.columns.some(({ tableOid, columnNumber }) => tableOid === oid && columnNumber === number) ?? true;
}

/** Stores the table or view, and adapts the views that read it to its new columns. */
export function putWithViews(ddl: DdlContext, relation: Table | View): void {
  const { change } = ddl;
  const { catalog } = change;
  const old = catalog.relationOf(relation.oid);
  change.put(relation);
  if (old === undefined || old.kind === "sequence") return;
  const shapeOf = (columns: Columns): string => JSON.stringify(columns.map(({ number, name }) => [number, name]));
  if (shapeOf(old.columns) === shapeOf(relation.columns)) return;
  adaptRoutines(ddl, catalog, old, relation);
  const readers: Pick<View, "name" | "query">[] = [];
  for (const object of referrersOf(catalog, relation.oid)) {
    const view = definitionOf(object);
    if (view === undefined || !view.reads.includes(relation.oid)) continue;
    const text = readView({ ...ddl.plan, catalog }, view.query);
    if (text === undefined) continue;
    const changed = text.ranges.filter(
      ([range, oid]) => oid === relation.oid && keepNames(text.node, range, old.columns, relation.columns),
    );
    const query = changed.length === 0 ? view.query : { ...view.query, sql: textOfNode(text.node) };
    if (query !== view.query) change.put(withQuery(object, query));
    readers.push({ name: object.name, query });
  }
  // `(t).b` names a field of the row type, which an alias list cannot rename.
  const broken = readers.find(({ query }) => readView(ddl.plan, query) === undefined);
  if (broken === undefined) return;
  throw notSupported(`this change of the columns of ${relation.name} under the view ${broken.name}`).with({
    hint: "Nothing was changed. Drop the view, and recreate it afterwards.",
  });
}

/** The same for bodies in the standard's syntax. The target of a change has no alias list. Fails with 0A000. */
function adaptRoutines(ddl: DdlContext, before: Catalog, old: Table | View, relation: Table | View): void {
  const meaningOf = (texts: readonly BodyText[]): string =>
    JSON.stringify(texts.map(({ isValid, dependencies }) => isValid && dependencies));
  for (const routine of possibleReaders(ddl, old)) {
    const [texts, body] = [readBody({ ...ddl.plan, catalog: before }, routine), routine.standardBody];
    if (body === undefined || texts.some(({ isValid }) => !isValid)) continue;
    const statements = texts.map(({ node, ranges }) => {
      for (const [range, oid] of ranges) if (oid === old.oid) keepNames(node, range, old.columns, relation.columns);
      return textOfNode(body.form === "return" ? (firstTarget(node) ?? node) : node);
    });
    const adapted = { ...routine, standardBody: { ...body, statements } };
    if (statements.some((sql, i) => sql !== body.statements[i])) ddl.change.put(adapted);
    if (meaningOf(readBody(ddl.plan, adapted)) === meaningOf(texts)) continue;
    throw notSupported(`this change of the columns of ${relation.name} under the routine ${routine.name}`).with({
      hint: "Nothing was changed. Drop the routine, and recreate it afterwards.",
    });
  }
}

/** Gives `range` the alias list that it needs for the columns `after`. Returns false if it already has that list. */
function keepNames(query: Node, range: RangeVar, before: Columns, after: Columns): boolean {
  const listed = namesOf(range.alias?.colnames);
  const known = new Map(before.map(({ number, name }, i) => [number, listed[i] ?? name]));
  // A new column must not take a name that means something else.
  const taken = new Set(after.flatMap(({ number }) => known.get(number) ?? []));
  const bare = bareNames(query);
  const names = after.map(({ number, name }) => {
    let free = known.get(number);
    if (free !== undefined) return free;
    free = bare === "any" ? `${name.slice(0, 12)}_${range.location ?? 0}_${number}` : name;
    for (let n = 1; taken.has(free) || (bare !== "any" && bare.has(free)); n++) free = `${name.slice(0, 12)}_${n}`;
    taken.add(free);
    return free;
  });
  const list = names.slice(0, names.findLastIndex((name, i) => name !== after[i]?.name) + 1);
  if (JSON.stringify(list) === JSON.stringify(listed)) return false;
  const aliasname = range.alias?.aliasname ?? range.relname ?? "";
  if (range.alias === undefined) withoutSchema(query, aliasname);
  range.alias = list.length === 0 ? { aliasname } : { aliasname, colnames: list.map((sval) => ({ String: { sval } })) };
  return true;
}

/** Returns the unqualified column names, or `any` if there is a NATURAL join, which uses all columns. */
function bareNames(query: Node): ReadonlySet<string> | "any" {
  const names = new Set<string>();
  const natural: Node[] = [];
  visit(query, (node) => {
    const join = as(node, "JoinExpr");
    if (join?.isNatural === true) natural.push(node);
    const fields = as(node, "ColumnRef")?.fields;
    for (const name of namesOf(fields?.length === 1 ? fields : join?.usingClause)) names.add(name);
  });
  return natural.length > 0 ? "any" : names;
}

/** `public.t.a` becomes `t.a`, because an alias has no schema. */
function withoutSchema(query: Node, table: string): void {
  visit(query, (node) => {
    const column = as(node, "ColumnRef");
    const fields = column?.fields ?? [];
    if (column !== undefined && as(fields.at(-2), "String")?.sval === table) column.fields = fields.slice(-2);
  });
}
