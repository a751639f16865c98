/** `pg_class`, `pg_attribute`, `pg_attrdef`, `pg_sequence` and `pg_rewrite`. */

import { oidOfRole } from "../../access/role-oids.ts";
import type { Catalog } from "../catalog/catalog.ts";
import { oidOfCollation } from "../catalog/collations.ts";
import { partOid, relationOid, ruleOid } from "../catalog/derived-oids.ts";
import { childrenOf, parentsWith } from "../catalog/inheritance.ts";
import { partitionsOf } from "../catalog/partitions.ts";
import type { CatalogObject, CollationId } from "../catalog/relation.ts";
import {
  accessMethodOf,
  type Column,
  type Index,
  isTemporary,
  type Oid,
  type Relation,
  type StorageParameters,
  type Table,
} from "../catalog/relation.ts";
import {
  columnsOf,
  INFORMATION_SCHEMA,
  PG_CATALOG,
  systemRelations,
  systemRowTypes,
} from "../catalog/system-relations.ts";
import { partitionBoundText } from "../definitions/partition-definitions.ts";
import type { SqlType } from "../values/sql-type.ts";
import { baseTypeOf } from "../values/sql-type.ts";
import { accessMethodOid, HEAP } from "./access-method-rows.ts";
import { aclCell } from "./acl-text.ts";
import { NO_TREE, nodeTree } from "./node-tree.ts";
import { BOOTSTRAP_USER, C_COLLATION, GLOBAL_TABLESPACE } from "./object-ids.ts";
import { ObjectRows } from "./row-cache.ts";
import { pagesOf, tuplesOf } from "./statistics-rows.ts";
import type { SystemPart, SystemRow } from "./system-part.ts";
import { typeOfColumn } from "./system-table.ts";
import { layoutOf, objectsOf, typeRow } from "./type-rows.ts";
import { ruleAction } from "./view-origins.ts";

export const optionsOf = (parameters: StorageParameters | undefined): readonly string[] | undefined => {
  const list = Object.entries(parameters ?? {}).map(([name, value]) => `${name}=${value}`);
  return list.length === 0 ? undefined : list;
};

type Owned = Pick<Relation, "oid" | "schema" | "name" | "owner" | "acl" | "parameters">;

/** The columns that all kinds of relations have. */
export function classRow(relation: Owned, relkind: string, relnatts: number, own: SystemRow): SystemRow {
  return {
    oid: relation.oid,
    relname: relation.name,
    relnamespace: relation.schema,
    relowner: oidOfRole(relation.owner),
    relacl: aclCell(relation.acl),
    relkind,
    relnatts,
    reltuples: -1,
    relpersistence: persistenceOf(relation),
    relispopulated: true,
    relreplident: "n",
    reloptions: optionsOf(relation.parameters),
    ...own,
  };
}

const persistenceOf = (it: Pick<Table, "oid" | "schema" | "isUnlogged">): string =>
  isTemporary(it) ? "t" : it.isUnlogged === true ? "u" : "p";

/** `isReferenced`: a foreign key refers to the table. PostgreSQL enforces these keys with triggers. */
function tableRow(table: Table, isReferenced: boolean): SystemRow {
  const { constraints, materialized, partitioning } = table;
  const kind = materialized === undefined ? (partitioning === undefined ? "r" : "p") : "m";
  return classRow(table, kind, table.columnNumberNext - 1, {
    reltype: table.rowType,
    relam: kind === "p" ? 0 : HEAP,
    relfilenode: kind === "p" ? 0 : table.rows.storage,
    relpages: pagesOf(table),
    reltuples: tuplesOf(table),
    relhasindex: table.indexes.length > 0,
    relchecks: constraints.filter(({ type }) => type === "check").length,
    relhasrules: kind === "m",
    relhastriggers:
      (table.triggers?.length ?? 0) > 0 ||
      isReferenced ||
      constraints.some(({ type, isDeferrable }) => type === "foreign-key" || isDeferrable),
    relispopulated: materialized?.isPopulated ?? true,
    relreplident: typeof table.replicaIdentity === "number" ? "i" : (table.replicaIdentity?.charAt(0) ?? "d"),
    relrowsecurity: table.hasRowSecurity === true,
    relforcerowsecurity: table.forcesRowSecurity === true,
    relispartition: table.partitionOf !== undefined,
    relpartbound: table.partitionOf && ((execution) => nodeTree({ text: partitionBoundText(execution, table) })),
    relhassubclass: ({ catalog }) => (kind === "p" ? partitionsOf : childrenOf)(catalog, table).length > 0,
  });
}

