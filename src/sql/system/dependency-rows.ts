/** `pg_depend`, from the dependency graph of DDL. pg_dump orders its output by it. */
import type { Catalog } from "../catalog/catalog.ts";
import { isDomain } from "../catalog/domains.ts";
import type { Oid } from "../catalog/relation.ts";
import { allDependencies, type DependencyRow, objectsWithin } from "../ddl/dependency-graph.ts";
import { stepsSpent, workSince } from "../query/bound/planning-steps.ts";
import { LANGUAGES } from "./cluster-rows.ts";
import { classOid, notNullOid, partOid, ruleOid } from "./object-ids.ts";
import { planContextOf } from "./plan-context.ts";
import type { SystemCall, SystemPart, SystemRow } from "./system-part.ts";

type Address = readonly [table: string, oid: Oid, column?: number | undefined];

const row = (from: Address, to: Address, deptype: string): SystemRow => ({
  classid: classOid(from[0]),
  objid: from[1],
  objsubid: from[2] ?? 0,
  refclassid: classOid(to[0]),
  refobjid: to[1],
  refobjsubid: to[2] ?? 0,
  deptype,
});

const LETTERS: Readonly<Record<DependencyRow["type"], string>> = {
  normal: "n",
  auto: "a",
  internal: "i",
  extension: "e",
  partition: "P",
};

/** In PostgreSQL, the dependencies of an expression or a query belong to its row in `pg_attrdef` or `pg_rewrite`. */
function dependentOf(catalog: Catalog, { catalog: table, object, referencedCatalog }: DependencyRow): Address {
  const { oid, column } = object;
  const relation = table === "pg_class" ? catalog.relationOf(oid) : undefined;
  const isGenerated = relation?.kind === "table" && column !== undefined && referencedCatalog !== "pg_type";
  if (table === "pg_attrdef" || isGenerated) return ["pg_attrdef", partOid(oid, column ?? 0)];
  const hasRule = relation?.kind === "view" || (relation?.kind === "table" && relation.materialized !== undefined);
  return hasRule && referencedCatalog !== "pg_namespace" ? ["pg_rewrite", ruleOid(oid)] : [table, oid, column];
}

/** A check depends on a column twice: as a constraint, and through its expression. */
const isCheckedColumn = (catalog: Catalog, { object, referenced, type }: DependencyRow): boolean =>
  type === "auto" &&
  (referenced.column ?? 0) > 0 &&
  catalog.tableOf(referenced.oid)?.constraints.find(({ oid }) => oid === object.oid)?.type === "check";

/** What DDL needs no dependency for, such as the rows that exist only in the system catalog (`object-ids.ts`). */
function* derivedRows(catalog: Catalog): Iterable<SystemRow> {
  for (const object of catalog.objects()) {
    const { oid } = object;
    if (object.kind === "composite") yield row(["pg_class", oid], ["pg_type", oid], "i");
    if (object.kind === "view" || (object.kind === "table" && object.materialized !== undefined))
      yield row(["pg_rewrite", ruleOid(oid)], ["pg_class", oid], "i");
    if (isDomain(object) && object.domain.isNotNull)
      yield row(["pg_constraint", notNullOid(oid)], ["pg_type", oid], "a");
    if (object.kind === "routine" && object.language === "plpgsql")
      yield row(["pg_proc", oid], ["pg_language", LANGUAGES.plpgsql], "n");
    const key = object.kind === "table" ? (object.partitioning?.key ?? []) : [];
    for (const column of new Set(key.flatMap((it) => it.column ?? [])))
      yield row(["pg_class", oid, column], ["pg_class", oid], "i");
    for (const { number, generated } of object.kind === "table" ? object.columns : [])
      if (generated !== undefined) yield row(["pg_attrdef", partOid(oid, number)], ["pg_class", oid, number], "i");
  }
}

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

async function dependencyRows(call: SystemCall): Promise<readonly SystemRow[]> {
  const { catalog, execution } = call;
  if (!cache.has(catalog)) await bindObjects(call);
  let rows = cache.get(catalog);
  rows ??= allDependencies(planContextOf(execution))
    .flatMap((it): readonly SystemRow[] => {
      const referenced = [it.referencedCatalog, it.referenced.oid, it.referenced.column] as const;
      const own = row(dependentOf(catalog, it), referenced, LETTERS[it.type]);
      return isCheckedColumn(catalog, it) ? [own, { ...own, deptype: "n" }] : [own];
    })
    .concat([...derivedRows(catalog)]);
  cache.set(catalog, rows);
  return rows;
}

export const dependencyPart: SystemPart = { liveRows: { pg_depend: dependencyRows } };
