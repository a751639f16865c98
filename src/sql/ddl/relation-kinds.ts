/** The kinds of objects (`object-kind.ts`) for schemas, types, relations and the parts of tables. */

import { storageIdsOf } from "../catalog/catalog-store.ts";
import { findExtension } from "../catalog/extensions.ts";
import { classOfPart } from "../catalog/operator-classes.ts";
import { descendantsOf } from "../catalog/partitions.ts";
import type {
  CatalogObject,
  Column,
  Constraint,
  Index,
  Oid,
  Schema,
  Sequence,
  Table,
  UserType,
  View,
} from "../catalog/relation.ts";
import { accessMethodOf } from "../catalog/relation.ts";
import { isUserType } from "../catalog/user-types.ts";
import type { PlanContext } from "../query/query-plan.ts";
import { requireType } from "../values/sql-type.ts";
import { type Dependency, dependsOn, dependsOnCollation, type ObjectKind, visibleName } from "./object-kind.ts";
import { dependenciesOf } from "./stored-bindings.ts";
import { NO_TABLE } from "./stored-sql.ts";

export function relationNoun(relation: Table | View | Sequence): string {
  return relation.kind === "table" && relation.materialized !== undefined ? "materialized view" : relation.kind;
}

const describeRelation = (relation: Table | View | Sequence, context: PlanContext): string =>
  `${relationNoun(relation)} ${visibleName(context, relation)}`;

export const schemaKind: ObjectKind<Schema> = {
  catalog: "pg_namespace",
  within: (holder) => (holder.kind === "schema" ? [holder] : []),
  describe: ({ name }) => `schema ${name}`,
  dependencies: () => [],
};

export const tableKind: ObjectKind<Table> = {
  catalog: "pg_class",
  within: (holder) => (holder.kind === "table" ? [holder] : []),
  describe: describeRelation,
  dependencies(table, context) {
    const { schema, materialized, partitionOf, partitioning } = table;
    const parts = partitioning?.key ?? [];
    const key = parts.flatMap(({ column, expression }): readonly Dependency[] =>
      expression === undefined ? [{ oid: table.oid, column }] : dependenciesOf(context, expression, { table }),
    );
    // The table cannot lose these columns, so it is dropped with what they need.
    const keyColumns = table.columns.filter(({ number }) =>
      key.some((it) => it.oid === table.oid && it.column === number),
    );
    return [
      { oid: schema },
      ...(materialized === undefined ? [] : dependenciesOf(context, materialized.query, { reads: materialized.reads })),
      ...(materialized === undefined ? [] : dependsOn(...table.columns.map(({ type }) => type))),
      ...(partitionOf === undefined ? [] : [{ oid: partitionOf.parent, type: "auto" as const }]),
      ...dependsOn(...(table.inherits ?? [])),
      ...key.filter(({ oid }) => oid !== table.oid),
      ...[...parts, ...keyColumns].flatMap((it) => [...dependsOn(it.type), ...dependsOnCollation(it.collation)]),
    ];
  },
  async release({ change }, table) {
    await change.lockTable(table.rows);
    change.discardStorage(...storageIdsOf(table));
  },
};

export const viewKind: ObjectKind<View> = {
  catalog: "pg_class",
  within: (holder) => (holder.kind === "view" ? [holder] : []),
  describe: describeRelation,
  dependencies: ({ schema, query, reads, columns }, context) => [
    ...dependsOn(schema, ...columns.map(({ type }) => type)),
    ...dependenciesOf(context, query, { reads }),
  ],
};

export const sequenceKind: ObjectKind<Sequence> = {
  catalog: "pg_class",
  within: (holder) => (holder.kind === "sequence" ? [holder] : []),
  describe: describeRelation,
  dependencies({ oid, schema, ownedBy }, { catalog }) {
    if (ownedBy === undefined) return [{ oid: schema }];
    const column = catalog.tableOf(ownedBy.table)?.columns.find(({ number }) => number === ownedBy.column);
    const type = column?.identity !== undefined && column.sequence === oid ? "internal" : "auto";
    return [{ oid: schema }, { oid: ownedBy.table, column: ownedBy.column, type }];
  },
  release: ({ change }, { storage }) => change.discardStorage(storage),
};

