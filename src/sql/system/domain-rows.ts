/** Domains in `pg_type`, `pg_constraint` and `information_schema`. */

import type { Catalog } from "../catalog/catalog.ts";
import { DEFAULT_COLLATION } from "../catalog/collations.ts";
import { notNullOid } from "../catalog/derived-oids.ts";
import { type Domain, isDomain } from "../catalog/domains.ts";
import type { DomainCheck } from "../catalog/relation.ts";
import { expressionText } from "../definitions/expression-text.ts";
import type { SessionExecution } from "../execution/session-context.ts";
import { baseTypeOf, requireType } from "../values/sql-type.ts";
import { collationOid } from "./class-rows.ts";
import { definitionOptions } from "./definition-functions.ts";
import { descriptionRows } from "./description-rows.ts";
import { nodeTree } from "./node-tree.ts";
import { databaseName, numberIn, schemaName } from "./row-values.ts";
import { dataTypeColumns } from "./standard-types.ts";
import type { CatalogRows, SystemPart, SystemRow, ViewInput } from "./system-part.ts";
import { layoutOf, objectsOf, typeRows } from "./type-rows.ts";

const domainsOf = (catalog: Catalog): readonly Domain[] => objectsOf(catalog).filter(isDomain);

function domainColumns(catalog: Catalog, { domain }: Domain): SystemRow {
  const base = requireType(catalog.types, domain.base);
  const { isByValue, align, storage } = layoutOf(baseTypeOf(base));
  const value = domain.default;
  return {
    ...{ typbyval: isByValue, typalign: align, typstorage: storage, typelem: 0 },
    typbasetype: base.oid,
    typtypmod: domain.typmod,
    typndims: base.kind === "array" ? 1 : 0,
    typnotnull: domain.isNotNull,
    typcollation: collationOid(baseTypeOf(base), domain.collation),
    typdefaultbin: value && nodeTree({ expressions: [value], type: base.oid }),
    typdefault: value && ((execution) => expressionText(definitionOptions(execution), value, { type: base.oid })),
  };
}

const userTypeRows = (catalog: Catalog): readonly SystemRow[] =>
  domainsOf(catalog).flatMap((it) => typeRows(catalog, it.oid, it, domainColumns(catalog, it)));

function checkRow({ oid, schema, domain }: Domain, check: DomainCheck): SystemRow {
  const definition = (isPretty: boolean) => (execution: SessionExecution) => {
    const text = expressionText(definitionOptions(execution, isPretty), check.expression, { value: domain.base });
    return `CHECK (${text})${check.isValidated ? "" : " NOT VALID"}`;
  };
  return {
    ...{ oid: check.oid, conname: check.name, connamespace: schema, contype: "c", contypid: oid, conislocal: true },
    ...{ confupdtype: " ", confdeltype: " ", confmatchtype: " ", convalidated: check.isValidated },
    conbin: nodeTree({ expressions: [check.expression], value: domain.base }),
    definition: definition(false),
    clause: (execution) => expressionText(definitionOptions(execution), check.expression, { value: domain.base }),
    prettyDefinition: definition(true),
  };
}

function notNullRow({ oid, name, schema }: Domain): SystemRow {
  return {
    ...{ oid: notNullOid(oid), conname: `${name}_not_null`, connamespace: schema, contype: "n", contypid: oid },
    ...{ conislocal: true, confupdtype: " ", confdeltype: " ", confmatchtype: " ", convalidated: true },
    ...{ definition: () => "NOT NULL", clause: "VALUE IS NOT NULL" },
  };
}

function domainNames(rows: CatalogRows, type: SystemRow | undefined): SystemRow {
  return {
    domain_catalog: databaseName,
    domain_schema: schemaName(rows, type?.["typnamespace"]),
    domain_name: type?.["typname"],
  };
}

const standardDomains = (input: ViewInput): readonly SystemRow[] =>
  input
    .of("pg_type")
    .filter(({ typtype }) => typtype === "d")
    .map((type) => {
      const id = numberIn(type, "typcollation");
      const collation = id === DEFAULT_COLLATION ? undefined : input.first("pg_collation", "oid", id);
      return {
        ...domainNames(input, type),
        ...dataTypeColumns(input, numberIn(type, "typbasetype"), numberIn(type, "typtypmod")),
        collation_catalog: collation && databaseName,
        collation_schema: collation && schemaName(input, collation["collnamespace"]),
        collation_name: collation?.["collname"],
        domain_default: type["typdefault"],
        dtd_identifier: "1",
      };
    });

const standardChecks = (input: ViewInput): readonly SystemRow[] =>
  input
    .of("pg_constraint")
    .filter((row) => numberIn(row, "contypid") !== 0)
    .map((row) => ({
      ...domainNames(input, input.first("pg_type", "oid", row["contypid"])),
      constraint_catalog: databaseName,
      constraint_schema: schemaName(input, row["connamespace"]),
      constraint_name: row["conname"],
      check_clause: row["clause"],
      is_deferrable: "NO",
      initially_deferred: "NO",
    }));

export const domainPart: SystemPart = {
  views: {
    "information_schema.domains": standardDomains,
    "information_schema.domain_udt_usage": standardDomains,
    "information_schema.domain_constraints": standardChecks,
    "information_schema.check_constraints": standardChecks,
  },
  rows: {
    pg_type: userTypeRows,
    pg_constraint: (catalog) =>
      domainsOf(catalog).flatMap((it) => [
        ...(it.domain.isNotNull ? [notNullRow(it)] : []),
        ...it.domain.checks.map((check) => checkRow(it, check)),
      ]),
    pg_description: (catalog) =>
      domainsOf(catalog).flatMap(({ domain }) => domain.checks.flatMap((it) => descriptionRows("pg_constraint", it))),
  },
};
