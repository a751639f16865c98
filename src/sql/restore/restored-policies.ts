/**
 * The row security policies of a restored table, which may have a new name.
 *
 * restored-policy/same-references. A name that refers to the policy's row, or to a table that is restored, follows the
 *     new name. All others keep their meaning, or the restore fails.
 *
 * Example: a subquery on `members m` has the condition `m.tenant = docs.tenant`. If `docs` were restored as `m`, this
 * would become `m.tenant = m.tenant`, and admit every row.
 */
import type { Oid, StoredExpression, Table } from "../catalog/relation.ts";
import { resolvePolicy } from "../ddl/privileges/policies.ts";
import { followRelationText, rewritten } from "../ddl/stored-names.ts";
import { withOwnNames } from "../ddl/stored-references.ts";
import { parseStored } from "../query/bind/stored-expressions.ts";
import type { PlanContext } from "../query/query-plan.ts";
import { as, visit } from "../syntax/node-tag.ts";

/** A table in the catalog of the backup, or in the receiving one. */
export interface PolicyTable {
  readonly context: PlanContext;
  readonly table: Table;
  /** The names of the restored objects, by their OIDs in this catalog. */
  readonly names: ReadonlyMap<Oid, string>;
}

/** Returns undefined if a name would refer to something else. Fails with an SqlError if the text cannot be bound. */
export function restoredCondition(
  stored: StoredExpression,
  before: PolicyTable,
  after: PolicyTable,
): StoredExpression | undefined {
  const { catalog } = before.context;
  const { ownRows, relations, meaning } = referencesOf(stored, before);
  const now = rewritten(stored, "expression", (node) => {
    const column = as(node, "ColumnRef");
    if (column?.fields !== undefined && ownRows.has(column.location ?? -1)) {
      if (after.table.name === before.table.name) return false;
      column.fields = [{ String: { sval: after.table.name } }, ...column.fields.slice(1).slice(-1)];
      return true;
    }
    const range = as(node, "RangeVar");
    if (range === undefined) return followRelationText(node, catalog, stored.searchPath, before.names);
    const relation = catalog.tableOf(relations.get(range.location) ?? 0);
    const name = relation && before.names.get(relation.oid);
    if (relation === undefined || name === undefined || name === relation.name) return false;
    range.alias ??= { aliasname: relation.name };
    [range.schemaname, range.relname] = [catalog.schemaOf(relation.schema)?.name ?? "", name];
    return true;
  });
  return referencesOf(now, after).meaning === meaning ? now : undefined;
}

interface References {
  /** The locations of the references that name the policy's table. */
  readonly ownRows: ReadonlySet<number>;
  /** By location. */
  readonly relations: ReadonlyMap<number | undefined, Oid>;
  /** Equal in two catalogs if each name refers to the corresponding object. */
  readonly meaning: string;
}

function referencesOf({ sql, searchPath }: StoredExpression, { context, table, names }: PolicyTable): References {
  const { node, text } = parseStored(sql);
  const own = withOwnNames({ ...context, searchPath });
  const { columns, ownRows, relations: ranges } = resolvePolicy(own, table, node, text);
  const relations = new Map<number | undefined, Oid>();
  const meaning: unknown[] = [];
  visit(node, (inner) => {
    const location = as(inner, "ColumnRef")?.location;
    if (location !== undefined) meaning.push([ownRows.has(location), columns.get(location)?.isOwn === true]);
    const range = as(inner, "RangeVar");
    const oid = range && ranges.get(range);
    if (range === undefined || oid === undefined) return;
    relations.set(range.location, oid);
    meaning.push(names.get(oid) ?? false);
  });
  return { ownRows, relations, meaning: JSON.stringify(meaning) };
}