interface TypeObject {
  readonly oid: Oid;
  /** The schema of an enum or composite type; the relation of a row type; the element type of an array type. */
  readonly dependency: Dependency;
  /** Absent for an array type or a row type. */
  readonly definition?: UserType;
}

/** Enums and composite types, and the row types and array types that other objects imply. */
export const typeKind: ObjectKind<TypeObject> = {
  catalog: "pg_type",
  within(holder) {
    const types: TypeObject[] = [];
    const imply = (oid: Oid | undefined, owner: Oid | undefined): void => {
      if (oid !== undefined && owner !== undefined) types.push({ oid, dependency: { oid: owner, type: "internal" } });
    };
    if (isUserType(holder)) types.push({ oid: holder.oid, dependency: { oid: holder.schema }, definition: holder });
    if ("arrayOid" in holder) imply(holder.arrayOid, holder.oid);
    if ("rowType" in holder) {
      imply(holder.rowType, holder.oid);
      imply(holder.rowArrayType, holder.rowType);
    }
    return types;
  },
  describe({ oid }, context) {
    const type = context.catalog.types.byOid(oid);
    const isArray = type?.kind === "array";
    const { schema = "", name = "" } = (isArray ? type.element : type) ?? {};
    const element = visibleName(context, { schema: context.catalog.schema(schema)?.oid ?? 0, name });
    return `type ${element}${isArray ? "[]" : ""}`;
  },
  dependencies: ({ dependency, definition }, context) => [dependency, ...definitionDependencies(definition, context)],
};

/** What a domain, a range type or a multirange type is made of. */
function definitionDependencies(type: UserType | undefined, context: PlanContext): readonly Dependency[] {
  if (type === undefined) return [];
  const { domain, range, rangeType } = type;
  if (rangeType !== undefined) return [{ oid: rangeType, type: "internal" }];
  if (range !== undefined)
    return [...dependsOn(range.subtype, range.difference ?? range.subtype), ...dependsOnCollation(range.collation)];
  if (domain === undefined) return [];
  return [
    { oid: domain.base },
    ...dependsOnCollation(domain.collation),
    ...dependenciesOf(context, domain.default, {
      table: NO_TABLE,
      column: { name: "", type: domain.base, typmod: -1 },
    }),
  ];
}

interface ColumnObject<T extends CatalogObject = Table> {
  readonly oid: Oid;
  readonly column: number;
  readonly holder: T;
  readonly definition: Pick<Column, "name" | "type" | "typmod" | "default" | "generated" | "collation">;
}

const columnsOf = <T extends Table | View>(holder: T): readonly ColumnObject<T>[] =>
  holder.columns.map((definition) => ({ oid: holder.oid, column: definition.number, holder, definition }));

const describeColumn = ({ holder, definition }: ColumnObject<Table | View>, context: PlanContext): string =>
  `column ${definition.name} of ${describeRelation(holder, context)}`;

export const columnKind: ObjectKind<ColumnObject> = {
  catalog: "pg_class",
  within: (holder) => (holder.kind === "table" && holder.materialized === undefined ? columnsOf(holder) : []),
  describe: describeColumn,
  dependencies: ({ holder, definition: column }, context) => [
    { oid: column.type },
    ...dependsOnCollation(column.collation),
    ...dependenciesOf(context, column.generated, { table: holder, column }),
  ],
  without: (table, { column }) => ({ ...table, columns: table.columns.filter(({ number }) => number !== column) }),
};

export const defaultKind: ObjectKind<ColumnObject<Table | View>> = {
  catalog: "pg_attrdef",
  within: (holder) =>
    holder.kind === "table" || holder.kind === "view"
      ? columnsOf(holder).filter(({ definition }) => definition.default !== undefined)
      : [],
  describe: (column, context) => `default value for ${describeColumn(column, context)}`,
  dependencies: ({ oid, column, definition }, context) => [
    { oid, column, type: "auto" },
    ...dependenciesOf(context, definition.default, { table: NO_TABLE, column: definition }),
  ],
  without: (table, { column }) => ({
    ...table,
    columns: table.columns.map((it) => (it.number === column ? withoutDefault(it) : it)),
  }),
};

function withoutDefault({ default: _, sequence: __, ...column }: Column): Column {
  return column;
}