function indexRow(table: Table, index: Index): SystemRow {
  const relation = { ...index, schema: table.schema, owner: table.owner };
  return classRow(relation, table.partitioning === undefined ? "i" : "I", index.key.length + index.included.length, {
    relam: accessMethodOid(accessMethodOf(index)),
    relfilenode: table.partitioning === undefined ? index.storage : 0,
    relpages: table.partitioning === undefined ? 1 : 0,
    reltuples: tuplesOf(table, 0),
    relispartition: index.inheritedFrom !== undefined,
    relhassubclass: table.partitioning !== undefined && (({ catalog }) => partitionsOf(catalog, table).length > 0),
    relpersistence: persistenceOf(table),
  });
}

const cached = { classes: new ObjectRows(), attributes: new ObjectRows(), defaults: new ObjectRows() };

function* classRows(catalog: Catalog): Iterable<SystemRow> {
  const referenced = new Set(
    catalog.tables().flatMap(({ constraints }) => constraints.flatMap((it) => ("parent" in it ? it.parent : []))),
  );
  for (const object of objectsOf(catalog)) {
    if (object.kind === "table") {
      const isReferenced = referenced.has(object.oid);
      const rows = (): readonly SystemRow[] => [
        tableRow(object, isReferenced),
        ...object.indexes.map((index) => indexRow(object, index)),
      ];
      yield* cached.classes.of(object, rows, isReferenced);
    } else if (object.kind === "view") {
      yield classRow(object, "v", object.columns.length, {
        reltype: object.rowType,
        relhasrules: true,
        relhastriggers: object.triggers !== undefined,
      });
    } else if (object.kind === "sequence") {
      yield classRow(object, "S", SEQUENCE_COLUMNS.length, { relfilenode: object.storage, relpages: 1, reltuples: 1 });
    } else if (object.kind === "composite") {
      const relation = { ...object, oid: relationOid(catalog, object.oid), acl: undefined };
      yield classRow(relation, "c", object.fields?.length ?? 0, { reltype: object.oid });
    }
  }
}

const SHARED =
  /^pg_(authid|auth_members|database|db_role_setting|parameter_acl|replication_origin|sh\w+|subscription|tablespace)$/;

/** Introspection tools expect a type for every relation. No value has one of these types. */
function systemRowType({ oid, relname, relnamespace, reltype }: SystemRow): SystemRow {
  const type = { name: "", schema: "", kind: "composite", category: "C", length: -1, element: undefined } as const;
  return typeRow(
    { ...type, oid: 0, arrayOid: 0, isPreferred: false },
    { oid: reltype, typname: relname, typnamespace: relnamespace, typowner: BOOTSTRAP_USER, typrelid: oid },
  );
}

function* systemClassRows(): Iterable<SystemRow> {
  for (const [reltype, relation] of systemRowTypes()) {
    const { oid, name, kind } = relation;
    const schema = relation.schema === "pg_catalog" ? PG_CATALOG : INFORMATION_SCHEMA;
    yield classRow({ oid, name, schema, owner: "" }, kind === "table" ? "r" : "v", columnsOf(relation).length, {
      reltype,
      relowner: BOOTSTRAP_USER,
      relam: kind === "table" ? HEAP : 0,
      ...(kind === "table" && SHARED.test(name) && { relisshared: true, reltablespace: GLOBAL_TABLESPACE }),
    });
  }
}

// Columns

