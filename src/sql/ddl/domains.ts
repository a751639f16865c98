/**
 * CREATE DOMAIN and ALTER DOMAIN.
 * Source  PostgreSQL 15, src/backend/commands/typecmds.c, for the messages.
 *
 * domain/validated-under-lock. A new constraint locks every table with a column of the domain before it reads the
 *     stored values. So no writer can add a value that it has checked against the old constraints.
 */
import type { AlterDomainStmt, Constraint, CreateDomainStmt, Node } from "@pgsql/types";
import { type Domain, domainChain, isDomain, valueTable } from "../catalog/domains.ts";
import { containersOf } from "../catalog/name-mentions.ts";
import type { Column, DomainCheck, StoredExpression, Table } from "../catalog/relation.ts";
import { withCurrentColumns } from "../query/bind/stored-expressions.ts";
import { planTableExpression } from "../query/table-expressions.ts";
import { hasState, SqlError } from "../sql-error.ts";
import { as, nameOf, namesOf, nodesOf, visit } from "../syntax/node-tag.ts";
import { hasPart, partTypesOf } from "../values/domain-type.ts";
import { requireType, type SqlType } from "../values/sql-type.ts";
import { storedValue } from "./column-definitions.ts";
import type { DdlContext } from "./ddl-context.ts";
import { findDomain, putDomain } from "./domain-kinds.ts";
import { namingWork, uniqueName } from "./object-names.ts";
import { collationOf } from "./storage-options.ts";
import { valueUse } from "./stored-expression.ts";
import { newType } from "./types.ts";

const impossible: Readonly<Record<string, string>> = {
  CONSTR_UNIQUE: "unique",
  CONSTR_PRIMARY: "primary key",
  CONSTR_EXCLUSION: "exclusion",
  CONSTR_FOREIGN: "foreign key",
};

function rejected({ contype = "CONSTR_NULL" }: Constraint): SqlError {
  const kind = impossible[contype];
  if (kind !== undefined) return new SqlError("42601", `${kind} constraints not possible for domains`);
  const what = contype.startsWith("CONSTR_ATTR") ? "constraint deferrability" : "GENERATED";
  return new SqlError("0A000", `specifying ${what} not supported for domains`);
}

function defaultFrom(ddl: DdlContext, type: Domain, node: Node | undefined): StoredExpression | undefined {
  if (node === undefined || as(node, "A_Const")?.isnull === true) return undefined;
  const table = valueTable(type);
  const use = valueUse(ddl.plan, { ...table.columns[0], name: type.name }, "DEFAULT expressions");
  planTableExpression(ddl.plan, table, { node, text: ddl.text }, use);
  return storedValue(ddl, node, { type: type.domain.base, typmod: type.domain.typmod });
}

/** `validate` binds a check to the tables of other roles, where any other name could refer to a whole row. */
function checkReadsValue(node: Node): void {
  const fields = as(node, "ColumnRef")?.fields;
  if (fields === undefined) return;
  const name = nameOf(fields.at(-2) ?? fields[0]);
  if (fields.length > 1) throw new SqlError("42P01", `missing FROM-clause entry for table "${name}"`);
  if (name !== "value") throw new SqlError("42703", `column "${name}" does not exist`);
}

function checkFrom(ddl: DdlContext, type: Domain, constraint: Constraint): DomainCheck {
  const { conname, raw_expr: node, skip_validation: isUnchecked } = constraint;
  if (node === undefined) throw rejected(constraint);
  if (constraint.is_no_inherit === true)
    throw new SqlError("42P17", "check constraints for domains cannot be marked NO INHERIT");
  const names = new Set(type.domain.checks.map((it) => it.name));
  const isTaken = (name: string): boolean => names.has(name);
  if (conname !== undefined && isTaken(conname))
    throw new SqlError("42710", `constraint "${conname}" for domain "${type.name}" already exists`);
  const source = { node, text: ddl.text };
  const result = planTableExpression(ddl.plan, valueTable(type), source, { clause: "check constraints" }).type;
  visit(node, checkReadsValue);
  if ((result.base ?? result).name !== "bool")
    throw new SqlError("42804", `argument of CHECK must be type boolean, not type ${result.sqlName}`);
  const name = conname ?? uniqueName(type.name, "", "check", isTaken);
  return { oid: ddl.change.newOid(), name, expression: ddl.stored(node), isValidated: isUnchecked !== true };
}

export async function createDomain(ddl: DdlContext, statement: CreateDomainStmt): Promise<string> {
  const identity = newType(ddl, namesOf(statement.domainname));
  const { type: base, typmod } = ddl.type(statement.typeName);
  if ((base.element ?? base).kind === "pseudo")
    throw new SqlError("42804", `"${base.name}" is not a valid base type for a domain`);
  const parent = ddl.change.catalog.objectOf(base.oid);
  const inherited = isDomain(parent) ? parent.domain : undefined;
  const collation = collationOf(ddl, statement.collClause?.collname, base) ?? inherited?.collation;
  const domain = { base: base.oid, typmod, collation, isNotNull: false, default: inherited?.default, checks: [] };
  let type = putDomain(ddl, { ...identity, kind: "domain", domain }, {});
  const seen = new Set<string>();
  for (const constraint of nodesOf(statement.constraints, "Constraint")) {
    const { contype = "CONSTR_NULL", raw_expr: node } = constraint;
    if (contype === "CONSTR_DEFAULT") {
      if (seen.has(contype)) throw new SqlError("42601", "multiple default expressions");
      type = putDomain(ddl, type, { default: defaultFrom(ddl, type, node) });
    } else if (contype === "CONSTR_NULL" || contype === "CONSTR_NOTNULL") {
      if (seen.has(contype === "CONSTR_NULL" ? "CONSTR_NOTNULL" : "CONSTR_NULL"))
        throw new SqlError("42601", "conflicting NULL/NOT NULL constraints");
      type = putDomain(ddl, type, { isNotNull: contype === "CONSTR_NOTNULL" });
    } else if (contype === "CONSTR_CHECK")
      type = putDomain(ddl, type, { checks: [...type.domain.checks, checkFrom(ddl, type, constraint)] });
    else throw rejected(constraint);
    seen.add(contype);
    await ddl.pace(namingWork(type.domain.checks));
  }
  return "CREATE DOMAIN";
}