/** What a part of a table needs in the table itself takes the part with it, without CASCADE. */
function ofPart({ oid }: Table, dependencies: readonly Dependency[]): readonly Dependency[] {
  const all = dependencies.some((it) => it.oid === oid) ? dependencies : [{ oid }, ...dependencies];
  return all.map((it) => (it.oid === oid ? { ...it, type: "auto" } : it));
}

const ofColumns = (oid: Oid, columns: readonly number[]): readonly Dependency[] =>
  columns.map((column) => ({ oid, column }));

const ofParent = ({ inheritedFrom }: { readonly inheritedFrom?: Oid; readonly oid: Oid }): readonly Dependency[] =>
  inheritedFrom === undefined ? [] : [{ oid: inheritedFrom, type: "partition" }];

function indexDependencies(table: Table, index: Index, context: PlanContext): readonly Dependency[] {
  const { key, included, where } = index;
  const { catalog } = context;
  const classes = key.map((part) => classOfPart(accessMethodOf(index), part, requireType(catalog.types, part.type)));
  const expressions = [...key.map(({ expression }) => expression), where].filter((it) => it !== undefined);
  return ofPart(table, [
    ...ofColumns(table.oid, [...key.flatMap(({ column }) => column ?? []), ...included]),
    ...dependsOn(...classes.flatMap((it) => findExtension(catalog, it?.extension ?? "")?.oid ?? [])),
    ...expressions.flatMap((expression) => dependenciesOf(context, expression, { table })),
    ...key.flatMap(({ collation }) => dependsOnCollation(collation)),
  ]);
}

export const indexKind: ObjectKind<{ readonly oid: Oid; readonly table: Table; readonly index: Index }> = {
  catalog: "pg_class",
  within: (table) => (table.kind === "table" ? table.indexes.map((index) => ({ oid: index.oid, table, index })) : []),
  describe: ({ table, index }, context) => `index ${visibleName(context, { schema: table.schema, name: index.name })}`,
  dependencies({ oid, table, index }, context) {
    const owner = table.constraints.find((it) => "index" in it && it.index === oid);
    if (owner !== undefined) return [{ oid: owner.oid, type: "internal" }];
    return [...indexDependencies(table, index, context), ...ofParent(index)];
  },
  without: (table, { oid }) => ({ ...table, indexes: table.indexes.filter((it) => it.oid !== oid) }),
};

export function referencedPartitions({ parent }: { readonly parent: Oid }, { catalog }: PlanContext): readonly Oid[] {
  const referenced = catalog.tableOf(parent);
  return referenced === undefined ? [] : descendantsOf(catalog, referenced).map(({ oid }) => oid);
}

function constraintDependencies(table: Table, constraint: Constraint, context: PlanContext): readonly Dependency[] {
  if (constraint.type === "check") return ofPart(table, dependenciesOf(context, constraint.expression, { table }));
  if (constraint.type === "foreign-key") {
    const { columns, parent, parentColumns, parentIndex } = constraint;
    const own = ofPart(table, ofColumns(table.oid, columns));
    return [
      ...own,
      ...ofColumns(parent, parentColumns),
      ...dependsOn(parentIndex, ...referencedPartitions(constraint, context)),
    ];
  }
  const index = table.indexes.find(({ oid }) => oid === constraint.index);
  if (index === undefined) return [];
  // The index can be part of a parent's index that has no constraint.
  return [
    ...indexDependencies(table, index, context),
    ...(constraint.inheritedFrom === undefined ? ofParent(index) : []),
  ];
}

export const constraintKind: ObjectKind<{ readonly oid: Oid; readonly table: Table; readonly constraint: Constraint }> =
  {
    catalog: "pg_constraint",
    within: (table) =>
      table.kind === "table" ? table.constraints.map((constraint) => ({ oid: constraint.oid, table, constraint })) : [],
    describe: ({ table, constraint }, context) =>
      `constraint ${constraint.name} on ${describeRelation(table, context)}`,
    dependencies: ({ table, constraint }, context) => [
      ...constraintDependencies(table, constraint, context),
      ...ofParent(constraint),
    ],
    without: (table, { oid }) => ({ ...table, constraints: table.constraints.filter((it) => it.oid !== oid) }),
  };
