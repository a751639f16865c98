/**
 * CREATE, ALTER, DROP and COMMENT ON EXTENSION. The catalog stores only the name and the schema; the objects of an
 * extension are built in (`extensions/`).
 * Source  PostgreSQL 15, src/backend/commands/extension.c, for the messages.
 */
import type { AlterExtensionStmt, CreateExtensionStmt, Node } from "@pgsql/types";
import { findExtension, plpgsqlExtension, SYSTEM_SCHEMA } from "../catalog/extensions.ts";
import type { CatalogObject, Extension, Oid } from "../catalog/relation.ts";
import { inputTypesOf } from "../catalog/routine.ts";
import { availableExtension, availableExtensions } from "../extensions/available.ts";
import type { AvailableExtension } from "../extensions/define-extension.ts";
import { loadExtension } from "../extensions/loaded-extension.ts";
import type { PlanContext } from "../query/query-plan.ts";
import { notSupported, SqlError } from "../sql-error.ts";
import { nameOf, nodesOf } from "../syntax/node-tag.ts";
import { checkDistinctOptions } from "../syntax/option-value.ts";
import type { DdlContext } from "./ddl-context.ts";
import { extensionWithFunction } from "./extension-members.ts";
import { dependsOn, type NamedKind, type ObjectKind, visibleName } from "./object-kind.ts";

function optionsOf(ddl: DdlContext, options: readonly Node[] | undefined): ReadonlyMap<string, string> {
  checkDistinctOptions(options ?? [], ddl.text);
  return new Map(nodesOf(options, "DefElem").map(({ defname = "", arg }) => [defname, nameOf(arg)]));
}

function notAvailable(name: string): SqlError {
  const names = availableExtensions.map((extension) => extension.name).sort();
  return new SqlError("0A000", `extension "${name}" is not available`, {
    detail: `Extensions are built in. The available ones are ${names.join(", ")}.`,
    hint: "The view pg_available_extensions lists them.",
  });
}

export function createExtension(ddl: DdlContext, statement: CreateExtensionStmt): string {
  const { extname: name = "" } = statement;
  if (findExtension(ddl.change.catalog, name) !== undefined) {
    ddl.skip(statement.if_not_exists, ddl.error("42710", `extension "${name}" already exists`));
    return "CREATE EXTENSION";
  }
  const options = optionsOf(ddl, statement.options);
  const available = availableExtension(name);
  if (available === undefined) throw notAvailable(name);
  const { version, comment } = available;
  if (available.isTrusted === false) {
    const hint = "Must be superuser to create this extension.";
    ddl.authority.requireAdministrator(`permission denied to create extension "${name}"`, hint);
  }
  const requested = options.get("new_version") ?? version;
  if (requested !== version) {
    const message = `extension "${name}" has no installation script nor update path for version "${requested}"`;
    throw new SqlError("22023", message, { hint: `The available version is "${version}".` });
  }
  const schemaName = options.get("schema");
  if (schemaName === "pg_temp") throw ddl.error("3F000", 'schema "pg_temp" does not exist');
  const schema = schemaName === "pg_catalog" ? SYSTEM_SCHEMA : ddl.schemaFor(schemaName).oid;
  checkTypeNames(ddl, available, schema, (type) => `type "${type}" already exists`);
  ddl.change.put({ oid: ddl.change.newOid(), kind: "extension", name, schema, owner: ddl.user, version, comment });
  checkFunctionNames(ddl, name, schema);
  return "CREATE EXTENSION";
}

function checkTypeNames(
  ddl: DdlContext,
  available: AvailableExtension,
  schema: Oid,
  message: (name: string) => string,
): void {
  const schemaName = ddl.change.catalog.schemaOf(schema)?.name ?? "pg_catalog";
  for (const { name } of loadExtension(available).typesIn(schemaName)) {
    if (ddl.change.catalog.types.byName(name, schemaName) !== undefined) throw ddl.error("42710", message(name));
  }
}

/** Call after the extension has been stored. */
function checkFunctionNames(ddl: DdlContext, name: string, schema: Oid): void {
  for (const routine of ddl.change.catalog.objects()) {
    if (routine.kind !== "routine" || routine.schema !== schema) continue;
    if (extensionWithFunction(ddl, [ddl.schemaName(schema), routine.name], inputTypesOf(routine))?.object.name === name)
      throw ddl.error("42723", `function "${routine.name}" already exists with same argument types`);
  }
}

const missing = (name: string): SqlError => new SqlError("42704", `extension "${name}" does not exist`);

/** ALTER EXTENSION … UPDATE. There is only one version. */
export function updateExtension(ddl: DdlContext, { extname: name = "", options }: AlterExtensionStmt): string {
  const extension = findExtension(ddl.change.catalog, name);
  if (extension === undefined) throw missing(name);
  ddl.authority.requireOwner(extension, "extension");
  const { version } = extension;
  const requested = optionsOf(ddl, options).get("new_version") ?? version;
  if (requested !== version) {
    const message = `extension "${name}" has no update path from version "${version}" to version "${requested}"`;
    throw ddl.error("22023", message);
  }
  ddl.notice("00000", `version "${version}" of extension "${name}" is already installed`);
  return "ALTER EXTENSION";
}