type Attribute = Pick<Column, "number" | "name" | "typmod"> & Partial<Column>;

const SEQUENCE_COLUMNS = [
  { number: 1, name: "last_value", type: 20, typmod: -1, isNotNull: true },
  { number: 2, name: "log_cnt", type: 20, typmod: -1, isNotNull: true },
  { number: 3, name: "is_called", type: 16, typmod: -1, isNotNull: true },
] as const;

const STORAGE_MODES: Readonly<Record<string, string>> = { plain: "p", external: "e", extended: "x", main: "m" };

/** The collation of a column or of a part of an index. 0 if the type has none. */
export function collationOid(type: SqlType, id: CollationId | undefined): Oid {
  const { collation } = layoutOf(type);
  const own = id ?? type.collationUse?.collation.id;
  return collation === 0 || own === undefined ? collation : oidOfCollation(own);
}

export function attributeRow(relation: Oid, column: Attribute, type: SqlType): SystemRow {
  const { length, isByValue, align, storage } = layoutOf(baseTypeOf(type));
  return {
    attrelid: relation,
    attname: column.name,
    atttypid: type.oid,
    attstattarget: column.statisticsTarget === -1 ? undefined : column.statisticsTarget,
    attoptions: optionsOf(column.parameters),
    attlen: length,
    attnum: column.number,
    attndims: type.kind === "array" ? (column.dimensions ?? 1) : 0,
    attcacheoff: -1,
    atttypmod: column.typmod,
    attbyval: isByValue,
    attalign: align,
    attstorage:
      column.storageMode === undefined ? storage : (STORAGE_MODES[column.storageMode.toLowerCase()] ?? storage),
    attnotnull: column.isNotNull === true,
    atthasdef: column.default !== undefined || column.generated !== undefined,
    attidentity: column.identity === undefined ? "" : column.identity === "always" ? "a" : "d",
    attgenerated: column.generated === undefined ? "" : "s",
    attisdropped: false,
    attislocal: true,
    attcollation: collationOid(type, column.collation),
    attacl: aclCell(column.acl),
  };
}

const droppedRow = (relation: Oid, number: number): SystemRow => ({
  attrelid: relation,
  attname: `........pg.dropped.${number}........`,
  atttypid: 0,
  attlen: 4,
  attnum: number,
  attcacheoff: -1,
  atttypmod: -1,
  attbyval: true,
  attalign: "i",
  attstorage: "p",
  attisdropped: true,
  attislocal: true,
});

/** An expression is named after its function, and repeated names are numbered. */
function indexColumns(table: Table, { key, included }: Index): readonly Attribute[] {
  const taken = new Set<string>();
  const parts = [...key, ...included.map((column) => ({ column }))];
  return parts.map((part: Partial<Index["key"][number]>, i) => {
    const column = table.columns.find(({ number }) => number === part.column);
    const base =
      column?.name ?? /^(?:\w+\.)?(\w+)\(.*\)$/.exec(part.expression?.sql ?? "")?.[1]?.toLowerCase() ?? "expr";
    let name = base;
    for (let suffix = 1; taken.has(name); suffix++) name = `${base}${suffix}`;
    taken.add(name);
    const [type, typmod] = [column?.type ?? part.type ?? 0, column?.typmod ?? -1];
    const { collation = column?.collation, statisticsTarget = -1 } = part;
    return { number: i + 1, name, type, typmod, collation, statisticsTarget };
  });
}

const attributeRows = (catalog: Catalog): readonly SystemRow[] =>
  objectsOf(catalog).flatMap((object) => cached.attributes.of(object, () => attributesOf(catalog, object)));

