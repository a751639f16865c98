/**
 * GRANT and REVOKE of privileges on objects.
 * Source  PostgreSQL 15, src/backend/catalog/aclchk.c, for the rules and the messages.
 */
import type { GrantStmt, Node, ObjectType } from "@pgsql/types";
import type { SqlRole } from "../../../access/sql-roles.ts";
import {
  type Acl,
  type AclKind,
  ALL_PRIVILEGES,
  aclKindOf,
  aclOf,
  common,
  type Owned,
  ownedDatabase,
  type Privilege,
  PUBLIC,
  privilegeNames,
  privilegesOf,
  union,
} from "../../catalog/acl.ts";
import { Authority, permissionDenied } from "../../catalog/authority.ts";
import { referrersOf } from "../../catalog/catalog-indexes.ts";
import type { SqlDatabase } from "../../catalog/catalog-store.ts";
import { installedExtensions } from "../../catalog/extensions.ts";
import { storableAcl } from "../../catalog/maintain-privilege.ts";
import { checkNewerBuiltins } from "../../catalog/newer-builtins.ts";
import type { CatalogObject, Schema, Table, View } from "../../catalog/relation.ts";
import { notSupported, SqlError } from "../../sql-error.ts";
import { as, nameOf, namesOf, nodesOf } from "../../syntax/node-tag.ts";
import { type DdlContext, isSystemSchema, nameOfRange } from "../ddl-context.ts";
import { rangeOf } from "../drop.ts";
import { MemberError } from "../extension-members.ts";
import { findNamed } from "../named-objects.ts";
import { keywordsOf } from "../object-kind.ts";
import { type AclChange, type AclContext, changedAcl } from "./acl-changes.ts";
import { authorityIn, changeDatabase, databaseNamed } from "./databases.ts";
import { grantSagas } from "./saga-grants.ts";

/** With the word for it in messages. */
const kinds: Readonly<Partial<Record<ObjectType, readonly [AclKind, string]>>> = {
  OBJECT_TABLE: ["table", "relation"],
  OBJECT_SEQUENCE: ["sequence", "sequence"],
  OBJECT_SCHEMA: ["schema", "schema"],
  OBJECT_FUNCTION: ["function", "function"],
  OBJECT_PROCEDURE: ["function", "procedure"],
  OBJECT_ROUTINE: ["function", "routine"],
  OBJECT_TYPE: ["type", "type"],
  OBJECT_DOMAIN: ["type", "domain"],
  OBJECT_DATABASE: ["database", "database"],
};

const OBJECT_WORK = 100_000;

export interface Request extends AclChange {
  readonly kind: AclKind;
  /** Undefined: ALL. */
  readonly privileges: string | undefined;
  readonly columns: readonly { readonly name: string; readonly privileges: string | undefined }[];
}

function letterOf(name: string): Privilege {
  const upper = name === "temp" ? "TEMPORARY" : name.toUpperCase();
  const letter = Object.entries(privilegeNames).find(([, one]) => one === upper)?.[0];
  if (letter === undefined) throw new SqlError("42601", `unrecognized privilege type "${name}"`);
  return letter as Privilege; // a key of `privilegeNames`
}

const invalid = (letter: Privilege, noun: string): SqlError =>
  new SqlError("0LP01", `invalid privilege type ${letter === "T" ? "TEMP" : privilegeNames[letter]} for ${noun}`);

/** `isDefault`: for ALTER DEFAULT PRIVILEGES. */
export function requestOf(ddl: DdlContext, statement: GrantStmt, isDefault = false): Request {
  const { objtype = "OBJECT_TABLE", grantor } = statement;
  const [kind, noun] = kinds[objtype] ?? [];
  if (kind === undefined || noun === undefined) throw notSupported(`GRANT or REVOKE on ${keywordsOf(objtype)}`);
  if (grantor !== undefined && ddl.roles.role(grantor).name !== ddl.user)
    throw new SqlError("0A000", "grantor must be current user");
  const grantees = nodesOf(statement.grantees, "RoleSpec").map((it) => ddl.roles.grantee(it, ddl.change.catalog));
  // GRANT … ON TABLE accepts sequences.
  const valid = privilegesOf[kind].all + (kind === "table" && !isDefault ? "U" : "");
  let privileges = statement.privileges === undefined ? undefined : "";
  const columns: Request["columns"][number][] = [];
  for (const { priv_name: name, cols } of nodesOf(statement.privileges, "AccessPriv")) {
    if (cols !== undefined && isDefault) throw new SqlError("0LP01", "default privileges cannot be set for columns");
    if (cols !== undefined && kind !== "table")
      throw new SqlError("0LP01", "column privileges are only valid for relations");
    const letter = name === undefined ? undefined : letterOf(name);
    if (letter !== undefined && !(cols === undefined ? valid : privilegesOf.column.all).includes(letter))
      throw invalid(letter, cols === undefined ? noun : "column");
    if (letter === "m") checkNewerBuiltins(ddl.change.store, "the privilege MAINTAIN");
    if (cols === undefined) privileges = union(privileges ?? "", letter ?? "");
    for (const column of namesOf(cols)) columns.push({ name: column, privileges: letter });
  }
  const [isGrant, isOption] = [statement.is_grant === true, statement.grant_option === true];
  if (isGrant && kind !== "database") enrol(ddl, grantees);
  return { kind, privileges, columns, grantees, isGrant, isOption, isCascade: statement.behavior === "DROP_CASCADE" };
}

