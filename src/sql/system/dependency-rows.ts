/** `pg_depend`, from the dependency graph of DDL. pg_dump orders its output by it. */
import type { Catalog } from "../catalog/catalog.ts";
import { notNullOid, partOid, relationOid, ruleOid } from "../catalog/derived-oids.ts";
import { isDomain } from "../catalog/domains.ts";
import { classOfPart } from "../catalog/operator-classes.ts";
import { accessMethodOf, type CollationId, type Index, type Table, type View } from "../catalog/relation.ts";
import { allDependencies, type DependencyRow, objectsWithin } from "../ddl/dependency-graph.ts";
import { dependenciesOf } from "../ddl/stored-bindings.ts";
import { stepsSpent, workSince } from "../query/bound/planning-steps.ts";
import type { PlanContext } from "../query/query-plan.ts";
import { requireType } from "../values/sql-type.ts";
import { operatorClassOid } from "./access-method-rows.ts";
import { LANGUAGES } from "./language-rows.ts";
import { type Address, addressOf, dependRow } from "./object-ids.ts";
import { planContextOf } from "./plan-context.ts";
import type { SystemCall, SystemPart, SystemRow } from "./system-part.ts";

const LETTERS: Readonly<Record<DependencyRow["type"], string>> = {
  normal: "n",
  auto: "a",
  internal: "i",
  extension: "e",
  partition: "P",
};

/** In PostgreSQL, the dependencies of an expression or a query belong to its row in `pg_attrdef` or `pg_rewrite`. */
function dependentOf(
  catalog: Catalog,
  { catalog: table, object, referenced, referencedCatalog }: DependencyRow,
): Address {
  const relation = table === "pg_class" ? catalog.relationOf(object.oid) : undefined;
  const column = relation?.kind === "table" ? relation.columns.find((it) => it.number === object.column) : undefined;
  if (column !== undefined && referenced.oid !== column.type && referenced.oid !== column.collation)
    return addressOf(catalog, "pg_attrdef", object); // of a generated column
  const hasRule = relation?.kind === "view" || (relation?.kind === "table" && relation.materialized !== undefined);
  return hasRule && referencedCatalog !== "pg_namespace"
    ? ["pg_rewrite", ruleOid(object.oid)]
    : addressOf(catalog, table, object);
}

/** A check depends on a column twice: as a constraint, and through its expression. */
const isCheckedColumn = (catalog: Catalog, { object, referenced, type }: DependencyRow): boolean =>
  type === "auto" &&
  (referenced.column ?? 0) > 0 &&
  catalog.tableOf(referenced.oid)?.constraints.find(({ oid }) => oid === object.oid)?.type === "check";

/** What DDL needs no dependency for, such as the rows that exist only in the system catalog (`derived-oids.ts`). */
function* derivedRows(context: PlanContext): Iterable<SystemRow> {
  const { catalog } = context;
  for (const object of catalog.objects()) {
    const { oid } = object;
    if (object.kind === "composite") yield dependRow(["pg_class", relationOid(catalog, oid)], ["pg_type", oid], "i");
    if (object.kind === "view" || (object.kind === "table" && object.materialized !== undefined))
      yield* viewRows(catalog, object);
    for (const i of (object.kind === "schema" && object.defaultAcls?.keys()) || [])
      yield dependRow(["pg_default_acl", partOid(oid, i)], ["pg_namespace", oid], "a");
    if (isDomain(object) && object.domain.isNotNull)
      yield dependRow(["pg_constraint", notNullOid(oid)], ["pg_type", oid], "a");
    if (object.kind === "routine" && object.language === "plpgsql")
      yield dependRow(["pg_proc", oid], ["pg_language", LANGUAGES.plpgsql], "n");
    if (object.kind === "table") yield* tableRows(context, object);
  }
}

function* viewRows(catalog: Catalog, { oid, columns }: Table | View): Iterable<SystemRow> {
  yield dependRow(["pg_rewrite", ruleOid(oid)], ["pg_class", oid], "i");
  for (const { number, type, collation } of columns) {
    if (catalog.types.byOid(type)?.schema !== "pg_catalog")
      yield dependRow(["pg_class", oid, number], ["pg_type", type], "n");
    yield* collationRows(catalog, ["pg_class", oid, number], collation);
  }
}

const collationRows = (catalog: Catalog, from: Address, id: CollationId | undefined): readonly SystemRow[] =>
  typeof id === "number" && catalog.objectOf(id) !== undefined ? [dependRow(from, ["pg_collation", id], "n")] : [];

