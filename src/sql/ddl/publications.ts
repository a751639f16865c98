/**
 * CREATE and ALTER PUBLICATION, and publications as a kind of object (`object-kind.ts`).
 * Source  PostgreSQL 15, src/backend/commands/publicationcmds.c, for the rules and the messages.
 *
 * feed/no-missed-writer. A catalog change that subscribes to a table locks it (catalog/table-lock). So every writer
 *     either commits before that change, or records its rows.
 */
import type { AlterPublicationStmt, CreatePublicationStmt, Node, PublicationObjSpec } from "@pgsql/types";
import { ownedDatabase } from "../catalog/acl.ts";
import type { Catalog } from "../catalog/catalog.ts";
import type { CatalogChange } from "../catalog/catalog-change.ts";
import { heirsOf } from "../catalog/inheritance.ts";
import {
  type Publication,
  type PublicationAction,
  type PublicationMember,
  publicationActions,
} from "../catalog/publication.ts";
import { isPublishable, newlyCaptured, publicationsOf } from "../catalog/publications.ts";
import { isTemporary, type Table } from "../catalog/relation.ts";
import { notSupported, SqlError } from "../sql-error.ts";
import { nameOf, namesOf, nodesOf } from "../syntax/node-tag.ts";
import { booleanOption, checkDistinctOptions, optionText } from "../syntax/option-value.ts";
import type { DdlContext } from "./ddl-context.ts";
import { type NamedKind, type ObjectKind, visibleName } from "./object-kind.ts";
import { currentDatabase } from "./privileges/databases.ts";
import { followNames } from "./subscribed-tables.ts";

type Listed = Omit<PublicationMember, "oid" | "publication">;

/** feed/no-missed-writer */
export async function lockNewlyCaptured(change: CatalogChange, before: Catalog): Promise<void> {
  if (change.catalog === before) return;
  followNames(change, before);
  for (const { rows } of newlyCaptured(before, change.catalog)) await change.blockWriters(rows);
}

export function findPublication(catalog: Catalog, name: string): Publication | SqlError {
  const found = publicationsOf(catalog).find((it) => it.name === name);
  return found ?? new SqlError("42704", `publication "${name}" does not exist`);
}

function checkNameFree(ddl: DdlContext, name: string): void {
  if (!(findPublication(ddl.change.catalog, name) instanceof SqlError))
    throw new SqlError("42710", `publication "${name}" already exists`);
}

export async function createPublication(ddl: DdlContext, statement: CreatePublicationStmt): Promise<string> {
  const { pubname: name = "", options, pubobjects, for_all_tables: isAllTables = false } = statement;
  ddl.authority.require(ownedDatabase(await currentDatabase(ddl)), "C");
  if (isAllTables) ddl.authority.requireAdministrator("must be superuser to create FOR ALL TABLES publication");
  checkNameFree(ddl, name);
  const empty: Publication = {
    ...{ oid: ddl.change.newOid(), kind: "publication", schema: 0, name, owner: ddl.user },
    ...{ actions: publicationActions, isAllTables, isViaRoot: false, members: [] },
  };
  put(ddl, withMembers(ddl, withOptions(ddl, empty, options), await listedIn(ddl, pubobjects)));
  return "CREATE PUBLICATION";
}

export async function alterPublication(ddl: DdlContext, statement: AlterPublicationStmt): Promise<string> {
  const { pubname = "", options, pubobjects, action } = statement;
  const found = findPublication(ddl.change.catalog, pubname);
  if (found instanceof SqlError) throw found;
  ddl.authority.requireOwner(found);
  if (options === undefined && found.isAllTables) {
    throw new SqlError("55000", `publication "${pubname}" is defined as FOR ALL TABLES`, {
      detail: "Tables cannot be added to or dropped from FOR ALL TABLES publications.",
    });
  }
  const listed = await listedIn(ddl, pubobjects, action === "AP_DropObjects");
  if (options !== undefined) put(ddl, withOptions(ddl, found, options));
  else if (action === "AP_DropObjects") put(ddl, withoutMembers(ddl, found, listed));
  else put(ddl, withMembers(ddl, action === "AP_SetObjects" ? { ...found, members: [] } : found, listed));
  return "ALTER PUBLICATION";
}