/** `other`: the database of GRANT … ON DATABASE. */
export function enrol(ddl: DdlContext, grantees: readonly string[], other?: SqlDatabase): void {
  const authority = other === undefined ? ddl.authority : authorityIn(ddl, other);
  for (const name of grantees) {
    if (!ddl.roles.enrol(name, other?.oid ?? ddl.change.database, authority)) continue;
    const detail = "They include EXECUTE on functions and TEMPORARY by default. No REVOKE from the user undoes this.";
    ddl.notice(
      "00000",
      `user "${name}" now also has the privileges of PUBLIC in database "${authority.scope.database.name}"`,
      detail,
    );
  }
}

/** The permission `connect` admits a user of the cluster, whatever the privilege CONNECT says (`sql-server.ts`). */
function warnIfAdmitted(
  ddl: DdlContext,
  { privileges = "c", grantees, isGrant, isOption }: Request,
  database: string,
): void {
  if (isGrant || isOption || !privileges.includes("c")) return;
  const { catalog } = ddl.roles;
  const isAdmitted = ({ name, origin, isSuperuser, isAdmin }: SqlRole): boolean =>
    (grantees.includes(name) || grantees.includes(PUBLIC)) &&
    origin === "cluster" &&
    !isSuperuser &&
    !isAdmin &&
    catalog.holds(name, "connect", database);
  const [user, ...others] = catalog.list().filter(isAdmitted);
  if (user === undefined) return;
  ddl.warn(
    "01006",
    `user "${user.name}"${others.length === 0 ? "" : ` and ${others.length} more`} can still connect to database "${database}"`,
    {
      hint: "CONNECT does not apply to users from althing user create. Revoke the permission with althing user revoke.",
    },
  );
}

export async function grant(ddl: DdlContext, statement: GrantStmt): Promise<string> {
  const request = requestOf(ddl, statement);
  for (const node of statement.objects ?? []) {
    if (grantSagas(ddl, statement, request, node)) continue;
    if (request.kind === "database") {
      await changeDatabase(ddl, await databaseNamed(ddl, nameOf(node)), (database) => {
        if (request.isGrant) enrol(ddl, request.grantees, database);
        const grants = new Grants(ddl, authorityIn(ddl, database), request);
        return { ...database, acl: grants.onObject(ownedDatabase(database), "database") };
      });
      warnIfAdmitted(ddl, request, nameOf(node));
      continue;
    }
    const isAll = statement.targtype === "ACL_TARGET_ALL_IN_SCHEMA";
    const objects = isAll ? allIn(ddl, statement.objtype, node) : changeable(ddl, statement, node);
    if (isAll) warnOfExtensions(ddl, statement, request, node);
    const grants = new Grants(ddl, ddl.authority, request);
    const changed: CatalogObject[] = [];
    for (const object of objects) {
      changed.push(grants.applyTo(object));
      await ddl.pace(OBJECT_WORK);
    }
    if (changed.length > 0) ddl.change.put(...changed);
    await ddl.pace(OBJECT_WORK);
  }
  return request.isGrant ? "GRANT" : "REVOKE";
}

export function schemaNamed(ddl: DdlContext, name: string): Schema {
  const schema = ddl.change.catalog.schema(name);
  if (schema !== undefined) return schema;
  if (isSystemSchema(name)) throw notSupported("a change of the privileges on a system schema");
  throw new SqlError("3F000", `schema "${name}" does not exist`);
}

