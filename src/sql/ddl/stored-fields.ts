/**
 * Stored SQL that uses the columns of a table or view as the fields of its row type, or the attributes of a composite
 * type. Unlike a relation in FROM (`view-columns.ts`), such text is not adapted when the columns change.
 *
 * stored-sql/same-fields. After a change of columns or attributes, all stored SQL still binds, and that of other
 *     objects uses the same ones. Otherwise the statement fails.
 *
 * A view has `SELECT a FROM f()`, and `f` returns `SETOF t`. Without this rule it would fail after `RENAME a TO old`,
 * and return the values of another column after `ADD a`.
 */
import type { Catalog } from "../catalog/catalog.ts";
import { changedSince } from "../catalog/catalog-indexes.ts";
import { possibleUsers } from "../catalog/name-mentions.ts";
import type { CatalogObject, Column, Oid, StoredExpression } from "../catalog/relation.ts";
import type { PlanContext } from "../query/query-plan.ts";
import { notSupported } from "../sql-error.ts";
import { as, nameOf, visit } from "../syntax/node-tag.ts";
import { parseStatements } from "../syntax/parse-statement.ts";
import type { DdlContext } from "./ddl-context.ts";
import { containsAny, rowTypeOf } from "./row-type-uses.ts";
import { withOwnNames } from "./stored-references.ts";
import { bindSql, type SqlOwner, statementText, storedSqlOf } from "./stored-sql.ts";

type Field = Pick<Column, "number" | "name" | "type">;

function fieldsOf(object: CatalogObject | undefined): readonly Field[] {
  if (object?.kind === "table" || object?.kind === "view") return object.columns;
  return object?.kind === "composite" ? (object.fields ?? []).map((field, i) => ({ ...field, number: i + 1 })) : [];
}

const shapeOf = (object: CatalogObject): string =>
  JSON.stringify(fieldsOf(object).map(({ number, name, type }) => [number, name, type]));

function typesOf(object: CatalogObject): readonly Oid[] {
  if (object.kind === "routine") return [object.resultType, ...object.parameters.map(({ type }) => type)];
  return [object.oid, ...fieldsOf(object).map(({ type }) => type)];
}

/** stored-sql/same-fields. Fails with 0A000. */
export function checkFieldsKept(ddl: DdlContext, before: Catalog): void {
  const after = ddl.change.catalog;
  const changed = changedSince(before, after).filter((object) => {
    const old = before.objectOf(object.oid);
    return old !== undefined && shapeOf(old) !== shapeOf(object);
  });
  const [first] = changed;
  if (first === undefined) return;
  for (const object of changed) checkRowNamesKept(before.objectOf(object.oid) ?? object, object);
  const oids = new Set(changed.map(({ oid }) => oid));
  const rowTypes = new Set(changed.map(rowTypeOf));
  const objects = possibleUsers(after, changed);
  // SQL gets such a row only from an object that it names or belongs to.
  const sources = new Set(
    objects.filter((it) => typesOf(it).some((type) => containsAny(after.types.byOid(type), rowTypes))),
  );
  const names = [...new Set([...changed, ...sources].map(({ name }) => name.replaceAll('"', '""')))];
  for (const object of objects) {
    const old = before.objectOf(object.oid);
    if (old === undefined) continue;
    const isChanged = oids.has(object.oid);
    const texts = storedSqlOf(object).filter(
      ([{ sql }]) => (sources.has(object) && !isChanged) || names.some((it) => sql.includes(it)),
    );
    // The statement may have added or changed the SQL of a changed object, which only has to bind.
    const isBound = (it: (typeof texts)[number]): boolean => bindSql(withOwnNames(ddl.plan), ...it) !== undefined;
    if (texts.length === 0 || (isChanged && texts.every(isBound))) continue;
    const known = storedSqlOf(old).map((it) => usesOf({ ...ddl.plan, catalog: before }, after, oids, it));
    const isKept = isChanged
      ? known.includes(undefined)
      : texts.every((it) => known.includes(usesOf(ddl.plan, before, oids, it)));
    if (isKept) continue;
    const user = `${object.kind === "table" ? "a definition of" : `the ${object.kind}`} ${object.name}`;
    throw notSupported(`this change of the columns of ${first.name} under ${user}`).with({
      detail: "Its stored SQL would become invalid, or use another column.",
      hint: "Nothing was changed. Drop that definition, and recreate it afterwards.",
    });
  }
}

/** A new column `t` would take the place of the whole row in `CHECK (t IS NOT NULL)`, as would `old` in a trigger. */
function checkRowNamesKept(old: CatalogObject, object: CatalogObject): void {
  const hasColumn = (holder: CatalogObject, name: string): boolean => fieldsOf(holder).some((it) => it.name === name);
  const usesName = (holder: CatalogObject, name: string): boolean =>
    storedSqlOf(holder).some(([{ sql }, { table, part }]) => {
      // In a subquery of a policy, the name may be that of another table's column.
      if (table === undefined || (part === "policy" && /\bselect\b/i.test(sql))) return false;
      const names: string[] = [];
      visit(parseStatements(`select ${sql}`)[0]?.node, (node) => {
        const fields = as(node, "ColumnRef")?.fields;
        if (fields?.length === 1) names.push(nameOf(fields[0]));
      });
      return names.includes(name);
    });
  const taken = [object.name, "old", "new"].find(
    (name) => hasColumn(object, name) && !hasColumn(old, name) && usesName(old, name) && usesName(object, name),
  );
  if (taken === undefined) return;
  throw notSupported(`this change of the columns of ${object.name} under a definition of it`).with({
    detail: `The definition uses "${taken}" for the whole row, and would then use the new column.`,
    hint: "Nothing was changed. Recreate that definition with .* after the name.",
  });
}

/** The fields of the objects `changed` that the text uses, for comparison with those in the catalog `other`. */
function usesOf(
  context: PlanContext,
  other: Catalog,
  changed: ReadonlySet<Oid>,
  [stored, owner]: readonly [StoredExpression, SqlOwner],
): string | undefined {
  const used: (readonly [Oid, number])[] = [];
  // A new field that takes a name from an outer query or a parameter changes the depth at which that name is found.
  const depths: number[] = [];
  const own = statementText(context, stored, owner);
  const tracking: PlanContext = {
    ...context,
    onColumn({ tableOid, columnNumber }, text) {
      if (text === own && changed.has(tableOid)) used.push([tableOid, columnNumber]);
    },
    onDepth(depth, text) {
      if (text === own) depths.push(depth);
    },
  };
  if (bindSql(tracking, stored, owner) === undefined) return undefined;
  const fieldIn = (catalog: Catalog, [oid, number]: readonly [Oid, number]): Field | undefined =>
    fieldsOf(catalog.objectOf(oid)).find((field) => field.number === number);
  // A `*` in a policy uses all columns, and so does a whole row in a routine. But NATURAL must not use a new one.
  const isExact = (owner.part !== "policy" && owner.body === undefined) || /\bnatural\b/i.test(stored.sql);
  return JSON.stringify([
    depths,
    isExact
      ? used.map((it) => [...it, fieldIn(context.catalog, it)?.type])
      : used.filter((it) => fieldIn(other, it) !== undefined),
  ]);
}
