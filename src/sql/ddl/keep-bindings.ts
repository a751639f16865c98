/**
 * Gives stored SQL its bindings (`catalog/bindings.ts`), at the end of a DDL statement.
 *
 * bindings/before-change. Text without bindings means what it did when it was stored. So it gets them before a
 *     statement that may affect it, in the catalog before that statement.
 * bindings/or-rejected. A statement fails if stored SQL would become invalid or mean something else. That is rare:
 *     `ROW(1, 2)::pair` needs two attributes.
 * bindings/not-for-older-nodes. Below cluster version 3 they last only for the statement, because an older node would
 *     ignore them. Text that would mean something else without them is printed with the current names.
 * bindings/no-newer-sql. Below cluster version 3, stored SQL cannot use what PostgreSQL 16 and later have added,
 *     because an older node could not run it.
 * bindings/fixed-literals. A literal means the same in every session: `'2020-01-01'` as a timestamptz is stored as
 *     `'2020-01-01 00:00:00+00'`, and `'now'` as the time of the statement. Otherwise sessions in different time zones
 *     would disagree on which rows a partial index contains.
 */
import { type Bindings, usedOids } from "../catalog/bindings.ts";
import type { CatalogVersion } from "../catalog/catalog-version.ts";
import type { Catalog, CatalogIndex } from "../catalog/catalog.ts";
import { partsOf } from "../catalog/descriptor-parts.ts";
import { affectedSince, namesOf } from "../catalog/name-mentions.ts";
import { checkNewerBuiltins } from "../catalog/newer-builtins.ts";
import type { CatalogObject, Column, StoredExpression, UserType } from "../catalog/relation.ts";
import { ownSearchObjects } from "../catalog/text-search.ts";
import { qualifiedName } from "../definitions/sql-names.ts";
import type { Literal, PlanContext } from "../query/query-plan.ts";
import { hasState, notSupported, SqlError } from "../sql-error.ts";
import { as } from "../syntax/node-tag.ts";
import { rewrittenText } from "../syntax/stored-text.ts";
import { hasPart } from "../values/domain-type.ts";
import type { SqlEnvironment } from "../values/sql-environment.ts";
import { baseTypeOf, type SqlType } from "../values/sql-type.ts";
import type { DdlContext } from "./ddl-context.ts";
import {
  bindingsOf,
  dependenciesOf,
  meaningOf,
  record,
  type Recording,
  withExactText,
  withoutBindings,
} from "./stored-bindings.ts";
import { isStatement, mapStoredSql, type SqlOwner, storedSqlOf } from "./stored-sql.ts";

/** A restore has only this. */
type Context = Pick<DdlContext, "change" | "plan"> & Partial<Pick<DdlContext, "pace">>;

/** sql-budget/time-slice: for one character of stored SQL. */
const CHARACTER_WORK = 200;

const byUnbound: CatalogIndex = (object) => (partsOf(object).texts.some((it) => it.bindings === undefined) ? [""] : []);

const columnsOf = (
  object: CatalogObject | undefined,
): readonly Pick<Column, "name" | "type" | "typmod" | "collation">[] =>
  object !== undefined && "columns" in object
    ? object.columns
    : object?.kind === "composite"
      ? (object.fields ?? [])
      : [];

/** What a name in SQL can resolve to, apart from indexes. */
function shapeOf(object: CatalogObject): string {
  const { labels, droppedFields } = object as Partial<UserType>;
  const columns = columnsOf(object).map((it) => [
    it.name,
    it.type,
    it.typmod,
    it.collation,
    "number" in it && it.number,
  ]);
  return JSON.stringify([
    object.name,
    droppedFields,
    "schema" in object && object.schema,
    columns,
    labels,
    object.kind === "routine" && object.parameters,
  ]);
}

/** Stored SQL before and after the statement. */
interface Kept {
  readonly name: string;
  readonly was: readonly [StoredExpression, SqlOwner];
  readonly is: readonly [StoredExpression, SqlOwner];
}