function withOptions(ddl: DdlContext, publication: Publication, options: readonly Node[] | undefined): Publication {
  let { actions, isViaRoot } = publication;
  checkDistinctOptions(options ?? [], ddl.text);
  for (const { defname = "", arg } of nodesOf(options, "DefElem")) {
    if (defname === "publish") actions = actionsIn(optionText(arg));
    else if (defname === "publish_via_partition_root") isViaRoot = booleanOption(defname, arg);
    else throw new SqlError("42601", `unrecognized publication parameter: "${defname}"`);
  }
  return { ...publication, actions, isViaRoot };
}

function actionsIn(list: string | undefined): readonly PublicationAction[] {
  if (list === undefined) throw new SqlError("42601", "publish requires a parameter");
  const names = list.trim() === "" ? [] : list.split(",").map((name) => name.trim().toLowerCase());
  const unknown = names.find((name) => !publicationActions.some((action) => action === name));
  if (unknown !== undefined)
    throw new SqlError("42601", `unrecognized value for publication option "publish": "${unknown}"`);
  return publicationActions.filter((action) => names.includes(action));
}

async function listedIn(ddl: DdlContext, nodes: readonly Node[] | undefined, isDrop = false): Promise<Listed[]> {
  const listed = new Map<number, Listed>();
  for (const spec of nodesOf(nodes, "PublicationObjSpec")) {
    await ddl.pace(1_000);
    const one = spec.pubtable === undefined ? listedSchema(ddl, spec, isDrop) : listedTable(ddl, spec, isDrop);
    const before = listed.get(one.target);
    if (before !== undefined && (before.columns ?? one.columns) !== undefined)
      throw new SqlError("42710", `conflicting or redundant column lists for table "${nameOfTarget(ddl, one)}"`);
    listed.set(one.target, one);
    const table = spec.pubtable?.relation?.inh === true ? ddl.change.catalog.tableOf(one.target) : undefined;
    for (const { name: relname, schema } of table === undefined ? [] : heirsOf(ddl.change.catalog, table)) {
      const relation = { relname, schemaname: ddl.schemaName(schema) };
      const heir = listedTable(ddl, { pubtable: { ...spec.pubtable, relation } }, isDrop);
      listed.getOrInsert(heir.target, heir);
    }
  }
  return [...listed.values()];
}

function listedSchema(ddl: DdlContext, { name }: PublicationObjSpec, isDrop: boolean): Listed {
  if (!isDrop) ddl.authority.requireAdministrator("must be superuser to add or set schemas");
  const schema = ddl.schemaFor(name);
  if (isTemporary(schema)) throw new SqlError("22023", `cannot add schema "${schema.name}" to publication`);
  return { type: "schema", target: schema.oid };
}

function listedTable(ddl: DdlContext, { pubtable = {} }: PublicationObjSpec, isDrop: boolean): Listed {
  const { relation, columns, whereClause } = pubtable;
  const table = ddl.find(relation);
  if (table === undefined) throw ddl.missing({ ...relation, location: -1 });
  if (isDrop && (columns ?? whereClause) !== undefined)
    throw new SqlError("42601", "column list must not be specified in ALTER PUBLICATION ... DROP");
  if (isDrop) return { type: "table", target: table.oid };
  ddl.authority.requireOwner(table);
  if (table.kind !== "table" || !isPublishable(table)) {
    throw new SqlError("22023", `cannot add relation "${table.name}" to publication`, {
      detail: "Only permanent, logged tables can be published.",
    });
  }
  if (whereClause !== undefined)
    throw notSupported("a row filter in a publication", { hint: "Publish the table or one of its partitions." });
  return { type: "table", target: table.oid, columns: columns && columnNumbers(table, namesOf(columns)) };
}

function columnNumbers(table: Table, names: readonly string[]): readonly number[] {
  const numbers = new Set<number>();
  for (const name of names) {
    const column = table.columns.find((it) => it.name === name);
    if (column === undefined)
      throw new SqlError("42703", `column "${name}" of relation "${table.name}" does not exist`);
    if (column.generated !== undefined)
      throw new SqlError("42P10", `cannot use generated column "${name}" in publication column list`);
    if (numbers.has(column.number))
      throw new SqlError("42710", `duplicate column "${name}" in publication column list`);
    numbers.add(column.number);
  }
  return [...numbers].sort((a, b) => a - b);
}

