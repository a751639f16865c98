/** Partitions and materialized views in the system catalog. */
import type { Catalog } from "../catalog/catalog.ts";
import { partitionMapOf, partitionTreeOf } from "../catalog/partitions.ts";
import type { Oid } from "../catalog/relation.ts";
import { partitionConstraintText, partitionKeyText } from "../definitions/partition-definitions.ts";
import { requireType } from "../values/sql-type.ts";
import { operatorClassOid } from "./access-method-rows.ts";
import { collationOid } from "./class-rows.ts";
import { definitionOptions, viewDefinition } from "./definition-functions.ts";
import { nodeTree } from "./node-tree.ts";
import { type SystemPart, type SystemRow, systemFunction } from "./system-part.ts";

function* inheritsRows(catalog: Catalog): Iterable<SystemRow> {
  for (const { oid, partitionOf, inherits = [], indexes } of catalog.tables()) {
    for (const [i, inhparent] of inherits.entries()) yield { inhrelid: oid, inhparent, inhseqno: i + 1 };
    if (partitionOf !== undefined) yield { inhrelid: oid, inhparent: partitionOf.parent, inhseqno: 1 };
    for (const index of indexes)
      if (index.inheritedFrom !== undefined) yield { inhrelid: index.oid, inhparent: index.inheritedFrom, inhseqno: 1 };
  }
}

function* partitionedRows(catalog: Catalog): Iterable<SystemRow> {
  for (const table of catalog.tables()) {
    if (table.partitioning === undefined) continue;
    const { strategy, key } = table.partitioning;
    const expressions = key.flatMap(({ expression }) => expression ?? []);
    yield {
      partrelid: table.oid,
      partstrat: strategy.charAt(0),
      partnatts: key.length,
      partdefid: partitionMapOf(catalog, table)?.fallback?.oid,
      partattrs: key.map(({ column = 0 }) => column),
      partclass: key.map((part) => operatorClassOid(catalog, strategy === "hash" ? "hash" : "btree", part)),
      partcollation: key.map(({ type, collation }) => collationOid(requireType(catalog.types, type), collation)),
      partexprs: expressions.length === 0 ? undefined : nodeTree({ expressions }),
    };
  }
}

function* materializedRows(catalog: Catalog): Iterable<SystemRow> {
  for (const { oid, schema, name, owner, indexes, materialized } of catalog.tables()) {
    if (materialized === undefined) continue;
    yield {
      schemaname: catalog.schemaOf(schema)?.name,
      matviewname: name,
      matviewowner: owner,
      hasindexes: indexes.length > 0,
      ispopulated: materialized.isPopulated,
      definition: (execution) => viewDefinition(execution, oid),
    };
  }
}

export const partitionPart: SystemPart = {
  rows: { pg_inherits: inheritsRows, pg_partitioned_table: partitionedRows, pg_matviews: materializedRows },
  functions: [
    systemFunction("pg_get_partkeydef(oid) text", ({ catalog, execution }, oid: Oid) => {
      const table = catalog.tableOf(oid);
      return table && partitionKeyText(definitionOptions(execution), table);
    }),
    systemFunction("pg_get_partition_constraintdef(oid) text", ({ catalog, execution }, oid: Oid) => {
      const table = catalog.tableOf(oid);
      return table && partitionConstraintText(definitionOptions(execution), table);
    }),
    systemFunction("pg_partition_root(regclass) regclass", ({ catalog }, oid: Oid) => {
      const members = new Map(partitionTreeOf(catalog, oid).map((member) => [member.oid, member]));
      let root = members.get(oid);
      while (root?.parent !== undefined) root = members.get(root.parent);
      return root?.oid;
    }),
  ],
};