/** Fails with 0A000 (bindings/or-rejected). */
export async function keepBindings(ddl: Context, before: CatalogVersion): Promise<void> {
  const { change } = ddl;
  const changes = change.catalog.changesSince(before).flatMap(([old, now]) => (now === undefined ? [] : { old, now }));
  const isReshaped = changes.some(({ old, now }) => old !== undefined && shapeOf(old) !== shapeOf(now));
  const hasNewNames = (): boolean => changes.some(({ old, now }) => namesIn(old) !== namesIn(now));
  const affectsOthers = isReshaped || (before.has(byUnbound, "") && hasNewNames());
  const affected = affectsOthers ? affectedSince(before, change.catalog) : [];
  const earlier = { ...ddl.plan, catalog: before };
  const bound: CatalogObject[] = [];
  const doubtful: Kept[] = [];
  for (const object of new Set([...changes.map(({ now }) => now), ...affected])) {
    const { texts } = partsOf(object);
    if (!texts.some(({ bindings }) => isReshaped || bindings === undefined)) continue;
    const old = before.objectOf(object.oid);
    const oldOwners = new Map(old && storedSqlOf(old).map(([stored, owner]) => [keyOf(stored, owner), owner]));
    const now = mapStoredSql(object, (stored, owner) => {
      const was = oldOwners.get(keyOf(stored, owner));
      if (stored.bindings === undefined && (was === undefined || isRetyped(was, owner)))
        return withNewBindings(ddl, before, stored, owner);
      if (was === undefined || !affectsOthers) return stored;
      const kept = withRenamedColumns(withBindings(earlier, stored, was), was, owner); // bindings/before-change
      if (kept.bindings === undefined || (isReshaped && !isIndependent(before, kept.bindings)))
        doubtful.push({ name: object.name, was: [stored, was], is: [kept, owner] });
      return kept;
    });
    if (now !== object) bound.push(now);
    await ddl.pace?.(workFor(texts));
  }
  const { isUpgraded } = change.store;
  if (isUpgraded) change.put(...bound);
  const plan = isUpgraded ? ddl.plan : { ...ddl.plan, catalog: change.catalog.withUncommitted(bound) };
  // Only now, because a routine that changes a table also binds the checks of that table.
  for (const { name, was, is } of doubtful) {
    const meaning = meaningOf(earlier, ...was);
    if (
      meaning !== undefined &&
      (meaning !== meaningOf(plan, ...is) || !keepsAttributes(earlier, plan.catalog, ...was))
    )
      throw rejection(name);
    await ddl.pace?.(workFor([was[0]]));
  }
  if (!isUpgraded) await putWithoutBindings(ddl, plan, [...changes.map(({ now }) => now), ...bound]);
}

/** bindings/not-for-older-nodes. The catalog of `plan` has the objects with their bindings. */
async function putWithoutBindings(ddl: Context, plan: PlanContext, objects: readonly CatalogObject[]): Promise<void> {
  const { catalog } = plan;
  // A printed text also names the types of implicit casts.
  const usesOf = (stored: StoredExpression, owner: SqlOwner): string =>
    [...new Set(dependenciesOf(plan, stored, owner).map(({ oid }) => oid))]
      .filter((oid) => catalog.types.byOid(oid) === undefined)
      .sort((a, b) => a - b)
      .join();
  for (const oid of new Set(objects.map((it) => it.oid))) {
    const object = catalog.objectOf(oid) as CatalogObject; // none of them was dropped
    const plain = mapStoredSql(object, (stored, owner) => {
      if (stored.bindings === undefined) return stored;
      const text = withoutBindings(plan, stored, owner);
      if (meaningOf(plan, text, owner) !== undefined && usesOf(text, owner) === usesOf(stored, owner)) return text;
      throw rejection(object.name, true);
    });
    if (plain === object) continue;
    if (JSON.stringify(plain) !== JSON.stringify(ddl.change.catalog.objectOf(oid))) ddl.change.put(plain);
    await ddl.pace?.(workFor(partsOf(plain).texts));
  }
}

const workFor = (texts: readonly StoredExpression[]): number =>
  CHARACTER_WORK * texts.reduce((sum, { sql }) => sum + sql.length, 0);

const namesIn = (object: CatalogObject | undefined): string =>
  object === undefined
    ? ""
    : namesOf(object)
        .map(({ name }) => name)
        .join();

const keyOf = (stored: StoredExpression, { part, column }: SqlOwner): string =>
  JSON.stringify([stored.sql, stored.searchPath, stored.bindings, part, column?.number]);

/** ALTER COLUMN … TYPE has removed the bindings of the expressions that read the column. */
const isRetyped = ({ table: old }: SqlOwner, { table }: SqlOwner): boolean =>
  table?.columns.some((now) => old?.columns.some((it) => it.number === now.number && it.type !== now.type)) === true;

/** Most expressions use only built-in objects, single columns of their row, and sequences. */
const isIndependent = (catalog: Catalog, bindings: Bindings): boolean =>
  bindings.row?.table === undefined && usedOids(bindings).every((oid) => catalog.objectOf(oid)?.kind === "sequence");

/** An attribute has no number, so stored SQL is bound to its position. */
function keepsAttributes(earlier: PlanContext, after: Catalog, stored: StoredExpression, owner: SqlOwner): boolean {
  return dependenciesOf(earlier, stored, owner).every(({ oid, column = 0 }) => {
    const [old, now] = [earlier.catalog, after].map((it) => it.objectOf(oid));
    if (old?.kind !== "composite" || now?.kind !== "composite" || column === 0) return true;
    const [was, is] = [old.fields?.[column - 1], now.fields?.[column - 1]];
    const isRenamed = old.droppedFields === now.droppedFields && old.fields?.length === now.fields?.length;
    return JSON.stringify(isRenamed ? { ...was, name: is?.name } : was) === JSON.stringify(is);
  });
}