const nameOfTarget = (ddl: DdlContext, { target }: Listed): string => ddl.change.catalog.objectOf(target)?.name ?? "";

function withMembers(ddl: DdlContext, publication: Publication, listed: readonly Listed[]): Publication {
  const twice = listed.find(({ target }) => publication.members.some((it) => it.target === target));
  if (twice !== undefined) {
    const what = `${twice.type === "table" ? "relation" : "schema"} "${nameOfTarget(ddl, twice)}"`;
    throw new SqlError("42710", `${what} is already member of publication "${publication.name}"`);
  }
  const added = listed.map((it) => ({ ...it, oid: ddl.change.newOid(), publication: publication.oid }));
  return { ...publication, members: [...publication.members, ...added] };
}

function withoutMembers(ddl: DdlContext, publication: Publication, listed: readonly Listed[]): Publication {
  const { members } = publication;
  const absent = listed.find(({ target }) => !members.some((it) => it.target === target));
  if (absent?.type === "table")
    throw new SqlError("42704", `relation "${nameOfTarget(ddl, absent)}" is not part of the publication`);
  if (absent !== undefined)
    throw new SqlError("42704", `tables from schema "${nameOfTarget(ddl, absent)}" are not part of the publication`);
  return { ...publication, members: members.filter(({ target }) => !listed.some((it) => it.target === target)) };
}

/** Rejects column lists that would have no effect. */
function put(ddl: DdlContext, publication: Publication): void {
  const { members, isViaRoot, name } = publication;
  const hasSchemas = members.some(({ type }) => type === "schema");
  for (const member of members.filter(({ columns }) => columns !== undefined)) {
    const isPartitioned = ddl.change.catalog.tableOf(member.target)?.partitioning !== undefined;
    if (!hasSchemas && (isViaRoot || !isPartitioned)) continue;
    throw new SqlError(
      "22023",
      `cannot use column list for relation "${nameOfTarget(ddl, member)}" in publication "${name}"`,
      {
        detail: hasSchemas
          ? "Column lists cannot be specified in publications containing FOR TABLES IN SCHEMA elements."
          : "Column lists cannot be specified for partitioned tables when publish_via_partition_root is false.",
      },
    );
  }
  ddl.change.put(publication);
}

export const publicationKind: ObjectKind<Publication> & NamedKind<Publication> = {
  catalog: "pg_publication",
  within: (holder) => (holder.kind === "publication" ? [holder] : []),
  describe: ({ name }) => `publication ${name}`,
  dependencies: () => [],
  find: (ddl, name) => findPublication(ddl.change.catalog, nameOf(name)),
  put: (ddl, publication) => ddl.change.put(publication),
  rename(ddl, publication, name) {
    checkNameFree(ddl, name);
    ddl.change.put({ ...publication, name });
  },
};

const memberKind = (type: PublicationMember["type"], catalog: string): ObjectKind<PublicationMember> => ({
  catalog,
  within: (holder) => (holder.kind === "publication" ? holder.members.filter((it) => it.type === type) : []),
  describe({ target, publication }, context) {
    const object = context.catalog.objectOf(target);
    const name = object?.kind === "table" ? visibleName(context, object) : object?.name;
    return `publication of ${type} ${name} in publication ${context.catalog.objectOf(publication)?.name}`;
  },
  dependencies: ({ publication, target, columns = [] }) => [
    { oid: publication, type: "auto" },
    { oid: target, type: "auto" },
    ...columns.map((column) => ({ oid: target, column })),
  ],
  remove({ change }, { oid, publication }) {
    const holder = change.catalog.objectOf(publication);
    if (holder?.kind === "publication")
      change.put({ ...holder, members: holder.members.filter((it) => it.oid !== oid) });
  },
});

export const publicationKinds: readonly ObjectKind[] = [
  publicationKind,
  memberKind("table", "pg_publication_rel"),
  memberKind("schema", "pg_publication_namespace"),
];
