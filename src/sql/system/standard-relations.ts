/**
 * The views of `information_schema` for schemas, tables, views, sequences and columns.
 * Source  PostgreSQL 15, chapter 37 of its documentation.
 *
 * A row about a relation also has the property `relid`, and one about a column `attnum`, for the filters by privilege.
 */

import { BOOTSTRAP_ROLE, DATABASE_OWNER, oidOfRole } from "../../access/role-oids.ts";
import type { Catalog } from "../catalog/catalog.ts";
import { DEFAULT_COLLATION } from "../catalog/collations.ts";
import type { Column, Oid } from "../catalog/relation.ts";
import { PG_CATALOG } from "../catalog/system-relations.ts";
import type { RowOperation } from "../catalog/trigger.ts";
import { hasInsteadTrigger } from "../query/view-targets.ts";
import { builtinTypes } from "../values/type-registry.ts";
import { treeText, viewDefinition } from "./definition-functions.ts";
import { classOid } from "./object-ids.ts";
import { ObjectRows } from "./row-cache.ts";
import { databaseName, numberIn, schemaName, textIn, yesOrNo } from "./row-values.ts";
import { dataTypeColumns, standardTypeFunctions } from "./standard-types.ts";
import type { CatalogRows, Cell, SystemCall, SystemPart, SystemRow, ViewInput } from "./system-part.ts";
import { objectsOf } from "./type-rows.ts";
import { relationsOfKind } from "./view-rows.ts";
import { accepts } from "./view-updatability.ts";

/** `table_catalog`, `table_schema` and `table_name`, for a row of `pg_class`. */
const tableColumns = (rows: CatalogRows, relation: SystemRow | undefined, prefix = "table"): SystemRow => ({
  relid: relation?.["oid"],
  [`${prefix}_catalog`]: databaseName,
  [`${prefix}_schema`]: schemaName(rows, relation?.["relnamespace"]),
  [`${prefix}_name`]: relation?.["relname"],
});

const schemaRows = (input: ViewInput): readonly SystemRow[] =>
  input.of("pg_namespace").map((row) => {
    const owner = input.catalog.schemaOf(numberIn(row, "oid"))?.owner ?? BOOTSTRAP_ROLE;
    const schema_owner = row["nspowner"] === oidOfRole(DATABASE_OWNER) ? DATABASE_OWNER : owner;
    return { nspid: row["oid"], catalog_name: databaseName, schema_name: row["nspname"], schema_owner };
  });

/** Whether the operations work on a relation without triggers, as YES or NO. */
function allows(relation: SystemRow, operations: readonly RowOperation[], column?: number): Cell {
  if (relation["relkind"] !== "v") return "YES";
  return (execution) => yesOrNo(accepts(execution, numberIn(relation, "oid"), operations, { column }));
}

function hasTrigger({ catalog }: ViewInput, relation: SystemRow, operation: RowOperation): Cell {
  const view = catalog.relationOf(numberIn(relation, "oid"));
  return yesOrNo(view?.kind === "view" && hasInsteadTrigger(view, operation));
}

const tableRows = (input: ViewInput): readonly SystemRow[] =>
  relationsOfKind(input, "rvp").map((row) => ({
    ...tableColumns(input, row),
    table_type: row["relpersistence"] === "t" ? "LOCAL TEMPORARY" : row["relkind"] === "v" ? "VIEW" : "BASE TABLE",
    is_insertable_into: allows(row, ["INSERT"]),
    is_typed: "NO",
  }));

const viewRows = (input: ViewInput): readonly SystemRow[] =>
  relationsOfKind(input, "v").map((row) => ({
    ...tableColumns(input, row),
    view_definition: (execution) => {
      const view = execution.catalog.relationOf(numberIn(row, "oid"));
      const isOwner = view !== undefined && execution.owner.roles.authority.hasPrivilegesOf(view.owner);
      return isOwner ? viewDefinition(execution, view.oid) : null;
    },
    check_option: input.catalog.relationOf(numberIn(row, "oid"))?.parameters?.["check_option"]?.toUpperCase() ?? "NONE",
    is_updatable: allows(row, ["UPDATE", "DELETE"]),
    is_insertable_into: allows(row, ["INSERT"]),
    is_trigger_updatable: hasTrigger(input, row, "UPDATE"),
    is_trigger_deletable: hasTrigger(input, row, "DELETE"),
    is_trigger_insertable_into: hasTrigger(input, row, "INSERT"),
  }));

