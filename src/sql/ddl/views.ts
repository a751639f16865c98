/**
 * CREATE VIEW.
 * Source  PostgreSQL 15, DefineView() and checkViewColumns() in src/backend/commands/view.c.
 */

import type { Node, ViewStmt } from "@pgsql/types";
import { collationById } from "../catalog/collations.ts";
import { type CollationId, isTemporary, type View } from "../catalog/relation.ts";
import { spend, withinSteps } from "../query/bound/planning-steps.ts";
import { planQuery } from "../query/plan-query.ts";
import type { StarColumn } from "../query/query-plan.ts";
import { whyNotUpdatable } from "../query/view-targets.ts";
import { notSupported } from "../sql-error.ts";
import { as, namesOf } from "../syntax/node-tag.ts";
import { isUnknownType } from "../values/sql-type.ts";
import type { DdlContext } from "./ddl-context.ts";
import { checkRowTypeUnused, containsRow } from "./row-type-uses.ts";
import { withParameters } from "./storage-options.ts";

export function createView(ddl: DdlContext, statement: ViewStmt): string {
  const { view: name, query, aliases, replace } = statement;
  if (query === undefined || !("SelectStmt" in query)) throw notSupported("a view that is not a query");
  const plain = name?.relname ?? "";
  const stars = new Map<object, readonly StarColumn[]>();
  const onStar = (star: object, found: readonly StarColumn[]): void => void stars.set(star, found);
  const plan = planQuery(query.SelectStmt, ddl.text, { ...ddl.plan, onStar });
  if (plan.parameterTypes.length > 0) throw ddl.error("42P02", "there is no parameter $1");
  const isDemoted =
    name?.relpersistence !== "t" && plan.reads.some((oid) => isTemporary(ddl.change.catalog.objectOf(oid) ?? { oid }));
  if (isDemoted) ddl.notice("00000", `view "${plain}" will be a temporary view`);
  const schema = ddl.schemaOfRelation(isDemoted ? { ...name, relpersistence: "t", location: -1 } : name);
  const names = namesOf(aliases);
  if (names.length > plan.columns.length)
    throw ddl.error("42601", "CREATE VIEW specifies more column names than columns");
  for (const [i, { name: own, type }] of plan.columns.entries()) {
    if ((type.element ?? type).kind === "pseudo" && !isUnknownType(type))
      throw ddl.error("42P16", `column "${names[i] ?? own}" has pseudo-type ${type.sqlName}`);
  }
  const columns = plan.columns.map((column, i) => ({
    number: i + 1,
    name: names[i] ?? column.name,
    type: isUnknownType(column.type) ? 25 : column.type.oid,
    typmod: column.typmod,
    collation: column.type.collationUse?.collation.id,
  }));
  for (const [i, column] of columns.entries()) {
    if (columns.findIndex((other) => other.name === column.name) !== i) {
      throw ddl.error("42701", `column "${column.name}" specified more than once`);
    }
  }
  const before = ddl.change.catalog.relation(plain, [schema.name]);
  if (before !== undefined || ddl.isTaken(schema, plain)) {
    if (replace !== true) throw ddl.error("42P07", `relation "${plain}" already exists`);
    if (before !== undefined) ddl.authority.requireOwner(before);
    if (before?.kind !== "view") throw ddl.error("42809", `"${plain}" is not a view`);
    checkColumns(ddl, before, columns);
  }
  ddl.checkNoType(schema, plain);
  const replaced = before?.kind === "view" ? before : undefined;
  const view: View = {
    ...withParameters("view", [...(statement.options ?? []), ...checkOptionOf(statement)]),
    ...commented(before?.comment),
    oid: before?.oid ?? ddl.change.newOid(),
    kind: "view",
    rowType: replaced?.rowType ?? ddl.change.newOid(),
    rowArrayType: replaced?.rowArrayType ?? ddl.change.newOid(),
    schema: schema.oid,
    name: plain,
    owner: before?.owner ?? ddl.user,
    ...(replaced?.ownerSerial !== undefined && { ownerSerial: replaced.ownerSerial }), // roles/owner-by-serial
    query: ddl.stored(withoutStars(query, stars)),
    columns: columns.map((column, i) => ({ ...replaced?.columns[i], ...column })),
    reads: plan.reads,
    ...(replaced?.triggers && { triggers: replaced.triggers }),
  };
  ddl.change.put(view);
  checkCheckOption(ddl, view);
  return "CREATE VIEW";
}

/** WITH CHECK OPTION is stored as a parameter, as in PostgreSQL. */
function checkOptionOf({ withCheckOption = "NO_CHECK_OPTION" }: ViewStmt): readonly Node[] {
  if (withCheckOption === "NO_CHECK_OPTION") return [];
  const sval = withCheckOption === "LOCAL_CHECK_OPTION" ? "local" : "cascaded";
  return [{ DefElem: { defname: "check_option", arg: { String: { sval } } } }];
}