function* tableRows(context: PlanContext, table: Table): Iterable<SystemRow> {
  const { oid, columns, indexes, constraints, triggers = [], partitioning } = table;
  const own: Address = ["pg_class", oid];
  const keyColumns = (partitioning?.key ?? []).flatMap(
    ({ column, expression }) =>
      column ??
      dependenciesOf(context, expression, { table }).flatMap((it) => (it.oid === oid ? (it.column ?? []) : [])),
  );
  for (const column of new Set(keyColumns)) yield dependRow(["pg_class", oid, column], own, "i");
  for (const { number, generated } of columns)
    if (generated !== undefined) yield dependRow(["pg_attrdef", partOid(oid, number)], ["pg_class", oid, number], "i");
  const copies = {
    pg_class: indexes,
    pg_constraint: constraints.filter((it) => it.type !== "check"),
    pg_trigger: triggers,
  };
  for (const [name, parts] of Object.entries(copies)) {
    for (const { oid: part, inheritedFrom } of parts) {
      if (inheritedFrom === undefined) continue;
      yield dependRow([name, part], [name, inheritedFrom], "P");
      yield dependRow([name, part], own, "S");
    }
  }
  for (const index of indexes) yield* indexRows(context.catalog, table, index);
  for (const { oid: trigger, constraint } of triggers) {
    if (constraint === undefined) continue;
    yield dependRow(["pg_constraint", constraint.oid], own, "a");
    yield dependRow(["pg_constraint", constraint.oid], ["pg_trigger", trigger], "i");
  }
}

function* indexRows(catalog: Catalog, table: Table, index: Index): Iterable<SystemRow> {
  const { key, included } = index;
  const own: Address = ["pg_class", index.oid];
  const hasConstraint = table.constraints.some((it) => "index" in it && it.index === index.oid);
  if (!hasConstraint && included.length === 0 && key.every(({ column }) => column === undefined))
    yield dependRow(own, ["pg_class", table.oid], "a");
  for (const part of key) {
    const collation = part.collation ?? table.columns.find(({ number }) => number === part.column)?.collation;
    yield* collationRows(catalog, own, collation);
    const method = accessMethodOf(index);
    if (classOfPart(method, part, requireType(catalog.types, part.type))?.extension !== undefined)
      yield dependRow(own, ["pg_opclass", operatorClassOid(catalog, method, part)], "n");
  }
}

/** `derivedRows` has PostgreSQL's form of these: the copies in a partition, and an index's need for an extension. */
const isReplaced = ({ type, referencedCatalog }: DependencyRow): boolean =>
  type === "partition" || (type === "normal" && referencedCatalog === "pg_extension");

/** Binding stored SQL needs a session, but the result depends only on the catalog. */
const cache = new WeakMap<Catalog, readonly SystemRow[]>();

/** Binding one object, apart from its planning steps. */
const OBJECT_WORK = 20_000;

/** Binds the objects in time slices. `objectsWithin` keeps the results. */
async function bindObjects({ catalog, execution }: SystemCall): Promise<void> {
  const [context, { budget }] = [planContextOf(execution), execution.environment];
  for (const object of catalog.objects()) {
    const since = stepsSpent();
    objectsWithin(object, context);
    budget.spend(OBJECT_WORK + workSince(since));
    if (!budget.isDue) continue;
    execution.check?.();
    await execution.pause?.();
  }
}

function graphRows(catalog: Catalog, dependency: DependencyRow): readonly SystemRow[] {
  const { referenced, referencedCatalog, type } = dependency;
  if (isReplaced(dependency)) return [];
  // The graph finds a composite type for the OID of its attribute.
  const table = referenced.column === undefined ? referencedCatalog : "pg_class";
  const own = dependRow(dependentOf(catalog, dependency), addressOf(catalog, table, referenced), LETTERS[type]);
  return isCheckedColumn(catalog, dependency) ? [own, { ...own, deptype: "n" }] : [own];
}

async function dependencyRows(call: SystemCall): Promise<readonly SystemRow[]> {
  const { catalog, execution } = call;
  if (!cache.has(catalog)) await bindObjects(call);
  return cache.getOrInsertComputed(catalog, () => {
    const context = planContextOf(execution);
    const rows = [...allDependencies(context).flatMap((it) => graphRows(catalog, it)), ...derivedRows(context)];
    return [...new Map(rows.map((row) => [JSON.stringify(row), row])).values()];
  });
}

export const dependencyPart: SystemPart = { liveRows: { pg_depend: dependencyRows } };