function attributesOf(catalog: Catalog, object: CatalogObject): readonly SystemRow[] {
  const rows: SystemRow[] = [];
  const add = (relation: Oid, columns: readonly Attribute[], end = 0, own?: (name: string) => SystemRow): void => {
    let next = 1;
    for (const column of columns) {
      while (next < column.number) rows.push(droppedRow(relation, next++));
      next++;
      const row = attributeRow(relation, column, catalog.types.byOid(column.type ?? 0) ?? typeOfColumn("text"));
      rows.push(own === undefined ? row : { ...row, ...own(column.name) });
    }
    while (next < end) rows.push(droppedRow(relation, next++));
  };
  if (object.kind === "table") {
    const ofHeir = (name: string): SystemRow => ({
      attislocal: !object.columns.some((it) => it.name === name && it.isInherited === true),
      attinhcount: (execution) => parentsWith(execution.catalog, object, "column", name).length,
    });
    const inherited = object.partitionOf ? () => ({ attislocal: false, attinhcount: 1 }) : object.inherits && ofHeir;
    add(object.oid, object.columns, object.columnNumberNext, inherited);
    for (const index of object.indexes) add(index.oid, indexColumns(object, index));
  } else if (object.kind === "view") add(object.oid, object.columns);
  else if (object.kind === "sequence") add(object.oid, SEQUENCE_COLUMNS);
  else if (object.kind === "composite")
    add(
      relationOid(catalog, object.oid),
      (object.fields ?? []).map((field, i) => ({ ...field, number: i + 1 })),
    );
  return rows;
}

function* systemAttributeRows(): Iterable<SystemRow> {
  for (const relation of systemRelations()) {
    for (const [i, { name, type, isNotNull }] of columnsOf(relation).entries()) {
      const row = attributeRow(relation.oid, { number: i + 1, name, typmod: -1, isNotNull }, typeOfColumn(type));
      yield row["attcollation"] === 0 ? row : { ...row, attcollation: C_COLLATION };
    }
  }
}

const defaultRows = (catalog: Catalog): readonly SystemRow[] =>
  objectsOf(catalog).flatMap((object) => cached.defaults.of(object, () => [...defaultsOf(object)]));

function* defaultsOf(table: CatalogObject): Iterable<SystemRow> {
  const columns: readonly Pick<Column, "number" | "type" | "generated" | "default">[] =
    table.kind === "table" || table.kind === "view" ? table.columns : [];
  for (const { number, type, generated, default: own } of columns) {
    const expression = own ?? generated;
    if (expression === undefined) continue;
    const adbin = nodeTree({ expressions: [expression], type });
    yield { oid: partOid(table.oid, number), adrelid: table.oid, adnum: number, adbin };
  }
}

function* sequenceRows(catalog: Catalog): Iterable<SystemRow> {
  for (const sequence of objectsOf(catalog)) {
    if (sequence.kind !== "sequence") continue;
    yield {
      seqrelid: sequence.oid,
      seqtypid: sequence.type,
      seqstart: BigInt(sequence.start),
      seqincrement: BigInt(sequence.increment),
      seqmax: BigInt(sequence.max),
      seqmin: BigInt(sequence.min),
      seqcache: BigInt(sequence.cache),
      seqcycle: sequence.isCycled,
    };
  }
}

/** Each view has a rule for SELECT. Its dependencies in `pg_depend` are those of the view's query. */
function* ruleRows(catalog: Catalog): Iterable<SystemRow> {
  for (const object of objectsOf(catalog)) {
    const query =
      object.kind === "view" ? object.query : object.kind === "table" ? object.materialized?.query : undefined;
    if (query === undefined) continue;
    yield {
      oid: ruleOid(object.oid),
      rulename: "_RETURN",
      ev_class: object.oid,
      ev_type: "1",
      ev_enabled: "O",
      is_instead: true,
      ev_qual: NO_TREE,
      ev_action: (execution) => ruleAction(execution, query),
    };
  }
}

export const classPart: SystemPart = {
  builtinRows: {
    pg_class: systemClassRows,
    pg_type: (input) => input.of("pg_class").map(systemRowType),
    pg_attribute: systemAttributeRows,
  },
  rows: {
    pg_class: classRows,
    pg_attribute: attributeRows,
    pg_attrdef: defaultRows,
    pg_sequence: sequenceRows,
    pg_rewrite: ruleRows,
  },
};