function rejection(name: string, needsUpgrade = false): SqlError {
  const detail = "Its stored SQL would become invalid, or refer to something else.";
  const next = needsUpgrade ? "Finalize the upgrade of the cluster first, or drop" : "Drop";
  const hint = `Nothing was changed. ${next} that definition, and recreate it afterwards.`;
  const when = needsUpgrade ? " before cluster version 3" : "";
  return notSupported(`this change under a definition of "${name}"${when}`).with({ detail, hint });
}

/** Text that cannot be bound stays without bindings. */
export function withBindings(context: PlanContext, stored: StoredExpression, owner: SqlOwner): StoredExpression {
  if (stored.bindings !== undefined) return stored;
  const recording = record(context, stored, owner);
  return recording.error === undefined
    ? { ...stored, bindings: bindingsOf(context, stored, owner, recording) }
    : stored;
}

function withRenamedColumns(stored: StoredExpression, { table: old }: SqlOwner, { table }: SqlOwner): StoredExpression {
  const { bindings } = stored;
  if (bindings?.row === undefined || old?.columns === table?.columns) return stored;
  const columns = bindings.row.columns.map(([written, name]) => {
    const number = old?.columns.find((it) => it.name === name)?.number;
    return [written, table?.columns.find((it) => it.number === number)?.name ?? name] as const;
  });
  if (columns.every(([, name], i) => name === bindings.row?.columns[i]?.[1])) return stored;
  return { ...stored, bindings: { ...bindings, row: { ...bindings.row, columns } } };
}

/**
 * For the text of this statement. A new view or routine does not find itself if its name meant something `before`, but
 * the expressions of a new table do.
 */
export function withNewBindings(
  ddl: Context,
  before: Catalog,
  given: StoredExpression,
  owner: SqlOwner,
): StoredExpression {
  const { plan, change } = ddl;
  // The most common defaults name nothing.
  if (/^(?:\d+|true|false)$/.test(given.sql))
    return change.store.isUpgraded ? { ...given, bindings: { path: [] } } : given;
  const contexts = [{ ...plan, catalog: before }, plan];
  if (plan.catalog.tableOf(owner.table?.oid ?? 0) !== undefined) contexts.reverse();
  for (const context of contexts) {
    const recording = record(context, given, owner);
    if (recording.error !== undefined) continue;
    const { recorder, literals } = recording;
    if (recorder.hidingRoutine !== undefined) {
      throw notSupported(`a stored call of ${recorder.hidingRoutine} that hides the built-in function`, {
        hint: "Qualify the function with its schema, or with pg_catalog.",
      });
    }
    checkNewerBuiltins(change.store, recorder.newerSql); // bindings/no-newer-sql
    const sql = withFixedLiterals(plan, given.sql, owner, literals);
    if (sql !== given.sql) return withBindings(context, { ...given, sql }, owner);
    return { ...given, bindings: bindingsOf(context, given, owner, recording) };
  }
  return given;
}

/** bindings/fixed-literals */
function withFixedLiterals(
  { catalog, environment }: PlanContext,
  sql: string,
  owner: SqlOwner,
  literals: Recording["literals"],
): string {
  const all = [...(literals?.values() ?? [])];
  // Roles belong to the cluster, so nothing could depend on them.
  if (all.some(({ type }) => type.name === "regrole"))
    throw new SqlError("0A000", "constant of the type regrole cannot be used here");
  const mayVary = (type: SqlType, text: string): boolean =>
    // With the IntervalStyle sql_standard, a leading minus applies to all fields.
    hasPart(type, (it) => dependsOnSettings(it) || (it.category === "T" && text.includes("-")));
  if (!all.some(({ type }) => mayVary(type, sql) || isSearchType(type))) return sql;
  return rewrittenText(sql, isStatement(owner) ? "statement" : "expression", (node) => {
    const { sval: constant, location } = as(node, "A_Const") ?? {};
    const [literal, text] = [literals?.get(location), constant?.sval];
    if (constant === undefined || literal === undefined || text === undefined) return false;
    const { type, value } = literal;
    // Without bindings, such a name is looked up with the search path of the session.
    const own = isSearchType(type) ? ownSearchObjects(catalog).find(({ oid }) => oid === value) : undefined;
    if (own !== undefined)
      constant.sval = qualifiedName([catalog.schemaOf(own.schema)?.name ?? "pg_catalog", own.name]);
    else if (mayVary(type, text)) constant.sval = parsableText(literal, withExactText(environment));
    return constant.sval !== text;
  });
}

const isSearchType = ({ name }: SqlType): boolean => name === "regconfig" || name === "regdictionary";

const dependsOnSettings = (type: SqlType): boolean => type.category === "D" || baseTypeOf(type).hasStableText === true;

/** Input rejects an offset of 16 hours or more, which a session can have. Fails with 22009 for a `timetz` with one. */
function parsableText({ type, value }: Literal, environment: SqlEnvironment): string {
  const text = type.textOf(value, environment);
  try {
    type.parse(text, -1, environment);
    return text;
  } catch (error) {
    if (!hasState(error, "22009") || environment.settings.timeZone === "UTC") throw error;
    return parsableText({ type, value }, { ...environment, settings: { ...environment.settings, timeZone: "UTC" } });
  }
}