export function checkCheckOption(ddl: DdlContext, view: View): void {
  if (view.parameters?.["check_option"] === undefined) return;
  const hint = whyNotUpdatable(ddl.binding(), view);
  if (hint === undefined) return;
  throw ddl.error("0A000", "WITH CHECK OPTION is supported only on automatically updatable views").with({ hint });
}

const commented = (comment: string | undefined): Pick<View, "comment"> => (comment === undefined ? {} : { comment });

/** Expands `*` and `(record).*`, so that columns added later do not become columns of the view, or fields of a ROW. */
export const withoutStars = <T>(node: T, stars: Stars): T => withinSteps(() => expanded(node, stars));

type Stars = ReadonlyMap<object, readonly StarColumn[]>;

function expanded<T>(node: T, stars: Stars): T {
  if (Array.isArray(node)) {
    return node.flatMap((item: unknown) => {
      const target = as(item as Node, "ResTarget");
      const value = target?.val ?? (item as Node); // the argument of ROW is no target
      const columns = stars.get(as(value, "ColumnRef") ?? as(value, "A_Indirection") ?? value);
      if (columns === undefined || isAmbiguous(columns)) return [expanded(item, stars)];
      const star = expanded(value, stars);
      // planning/work-spends-steps: each field repeats the whole expression of its record.
      if ("A_Indirection" in star) spend(columns.length * JSON.stringify(star).length);
      const values = columns.map((column) => referenceTo(column, expanded(star, stars)));
      return target === undefined ? values : values.map((val) => ({ ResTarget: { val } }));
    }) as T; // a list of the same kind of nodes
  }
  if (typeof node !== "object" || node === null) return node;
  return Object.fromEntries(Object.entries(node).map(([name, field]) => [name, expanded<unknown>(field, stars)])) as T;
}

/** Whether a reference could not tell two columns apart, as those of a subquery with `a.id` and `b.id`. */
const isAmbiguous = (columns: readonly StarColumn[]): boolean =>
  [...Map.groupBy(columns, ({ name }) => name).values()].some((same) => {
    const tables = new Set(
      same.map(({ schema, table }) => (table === undefined ? table : JSON.stringify([schema, table]))),
    );
    return same.length > 1 && (tables.size < same.length || tables.has(undefined));
  });

function referenceTo({ schema, table, name }: StarColumn, star: Node): Node {
  const fields = [schema, table, name].flatMap((sval) => (sval === undefined ? [] : { String: { sval } }));
  const record = as(star, "A_Indirection");
  if (record === undefined) return { ColumnRef: { fields } };
  return { A_Indirection: { ...record, indirection: [...(record.indirection ?? []).slice(0, -1), ...fields] } };
}

/**
 * In PostgreSQL, `name` and text that is derived from it have the collation "C", which `pg_dump` writes into the
 * placeholder of a view. Here they have the default collation, which has the same order.
 */
const mayBeThatOfName = (collation: CollationId): boolean => collation === "C" || collation === "default";

function checkColumns(ddl: DdlContext, before: View, columns: View["columns"]): void {
  if (columns.length < before.columns.length) throw ddl.error("42P16", "cannot drop columns from view");
  if (columns.some(({ type }) => containsRow(ddl, type, before)))
    throw ddl.error("42P16", `composite type ${before.name} cannot be made a member of itself`);
  if (columns.length > before.columns.length) checkRowTypeUnused(ddl, before, { isNullAdded: true });
  for (const [i, old] of before.columns.entries()) {
    const column = columns[i];
    if (column === undefined) return;
    if (column.name !== old.name) {
      throw ddl.error("42P16", `cannot change name of view column "${old.name}" to "${column.name}"`).with({
        hint: "Use ALTER VIEW ... RENAME COLUMN ... to change name of view column instead.",
      });
    }
    if (column.type === old.type && column.typmod === old.typmod) {
      const [was, is] = [old.collation ?? "default", column.collation ?? "default"];
      if (was === is || [was, is].every(mayBeThatOfName)) continue;
      const [from, to] = [was, is].map((id) => collationById(ddl.change.catalog, id).name);
      throw ddl.error(
        "42P16",
        `cannot change collation of view column "${old.name}" from "${from ?? ""}" to "${to ?? ""}"`,
      );
    }
    const { types } = ddl.change.catalog;
    const [from, to] = [types.byOid(old.type)?.nameWith(old.typmod), types.byOid(column.type)?.nameWith(column.typmod)];
    throw ddl.error("42P16", `cannot change data type of view column "${old.name}" from ${from ?? ""} to ${to ?? ""}`);
  }
}
