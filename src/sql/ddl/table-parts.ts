/** Object kinds for the named parts of a table or view, such as triggers and policies: `name ON table`. */
import { parentOf } from "../catalog/partitions.ts";
import type { CatalogObject, Oid, Table, View } from "../catalog/relation.ts";
import type { PlanContext } from "../query/query-plan.ts";
import { SqlError } from "../sql-error.ts";
import { as, namesOf } from "../syntax/node-tag.ts";
import { type DdlContext, nameOfRange } from "./ddl-context.ts";
import { type Dependency, type NamedKind, type ObjectKind, visibleName } from "./object-kind.ts";

interface Part {
  readonly oid: Oid;
  readonly name: string;
  /** The part of the parent that a partition has copied. */
  readonly inheritedFrom?: Oid | undefined;
}

export interface TablePartOptions<T extends Part> {
  readonly catalog: string;
  /** `trigger`, for messages. */
  readonly noun: string;
  readonly partsOf: (relation: Table | View) => readonly T[] | undefined;
  readonly withParts: (relation: Table | View, parts: readonly T[]) => Table | View;
  /** Besides the relation itself. */
  readonly dependencies: (part: T, relation: Table | View, context: PlanContext) => readonly Dependency[];
}

const hasParts = (object: CatalogObject | undefined): object is Table | View =>
  object?.kind === "table" || object?.kind === "view";

/** The OID of the relation is added to the part while DDL handles it. */
type Placed<T> = T & { readonly relationOid?: Oid };

export function tablePartKind<T extends Part>(
  options: TablePartOptions<T>,
): ObjectKind<Placed<T>> & NamedKind<Placed<T>> {
  const { catalog, noun, partsOf, withParts } = options;
  const within = (holder: CatalogObject): readonly Placed<T>[] =>
    hasParts(holder) ? (partsOf(holder) ?? []).map((part) => ({ ...part, relationOid: holder.oid })) : [];
  const relationOf = ({ relationOid = 0 }: Placed<T>, context: PlanContext): Table | View | undefined => {
    const relation = context.catalog.objectOf(relationOid);
    return hasParts(relation) ? relation : undefined;
  };
  const replace = (ddl: DdlContext, placed: Placed<T>): void => {
    const relation = relationOf(placed, ddl.plan);
    if (relation === undefined) return;
    const part = { ...placed, relationOid: undefined };
    const parts = (partsOf(relation) ?? []).map((it) => (it.oid === part.oid ? part : it));
    ddl.change.put(withParts(relation, parts));
  };
  return {
    catalog,
    within,
    describe(part, context) {
      const relation = relationOf(part, context);
      return `${noun} ${part.name} on ${relation?.kind ?? ""} ${relation ? visibleName(context, relation) : ""}`;
    },
    dependencies(part, context) {
      const relation = relationOf(part, context);
      if (relation === undefined) return [];
      return [{ oid: relation.oid, type: "auto" }, ...options.dependencies(part, relation, context)];
    },
    // `withParts` keeps the kind of the relation
    without: (table, { oid }) =>
      withParts(
        table,
        (partsOf(table) ?? []).filter((part) => part.oid !== oid),
      ) as Table,
    find(ddl, node, { isOptional }) {
      const [name = "", relname = "", schemaname] = namesOf(as(node, "List")?.items).toReversed();
      const range = schemaname === undefined ? { relname } : { relname, schemaname };
      const relation = ddl.find(range);
      if (relation === undefined) return ddl.missing(range);
      const where = isOptional ? `relation "${nameOfRange(range)}"` : `table "${relation.name}"`;
      const found = within(relation).find((part) => part.name === name);
      return found ?? new SqlError("42704", `${noun} "${name}" for ${where} does not exist`);
    },
    put: replace,
    async rename(ddl, part, name) {
      const relation = relationOf(part, ddl.plan);
      if (relation?.kind === "table" && part.inheritedFrom !== undefined) {
        const parent = parentOf(ddl.change.catalog, relation)?.name ?? "";
        throw new SqlError("XX000", `cannot rename ${noun} "${part.name}" on table "${relation.name}"`, {
          hint: `Rename the ${noun} on the partitioned table "${parent}" instead.`,
        });
      }
      if (relation !== undefined && within(relation).some((it) => it.name === name && it.oid !== part.oid)) {
        const where = noun === "trigger" ? "relation" : "table";
        throw ddl.error("42710", `${noun} "${name}" for ${where} "${relation.name}" already exists`);
      }
      if (relation?.kind === "table") await ddl.change.blockWriters(relation.rows);
      replace(ddl, { ...part, name });
    },
  };
}