/** The stored columns of the domain and of those based on it. Parts of other values cannot be validated. */
function columnsOf(ddl: DdlContext, domain: Domain, isValidated: boolean): readonly (readonly [Table, Column])[] {
  const { catalog } = ddl.change;
  const isBased = ({ oid }: SqlType): boolean => domainChain(catalog, oid).some((it) => it.oid === domain.oid);
  const isInside = (type: SqlType): boolean => partTypesOf(type).some((part) => hasPart(part, isBased));
  const tables = containersOf(catalog, [domain]).filter((it) => it.kind === "table");
  return tables.flatMap((table) =>
    table.columns.flatMap((column) => {
      const type = requireType(catalog.types, column.type);
      if (!isInside(type)) return isBased(type) ? [[table, column] as const] : [];
      if (!isValidated) return [[table, column] as const];
      const user = `column "${table.name}.${column.name}"`;
      throw new SqlError("0A000", `cannot alter type "${domain.name}" because ${user} uses it`);
    }),
  );
}

/** domain/validated-under-lock. Without `check`, tests that no value is null. */
async function validate(ddl: DdlContext, type: Domain, check?: DomainCheck): Promise<void> {
  const isValidated = check?.isValidated !== false;
  for (const [table, column] of columnsOf(ddl, type, isValidated)) {
    await ddl.change.blockWriters(table.rows);
    if (!isValidated) continue;
    const expression = check && overColumn(check.expression, column.name);
    const common = { oid: 0, name: "", isDeferrable: false, isInitiallyDeferred: false, isValidated: true };
    const constraints = expression === undefined ? [] : [{ ...common, type: "check" as const, expression }];
    const collation = requireType(ddl.change.catalog.types, type.domain.base).collationUse?.collation.id ?? "default";
    const columns = table.columns.map((it) => (it === column ? { ...it, collation } : it)); // that of VALUE
    try {
      await ddl.rows.checkRows(
        { ...table, columns },
        { notNull: check === undefined ? [column.number] : [], constraints },
      );
    } catch (error) {
      if (!hasState(error, "23502", "23514") || error.fields.dataType !== undefined) throw error;
      const what = check === undefined ? "null values" : "values that violate the new constraint";
      const fields = { schema: ddl.schemaName(table.schema), table: table.name, column: column.name };
      throw new SqlError(error.sqlState, `column "${column.name}" of table "${table.name}" contains ${what}`, fields);
    }
  }
}

export async function alterDomain(ddl: DdlContext, statement: AlterDomainStmt): Promise<string> {
  const { subtype, def, name = "" } = statement;
  const type = findDomain(ddl, namesOf(statement.typeName));
  if (type instanceof SqlError) throw type;
  ddl.authority.requireOwner(type);
  const { checks } = type.domain;
  const constraint = as(def, "Constraint");
  if (subtype === "T") putDomain(ddl, type, { default: defaultFrom(ddl, type, def) });
  else if (subtype === "N") putDomain(ddl, type, { isNotNull: false });
  else if (subtype === "O" || constraint?.contype === "CONSTR_NOTNULL") {
    if (!type.domain.isNotNull) await validate(ddl, type);
    putDomain(ddl, type, { isNotNull: true });
  } else if (constraint !== undefined) {
    const check = checkFrom(ddl, type, constraint);
    await validate(ddl, type, check);
    putDomain(ddl, type, { checks: [...checks, check] });
  } else if (
    subtype === "X" &&
    type.domain.isNotNull &&
    name === `${type.name}_not_null` &&
    !checks.some((it) => it.name === name)
  ) {
    putDomain(ddl, type, { isNotNull: false });
  } else {
    const check = checks.find((it) => it.name === name);
    if (check === undefined) {
      const message = `constraint "${name}" of domain "${namesOf(statement.typeName).join(".")}" does not exist`;
      ddl.skip(statement.missing_ok, new SqlError("42704", message), "00000");
    } else if (subtype === "V") {
      const validated = { ...check, isValidated: true };
      await validate(ddl, type, validated);
      putDomain(ddl, type, { checks: checks.map((it) => (it === check ? validated : it)) });
    } else putDomain(ddl, type, { checks: checks.filter((it) => it !== check) });
  }
  return "ALTER DOMAIN";
}

/** The check of a domain, with a column in place of VALUE. */
function overColumn({ sql, searchPath, bindings }: StoredExpression, column: string): StoredExpression {
  const renamed = {
    sql,
    searchPath,
    bindings: { path: [], ...bindings, row: { columns: [["value", column] as const] } },
  };
  return bindings === undefined ? { sql: withCurrentColumns(renamed), searchPath } : renamed;
}
