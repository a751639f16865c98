/** The views of `pg_catalog` that summarize relations: `pg_tables`, `pg_views`, `pg_indexes` and `pg_sequences`. */

import { BOOTSTRAP_ROLE } from "../../access/role-oids.ts";
import type { Catalog } from "../catalog/catalog.ts";
import { type Sequence, TEMPORARY_SCHEMA_OID } from "../catalog/relation.ts";
import { indexText } from "../definitions/table-definitions.ts";
import type { SessionExecution } from "../execution/session-context.ts";
import { SqlError } from "../sql-error.ts";
import { definitionOptions, viewDefinition } from "./definition-functions.ts";
import { numberIn, schemaName } from "./row-values.ts";
import { type CatalogRows, type SystemPart, type SystemRow, systemFunction, type ViewInput } from "./system-part.ts";
import { objectsOf } from "./type-rows.ts";

/** The rows of `pg_class` whose `relkind` is one of these letters. */
export const relationsOfKind = (input: ViewInput, kinds: string): readonly SystemRow[] =>
  input.of("pg_class").filter(({ relkind }) => typeof relkind === "string" && kinds.includes(relkind));

const ownerOf = ({ catalog }: CatalogRows, row: SystemRow): string =>
  catalog.relationOf(numberIn(row, "oid"))?.owner ?? BOOTSTRAP_ROLE;

const tableRows = (input: ViewInput): readonly SystemRow[] =>
  relationsOfKind(input, "rp").map((row) => ({
    schemaname: schemaName(input, row["relnamespace"]),
    tablename: row["relname"],
    tableowner: ownerOf(input, row),
    hasindexes: row["relhasindex"] ?? false,
    hasrules: false,
    hastriggers: row["relhastriggers"] ?? false,
    rowsecurity: row["relrowsecurity"] ?? false,
  }));

const viewRows = (input: ViewInput): readonly SystemRow[] =>
  relationsOfKind(input, "v").map((row) => ({
    schemaname: schemaName(input, row["relnamespace"]),
    viewname: row["relname"],
    viewowner: ownerOf(input, row),
    definition: (execution) => viewDefinition(execution, numberIn(row, "oid")),
  }));

function* indexRows(catalog: Catalog): Iterable<SystemRow> {
  for (const table of objectsOf(catalog)) {
    if (table.kind !== "table") continue;
    for (const index of table.indexes) {
      yield {
        schemaname: catalog.schemaOf(table.schema)?.name,
        tablename: table.name,
        indexname: index.name,
        indexdef: (execution) => indexText(definitionOptions(execution), table, index),
      };
    }
  }
}

/** Null before the first `nextval`. */
async function lastValue({ sequences, owner }: SessionExecution, sequence: Sequence): Promise<bigint | null> {
  const { last, isCalled } = await (sequences ?? owner.services.sequences).state(sequence);
  return isCalled ? last : null;
}

const mayRead = ({ owner: { roles } }: SessionExecution, sequence: Sequence): boolean =>
  roles.authority.has(sequence, "r") || roles.authority.has(sequence, "U");

function* sequenceRows(catalog: Catalog): Iterable<SystemRow> {
  for (const sequence of objectsOf(catalog)) {
    if (sequence.kind !== "sequence") continue;
    yield {
      schemaname: catalog.schemaOf(sequence.schema)?.name,
      sequencename: sequence.name,
      sequenceowner: sequence.owner,
      data_type: sequence.type,
      start_value: BigInt(sequence.start),
      min_value: BigInt(sequence.min),
      max_value: BigInt(sequence.max),
      increment_by: BigInt(sequence.increment),
      cycle: sequence.isCycled,
      cache_size: BigInt(sequence.cache),
      last_value: (execution) => (mayRead(execution, sequence) ? lastValue(execution, sequence) : null),
    };
  }
}

export const viewPart: SystemPart = {
  rows: { pg_indexes: indexRows, pg_sequences: sequenceRows },
  views: { pg_tables: tableRows, pg_views: viewRows },
  functions: [
    systemFunction("pg_sequence_last_value(regclass) int8", ({ catalog, execution }, oid: number) => {
      const sequence = catalog.relationOf(oid);
      if (sequence?.kind !== "sequence") throw new SqlError("42809", `"${sequence?.name ?? oid}" is not a sequence`);
      if (!mayRead(execution, sequence)) throw new SqlError("42501", `permission denied for sequence ${sequence.name}`);
      return lastValue(execution, sequence);
    }),
    systemFunction("pg_relation_is_publishable(regclass) bool", (call, oid: number) => {
      const row = call.first("pg_class", "oid", oid);
      return row && call.catalog.tableOf(oid) !== undefined && row["relkind"] !== "m" && row["relpersistence"] === "p";
    }),
    systemFunction("pg_my_temp_schema() oid", ({ catalog }) => catalog.schemaOf(TEMPORARY_SCHEMA_OID)?.oid ?? 0),
    // No session sees the temporary objects of another.
    systemFunction("pg_is_other_temp_schema(oid) bool", () => false),
  ],
};