function allIn(ddl: DdlContext, type: ObjectType | undefined, node: Node): readonly CatalogObject[] {
  const schema = schemaNamed(ddl, nameOf(node));
  ddl.authority.require(schema, "U");
  const kind = type === undefined ? undefined : kinds[type]?.[0];
  return referrersOf(ddl.change.catalog, schema.oid).filter((object) => {
    if (object.kind === "schema" || object.schema !== schema.oid || aclKindOf(object) !== kind) return false;
    if (object.kind !== "routine" || type === "OBJECT_ROUTINE") return true;
    return (object.routineKind === "procedure") === (type === "OBJECT_PROCEDURE");
  });
}

/**
 * PUBLIC may use the functions and types of an extension, and that cannot be revoked. So a grant on them, which dumps
 * contain, changes nothing.
 */
function changeable(ddl: DdlContext, statement: GrantStmt, node: Node): readonly CatalogObject[] {
  try {
    return named(ddl, statement, node);
  } catch (error) {
    const isPublic = namesOf(as(node, "ObjectWithArgs")?.objname).at(-1) !== "pg_stat_statements_reset";
    if (error instanceof MemberError && statement.is_grant === true && statement.grant_option !== true && isPublic)
      return [];
    throw error;
  }
}

/** ALL FUNCTIONS IN SCHEMA cannot include those of an extension. */
function warnOfExtensions(ddl: DdlContext, { objtype }: GrantStmt, request: Request, node: Node): void {
  if (request.kind !== "function" || objtype === "OBJECT_PROCEDURE") return;
  if (request.isGrant ? !request.isOption : request.isOption || !request.grantees.includes(PUBLIC)) return;
  const [sqlState, what] = request.isGrant
    ? ["01007", "grant options were granted"]
    : ["01006", "privileges could be revoked"];
  for (const { object, schemaName } of installedExtensions(ddl.change.catalog))
    if (schemaName === nameOf(node)) ddl.warn(sqlState, `no ${what} for the functions of extension "${object.name}"`);
}

function named(ddl: DdlContext, { objtype }: GrantStmt, node: Node): readonly CatalogObject[] {
  if (objtype === "OBJECT_SCHEMA") return [schemaNamed(ddl, nameOf(node))];
  const range = as(node, "RangeVar");
  if (range !== undefined) {
    const relation = ddl.find(range);
    if (relation === undefined && ddl.findIndex(range) !== undefined)
      throw new SqlError("42809", `"${range.relname ?? ""}" is an index`);
    if (relation === undefined && isSystemSchema(range.schemaname ?? range.relname ?? ""))
      throw notSupported("a change of the privileges on a system relation");
    if (relation === undefined) throw new SqlError("42P01", `relation "${nameOfRange(range)}" does not exist`);
    if (objtype === "OBJECT_SEQUENCE") ddl.checkKind(relation, objtype);
    return [relation];
  }
  if (objtype === "OBJECT_TYPE" || objtype === "OBJECT_DOMAIN") {
    const name = rangeOf(node);
    const type = ddl.findType(name);
    if (type === undefined && ddl.find(name) !== undefined)
      throw notSupported("a privilege on the row type of a table");
    if (type === undefined) throw new SqlError("42704", `type "${name.relname ?? ""}" does not exist`);
    const kind: string = type.kind;
    if (objtype === "OBJECT_DOMAIN" && kind !== "domain") throw new SqlError("42809", `"${type.name}" is not a domain`);
    return [type];
  }
  const found = findNamed(ddl, objtype, { object: node }, "alter");
  const routine = ddl.change.catalog.objectOf(found?.object.oid ?? 0);
  if (routine === undefined) throw notSupported("a change of the privileges on a built-in function");
  return [routine];
}

export const inheritedBy =
  ({ scope }: Authority): AclContext["inheritedBy"] =>
  (role) =>
    new Authority(scope, role).inherited;

class Grants {
  readonly #ddl: DdlContext;
  readonly #authority: Authority;
  readonly #request: Request;

  constructor(ddl: DdlContext, authority: Authority, request: Request) {
    this.#ddl = ddl;
    this.#authority = authority;
    this.#request = request;
  }