/** The columns that describe the type of a row of `pg_attribute`. A domain is described by its base type. */
function typeColumns(rows: CatalogRows, attribute: SystemRow, prefix?: string): SystemRow {
  const type = rows.first("pg_type", "oid", attribute["atttypid"]);
  const collation = numberIn(attribute, "attcollation");
  const named =
    collation === 0 || collation === DEFAULT_COLLATION ? undefined : rows.first("pg_collation", "oid", collation);
  const collationColumns = named && {
    collation_catalog: databaseName,
    collation_schema: schemaName(rows, named["collnamespace"]),
    collation_name: named["collname"],
  };
  if (type?.["typtype"] !== "d" || prefix !== undefined) {
    const own = dataTypeColumns(rows, numberIn(attribute, "atttypid"), numberIn(attribute, "atttypmod"), prefix);
    return { ...own, ...collationColumns };
  }
  return {
    ...dataTypeColumns(rows, numberIn(type, "typbasetype"), numberIn(type, "typtypmod")),
    ...collationColumns,
    domain_catalog: databaseName,
    domain_schema: schemaName(rows, type["typnamespace"]),
    domain_name: type["typname"],
    isNotNull: type["typnotnull"],
  };
}

function identityColumns(catalog: Catalog, table: Oid, number: number): SystemRow | undefined {
  const column = catalog.tableOf(table)?.columns.find((it) => it.number === number);
  const sequence = catalog.relationOf(column?.sequence ?? 0);
  if (sequence?.kind !== "sequence") return undefined;
  return {
    is_identity: "YES",
    identity_generation: column?.identity === "always" ? "ALWAYS" : "BY DEFAULT",
    identity_start: sequence.start,
    identity_increment: sequence.increment,
    identity_maximum: sequence.max,
    identity_minimum: sequence.min,
    identity_cycle: yesOrNo(sequence.isCycled),
  };
}

/** Calls `rowOf` for each column of these kinds of relations. */
function columnsOf(
  input: ViewInput,
  kinds: string,
  rowOf: (relation: SystemRow) => (attribute: SystemRow) => SystemRow | readonly SystemRow[],
): readonly SystemRow[] {
  return relationsOfKind(input, kinds).flatMap((relation) => attributesOf(input, relation).flatMap(rowOf(relation)));
}

const attributesOf = (input: ViewInput, relation: SystemRow): readonly SystemRow[] =>
  input.where("pg_attribute", "attrelid", relation["oid"]).filter(({ attisdropped }) => attisdropped !== true);

/** Whether the column's row is independent of other objects: of user-defined types, collations and sequences. */
const isSelfContained = ({ type, collation, identity }: Column): boolean =>
  builtinTypes.byOid(type) !== undefined && collation === undefined && identity === undefined;

const cachedColumns = new ObjectRows();

const expressionCell =
  (tree: SystemRow, relation: Oid): Cell =>
  (execution) =>
    treeText(execution, textIn(tree, "adbin"), relation);

function columnRows(input: ViewInput): readonly SystemRow[] {
  const types = new Map<string, SystemRow>();
  const rowOf = (relation: SystemRow): ((attribute: SystemRow) => SystemRow) => {
    const [oid, table] = [numberIn(relation, "oid"), tableColumns(input, relation)];
    return (attribute) => {
      const number = numberIn(attribute, "attnum");
      const key = ["atttypid", "atttypmod", "attcollation"].map((column) => numberIn(attribute, column)).join();
      let type = types.get(key);
      if (type === undefined) types.set(key, (type = typeColumns(input, attribute)));
      const defaults = attribute["atthasdef"] === true ? input.where("pg_attrdef", "adrelid", oid) : [];
      const tree = defaults.find(({ adnum }) => adnum === number);
      const expression = tree && expressionCell(tree, oid);
      const isGenerated = attribute["attgenerated"] === "s";
      const own = {
        attnum: number,
        column_name: attribute["attname"],
        ordinal_position: number,
        column_default: isGenerated ? undefined : expression,
        is_nullable: yesOrNo(attribute["attnotnull"] !== true && type["isNotNull"] !== true),
        dtd_identifier: String(number),
        is_self_referencing: "NO",
        is_identity: "NO",
        identity_cycle: "NO",
        is_generated: isGenerated ? "ALWAYS" : "NEVER",
        generation_expression: isGenerated ? expression : undefined,
        is_updatable: allows(relation, ["UPDATE", "DELETE"], number),
      };
      const identity = attribute["attidentity"] === "" ? undefined : identityColumns(input.catalog, oid, number);
      return Object.assign(own, table, type, identity);
    };
  };
  return relationsOfKind(input, "rvp").flatMap((relation) => {
    const compute = (): readonly SystemRow[] => attributesOf(input, relation).map(rowOf(relation));
    const table = input.catalog.tableOf(numberIn(relation, "oid"));
    if (table?.columns.every(isSelfContained) !== true) return compute();
    return cachedColumns.of(table, compute, schemaName(input, table.schema));
  });
}

const attributeRows = (input: ViewInput): readonly SystemRow[] =>
  columnsOf(input, "c", (relation) => (attribute) => ({
    ...tableColumns(input, relation, "udt"),
    ...typeColumns(input, attribute, "attribute_udt"),
    relid: undefined,
    attribute_name: attribute["attname"],
    ordinal_position: attribute["attnum"],
    is_nullable: "YES",
    dtd_identifier: String(numberIn(attribute, "attnum")),
    is_derived_reference_attribute: "NO",
  }));