export const extensionKind: ObjectKind<Extension> & NamedKind<Extension> = {
  catalog: "pg_extension",
  within: (holder) => (holder.kind === "extension" ? [holder] : []),
  describe: ({ name }) => `extension ${name}`,
  dependencies: ({ schema }) => dependsOn(schema),
  find(ddl, node, { command }) {
    const name = nameOf(node);
    const found = findExtension(ddl.change.catalog, name);
    if (found === plpgsqlExtension && command === "drop") throw notSupported("DROP EXTENSION plpgsql");
    return found ?? missing(name);
  },
  put(ddl, extension) {
    // Dumps of old PostgreSQL versions repeat the comment of plpgsql.
    if (extension.oid !== plpgsqlExtension.oid) ddl.change.put(extension);
    else if (extension.comment !== plpgsqlExtension.comment) throw notSupported("another comment on plpgsql");
  },
  setSchema(ddl, extension, schema) {
    const available = availableExtension(extension.name);
    if (schema === extension.schema) return;
    if (available === undefined || extension === plpgsqlExtension)
      throw ddl.error("0A000", `extension "${extension.name}" does not support SET SCHEMA`);
    const where = ddl.schemaName(schema);
    checkTypeNames(ddl, available, schema, (type) => `type "${type}" already exists in schema "${where}"`);
    ddl.change.put({ ...extension, schema });
    checkFunctionNames(ddl, extension.name, schema);
  },
};

/** A type, cast, view, function or operator of an extension. */
interface Member {
  readonly oid: Oid;
  readonly extension: Extension;
}

const contentsOf = (holder: CatalogObject): ReturnType<typeof loadExtension> | undefined => {
  const available = holder.kind === "extension" ? availableExtension(holder.name) : undefined;
  return available && loadExtension(available);
};

function typeName(context: PlanContext, { schema }: Extension, oid: Oid): string {
  const type = context.catalog.types.byOid(oid);
  if (type === undefined || type.schema === "pg_catalog") return type?.sqlName ?? "";
  const name = visibleName(context, { schema, name: (type.element ?? type).name });
  return type.element === undefined ? name : `${name}[]`;
}

function describeRoutine({ oid, extension }: Member, context: PlanContext): string {
  const definition = contentsOf(extension)?.functionOf(oid);
  const { name = "", arguments: declared = [] } = definition ?? {};
  const types = declared.map((it) => {
    const type = context.catalog.types.byName(it);
    return type === undefined ? it : typeName(context, extension, type.oid); // `internal` exists only in signatures
  });
  const text = isOperator(name)
    ? `operator ${name}`
    : `function ${visibleName(context, { schema: extension.schema, name })}`;
  return `${text}(${types.join(",")})`;
}

const isOperator = (name: string): boolean => !/^\w/.test(name);

const memberKind = (
  catalog: string,
  oidsOf: (contents: ReturnType<typeof loadExtension>) => readonly Oid[],
  describe: ObjectKind<Member>["describe"],
): ObjectKind<Member> => ({
  catalog,
  within(extension) {
    const contents = contentsOf(extension);
    return contents === undefined || extension.kind !== "extension"
      ? []
      : oidsOf(contents).map((oid) => ({ oid, extension }));
  },
  describe,
  dependencies: ({ extension }) => [{ oid: extension.oid, type: "extension" }],
});

const routineKind = (catalog: string, ofOperators: boolean): ObjectKind<Member> =>
  memberKind(
    catalog,
    ({ functions }) => functions.filter(({ name }) => isOperator(name) === ofOperators).map(({ oid }) => oid),
    describeRoutine,
  );

export const extensionMemberKinds: readonly ObjectKind[] = [
  memberKind(
    "pg_type",
    ({ types }) => types.map(({ oid }) => oid),
    ({ oid, extension }, context) => `type ${typeName(context, extension, oid)}`,
  ),
  memberKind(
    "pg_class",
    ({ view }) => (view === undefined ? [] : [view.oid]),
    ({ extension }, context) =>
      `view ${visibleName(context, { ...extension, name: contentsOf(extension)?.view?.name ?? "" })}`,
  ),
  memberKind(
    "pg_cast",
    ({ casts }) => casts.map(({ oid }) => oid),
    ({ oid, extension }, context) => {
      const { from = 0, to = 0 } = contentsOf(extension)?.casts.find((cast) => cast.oid === oid) ?? {};
      return `cast from ${typeName(context, extension, from)} to ${typeName(context, extension, to)}`;
    },
  ),
  routineKind("pg_proc", false),
  routineKind("pg_operator", true),
];