  applyTo(object: CatalogObject): CatalogObject {
    const { privileges, columns, isGrant } = this.#request;
    const kind = aclKindOf(object) ?? "table";
    const changed = privileges === "" ? object : { ...object, acl: this.onObject(object, kind) };
    if (changed.kind !== "table" && changed.kind !== "view") {
      if (columns.length > 0) throw notSupported("a privilege on a column of a sequence");
      return changed;
    }
    const missing = columns.find(({ name }) => !changed.columns.some((column) => column.name === name));
    if (missing !== undefined)
      throw new SqlError("42703", `column "${missing.name}" of relation "${object.name}" does not exist`);
    const { all } = privilegesOf.column;
    if (!isGrant && common(privileges ?? all, all) !== "") this.#requireColumns(changed);
    const onColumn = <T extends { readonly name: string; readonly acl?: Acl | undefined }>(column: T): T => {
      const listed = columns.filter(({ name }) => name === column.name);
      // A privilege that is revoked on the table is revoked on its columns too.
      const implied = isGrant || column.acl === undefined ? "" : common(privileges ?? all, all);
      const requested = listed.reduce((sum, one) => union(sum, one.privileges ?? all), implied);
      if (requested === "") return column;
      const acl = this.#changed(object, column, requested, requested === all);
      return { ...column, acl: acl.length === 0 ? undefined : acl };
    };
    return changed.kind === "table"
      ? { ...changed, columns: changed.columns.map(onColumn) }
      : { ...changed, columns: changed.columns.map(onColumn) };
  }

  /** A REVOKE on a table applies to its columns too, and so needs some privilege that columns can have. */
  #requireColumns(relation: Table | View): void {
    const authority = this.#authority;
    if (authority.owns(relation)) return;
    // Each letter is a privilege.
    const letters = privilegesOf.column.all.split("") as Privilege[];
    const columns = relation.kind === "table" ? [{ name: "tableoid", acl: undefined }] : relation.columns;
    const denied = columns.find((column) => !letters.some((one) => authority.hasOnColumn(relation, column, one)));
    if (denied !== undefined)
      throw new SqlError("42501", `permission denied for column "${denied.name}" of relation "${relation.name}"`);
  }

  onObject(object: Owned, kind: AclKind): Acl {
    const { all } = privilegesOf[kind];
    const { privileges = all } = this.#request;
    if (kind === "table" && privileges.includes("U")) throw invalid("U", "table");
    if (common(privileges, all) !== privileges)
      this.#ddl.warn("0LP01", `sequence "${object.name}" only supports USAGE, SELECT, and UPDATE privileges`);
    return this.#changed(object, undefined, common(privileges, all), this.#request.privileges === undefined);
  }

  #changed(
    object: Owned,
    column: { readonly name: string; readonly acl?: Acl | undefined } | undefined,
    requested: string,
    isAll: boolean,
  ): Acl {
    const authority = this.#authority;
    const before = column === undefined ? aclOf(object) : (column.acl ?? []);
    const { grantor, options } = bestGrantor(authority, object, [...aclOf(object), ...(column?.acl ?? [])], requested);
    const where = column === undefined ? `"${object.name}"` : `column "${column.name}" of relation "${object.name}"`;
    // Each letter is a privilege.
    const letters = column === undefined ? ALL_PRIVILEGES : privilegesOf.column.all;
    const hasAny = (letters.split("") as Privilege[]).some((one) => authority.hasOnColumn(object, column, one));
    if (options === "" && !hasAny)
      throw column === undefined ? permissionDenied(object) : new SqlError("42501", `permission denied for ${where}`);
    if (options === "" || (!isAll && options !== requested)) {
      const [sqlState, verb] = this.#request.isGrant ? ["01007", "were granted"] : ["01006", "could be revoked"];
      this.#ddl.warn(sqlState, `${options === "" ? "no" : "not all"} privileges ${verb} for ${where}`);
    }
    const context = {
      owner: object.owner,
      grantor,
      inheritedBy: inheritedBy(authority),
      budget: this.#ddl.execution.environment.budget,
    };
    return storableAcl(this.#ddl.change.store, changedAcl(before, options, this.#request, context));
  }
}

/** The role in whose name the current user acts, and which of the requested privileges that role may grant. */
function bestGrantor(
  authority: Authority,
  object: Owned,
  acl: Acl,
  requested: string,
): { readonly grantor: string; readonly options: string } {
  if (authority.ownsAll) return { grantor: object.owner, options: requested };
  let best = { grantor: authority.user, options: "" };
  for (const grantor of authority.inherited) {
    const held = acl.reduce((all, item) => (item.grantee === grantor ? union(all, item.grantable) : all), "");
    const options = grantor === object.owner ? requested : common(held, requested);
    if (options.length > best.options.length) best = { grantor, options };
  }
  return best;
}