const elementRows = (input: ViewInput): readonly SystemRow[] =>
  columnsOf(input, "rvpc", (relation) => (attribute) => {
    const type = input.first("pg_type", "oid", attribute["atttypid"]);
    const element = type?.["typlen"] === -1 ? numberIn(type, "typelem") : 0;
    if (element === 0) return [];
    const { data_type, udt_catalog, udt_schema, udt_name } = dataTypeColumns(input, element, -1);
    const number = numberIn(attribute, "attnum");
    return {
      ...tableColumns(input, relation, "object"),
      ...{ data_type, udt_catalog, udt_schema, udt_name },
      object_type: relation["relkind"] === "c" ? "USER-DEFINED TYPE" : "TABLE",
      collection_type_identifier: String(number),
      dtd_identifier: `a${number}`,
    };
  });

const compositeRows = (input: ViewInput): readonly SystemRow[] =>
  relationsOfKind(input, "c").map((row) => ({
    ...tableColumns(input, row, "user_defined_type"),
    relid: undefined,
    user_defined_type_category: "STRUCTURED",
    is_instantiable: "YES",
  }));

/** Omits the sequences of identity columns. */
function* sequenceRows(catalog: Catalog, rows: CatalogRows): Iterable<SystemRow> {
  for (const sequence of objectsOf(catalog)) {
    if (sequence.kind !== "sequence") continue;
    const columns = catalog.tableOf(sequence.ownedBy?.table ?? 0)?.columns ?? [];
    if (columns.some((column) => column.sequence === sequence.oid && column.identity !== undefined)) continue;
    yield {
      ...tableColumns(rows, rows.first("pg_class", "oid", sequence.oid), "sequence"),
      ...dataTypeColumns(rows, sequence.type, -1),
      start_value: sequence.start,
      minimum_value: sequence.min,
      maximum_value: sequence.max,
      increment: sequence.increment,
      cycle_option: yesOrNo(sequence.isCycled),
    };
  }
}

/** What views read: a row for each column, or for each relation. */
async function viewUsageRows(call: SystemCall, hasColumns: boolean): Promise<readonly SystemRow[]> {
  const [rules, classes] = [classOid("pg_rewrite"), classOid("pg_class")];
  const found = new Map<string, SystemRow>();
  for (const { classid, objid, refclassid, refobjid, refobjsubid, deptype } of await call.all("pg_depend")) {
    if (classid !== rules || refclassid !== classes || deptype !== "n") continue;
    const view = call.first("pg_class", "oid", call.first("pg_rewrite", "oid", objid)?.["ev_class"]);
    const table = call.first("pg_class", "oid", refobjid);
    const column = call.where("pg_attribute", "attrelid", refobjid).find(({ attnum }) => attnum === refobjsubid);
    if (view?.["relkind"] !== "v" || !/[rvp]/.test(textIn(table, "relkind")) || (hasColumns && column === undefined))
      continue;
    const row = { ...tableColumns(call, view, "view"), ...tableColumns(call, table), column_name: column?.["attname"] };
    found.set(JSON.stringify([objid, refobjid, hasColumns && refobjsubid]), row);
  }
  return [...found.values()];
}

const collationRows = (input: ViewInput): readonly SystemRow[] =>
  input.of("pg_collation").map((row) => ({
    collation_catalog: databaseName,
    collation_schema: schemaName(input, row["collnamespace"] ?? PG_CATALOG),
    collation_name: row["collname"],
    pad_attribute: "NO PAD",
    character_set_name: "UTF8",
  }));

export const standardRelationPart: SystemPart = {
  builtinRows: {
    "information_schema.information_schema_catalog_name": () => [{ catalog_name: databaseName }],
    "information_schema.character_sets": () => [
      {
        character_set_name: "UTF8",
        character_repertoire: "UCS",
        form_of_use: "UTF8",
        default_collate_catalog: databaseName,
      },
    ],
  },
  rows: { "information_schema.sequences": sequenceRows },
  views: {
    "information_schema.schemata": schemaRows,
    "information_schema.tables": tableRows,
    "information_schema.views": viewRows,
    "information_schema.columns": columnRows,
    "information_schema.column_udt_usage": (input) => input.of("information_schema.columns"),
    "information_schema.column_domain_usage": (input) =>
      input.of("information_schema.columns").filter((row) => row["domain_name"] !== undefined),
    "information_schema.attributes": attributeRows,
    "information_schema.element_types": elementRows,
    "information_schema.user_defined_types": compositeRows,
    "information_schema.collations": collationRows,
    "information_schema.collation_character_set_applicability": collationRows,
  },
  liveRows: {
    "information_schema.view_table_usage": (call) => viewUsageRows(call, false),
    "information_schema.view_column_usage": (call) => viewUsageRows(call, true),
  },
  functions: standardTypeFunctions,
};
