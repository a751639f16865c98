/**
 * What one role may do in one database, at one version of the roles. All checks of ownership and privileges go through
 * this class (design/security.md#sql-roles).
 * Source  PostgreSQL 15, sections 5.7 and 22.3 of its documentation.
 *
 * authority/cluster-permissions. A user's permissions on the database count as privileges: `read` as membership in
 *     `pg_read_all_data`, `write` as membership in `pg_write_all_data`, and `ddl` as the ownership of every object.
 * authority/in-plan-key. Privileges are checked and policies are applied when a statement is bound. So a plan is used
 *     only with the catalog version and the `key` of the authority that it was made for.
 */

import { DATABASE_OWNER } from "../../access/role-oids.ts";
import type { Membership, SqlRole } from "../../access/sql-roles.ts";
import { concurrentUpdate, SqlError } from "../sql-error.ts";
import { type Acl, aclKindOf, aclOf, type Owned, type Privilege, PUBLIC } from "./acl.ts";
import type { Catalog } from "./catalog.ts";
import type { Column, Oid, Schema, Table } from "./relation.ts";
import { plainRole, type RoleCatalog } from "./roles.ts";

export interface AuthorityScope {
  readonly roles: RoleCatalog;
  readonly database: { readonly name: string; readonly owner: string };
  /** The setting `row_security`. False: a statement fails instead of being filtered by policies. */
  readonly appliesPolicies: boolean;
}

/** The words for `CatalogObject.kind` in error messages, where they differ. */
const nouns: Readonly<Record<string, string>> = {
  enum: "type",
  composite: "type",
  domain: "type",
  range: "type",
  multirange: "type",
  "search-configuration": "text search configuration",
  "search-dictionary": "text search dictionary",
};

export function nounOf(object: Owned): string {
  if ("materialized" in object && object.materialized !== undefined) return "materialized view";
  if ("routineKind" in object && typeof object.routineKind === "string") return object.routineKind;
  return nouns[object.kind] ?? object.kind.replaceAll("-", " ");
}

export const permissionDenied = (object: Owned, noun: string = nounOf(object)): SqlError =>
  new SqlError("42501", `permission denied for ${noun} ${object.name}`);

/** What looking up a name needs of an authority. */
export type SchemaUsage = Pick<Authority, "requireUsage" | "usablePath">;

/** For a query thread, which has no roles. The role lacks USAGE on the `closed` schemas. */
export function usageWithout(closed: readonly Oid[]): SchemaUsage {
  const closedSchema = (catalog: Catalog, name: string): Schema | undefined => {
    const schema = name === "pg_temp" ? undefined : catalog.schema(name);
    return schema !== undefined && closed.includes(schema.oid) ? schema : undefined;
  };
  return {
    requireUsage: (catalog, name) => {
      const schema = closedSchema(catalog, name);
      if (schema !== undefined) throw permissionDenied(schema);
    },
    usablePath: (catalog, path) => path.filter((name) => closedSchema(catalog, name) === undefined),
  };
}

export class Authority {
  readonly scope: AuthorityScope;
  readonly user: string;
  readonly role: SqlRole;
  /** authority/in-plan-key */
  readonly key: string;
  readonly isSuperuser: boolean;
  /** A superuser, or a user with the permission `ddl` on the database. */
  readonly ownsAll: boolean;
  /** May create and drop the database. */
  readonly managesDatabase: boolean;
  readonly #readsAll: boolean;
  readonly #writesAll: boolean;
  /** The role itself, and the roles whose privileges it inherits. */
  readonly #inherited: ReadonlySet<string>;

  /** `invoker`: the authority that uses a view of this role. Its permissions of the cluster also apply here. */
  constructor(scope: AuthorityScope, user: string, invoker?: Authority) {
    const { roles, database, appliesPolicies } = scope;
    const known = roles.role(user);
    this.scope = scope;
    this.user = user;
    this.role = known ?? plainRole(user);
    const parts = [roles.version, roles.draft?.id, roles.implicitUser, database.owner, appliesPolicies, user];
    this.key = JSON.stringify(parts);
    // A guest under another name, or a user who has been removed, may have created the view.
    this.isSuperuser = known === undefined ? invoker?.isSuperuser === true : known.isSuperuser || known.isAdmin;
    this.#inherited = this.#closure((member, { inherits = member.inherits }) => inherits);
    const holds = (action: "read" | "write" | "ddl"): boolean => roles.holds(user, action, database.name);
    const invokerHolds = (action: "read" | "write"): boolean =>
      invoker !== undefined && roles.holds(invoker.user, action, database.name);
    // authority/cluster-permissions
    this.ownsAll = this.isSuperuser || (holds("ddl") && holds("read"));
    this.managesDatabase = this.isSuperuser || holds("ddl");
    this.#readsAll = holds("read") || invokerHolds("read") || this.#inherited.has("pg_read_all_data");
    this.#writesAll =
      (holds("write") && holds("read")) || invokerHolds("write") || this.#inherited.has("pg_write_all_data");
  }

  /** The authority with which the view reads its tables. Fails with 42501 (roles/owner-by-serial). */
  ofView(view: Owned): Authority {
    if (this.isSuperuser && this.scope.roles.isReplaced(view)) return this;
    this.scope.roles.requireSameOwner(view);
    return view.owner === this.user ? this : new Authority(this.scope, view.owner, this);
  }

  #closure(
    follows: (member: SqlRole, membership: Pick<Membership, "inherits" | "canSet">) => boolean,
  ): ReadonlySet<string> {
    const { roles, database } = this.scope;
    const found = new Set([this.user]);
    for (const name of found) {
      const role = roles.role(name) ?? plainRole(name);
      for (const membership of roles.membershipsOf(role)) if (follows(role, membership)) found.add(membership.role);
      if (name === database.owner && follows(role, {})) found.add(DATABASE_OWNER);
    }
    return found;
  }

  /** The role itself, and the roles whose privileges it inherits. */
  get inherited(): ReadonlySet<string> {
    return this.#inherited;
  }

  /** The role itself, and the roles of which it is a direct or indirect member. */
  get memberships(): ReadonlySet<string> {
    return this.#closure(() => true);
  }

  hasPrivilegesOf(role: string): boolean {
    return this.isSuperuser || this.#inherited.has(role);
  }

  /** Whether SET ROLE may select the role. */
  isMemberOf(role: string): boolean {
    return this.isSuperuser || this.#closure((_, { canSet = true }) => canSet).has(role);
  }

  /** Fails with 42501. */
  requireMember(role: string): void {
    if (!this.isMemberOf(role)) throw new SqlError("42501", `must be able to SET ROLE "${role}"`);
  }

  isAdminOf(role: string): boolean {
    const { roles } = this.scope;
    const grants = [...this.memberships].flatMap((name) => roles.membershipsOf(roles.role(name) ?? plainRole(name)));
    return this.isSuperuser || grants.some((one) => one.role === role && one.hasAdminOption);
  }

  owns({ owner }: Pick<Owned, "owner">): boolean {
    return this.ownsAll || this.#inherited.has(owner);
  }

  /** Fails with 42501. */
  requireOwner(object: Owned, noun: string = nounOf(object)): void {
    if (!this.owns(object)) throw new SqlError("42501", `must be owner of ${noun} ${object.name}`);
  }

  /** For ANALYZE, REINDEX and REFRESH. Unlike in PostgreSQL, an owner cannot lose this. */
  maintains(relation: Owned): boolean {
    return this.owns(relation) || this.has(relation, "m");
  }

  /** Fails with 42501. */
  requireMaintainer(relation: Owned, noun?: string): void {
    if (!this.maintains(relation)) throw permissionDenied(relation, noun);
  }

  /** For what PostgreSQL allows only to superusers, and what affects only this database. Fails with 42501. */
  requireAdministrator(message: string, hint?: string): void {
    if (!this.ownsAll) throw new SqlError("42501", message, { hint });
  }

  has(object: Owned, privilege: Privilege): boolean {
    return this.isSuperuser || this.#hasOnAll(object, privilege) || this.#isIn(aclOf(object), privilege, "privileges");
  }

  #hasOnAll(object: Owned, privilege: Privilege): boolean {
    const kind = aclKindOf(object);
    if (kind === "table" || kind === "sequence") {
      if (privilege === "r") return this.#readsAll;
      if (privilege === "m" && this.#inherited.has("pg_maintain")) return true;
      if ("awdU".includes(privilege)) return this.#writesAll;
    }
    return this.ownsAll || (kind === "schema" && privilege === "U" && (this.#readsAll || this.#writesAll));
  }

  #isIn(acl: Acl | undefined, privilege: Privilege, field: "privileges" | "grantable"): boolean {
    const applies = (grantee: string): boolean => grantee === PUBLIC || this.#inherited.has(grantee);
    return acl?.some((item) => item[field].includes(privilege) && applies(item.grantee)) === true;
  }

  /** Fails with 42501. `noun`: the kind of object in the message. */
  require(object: Owned, privilege: Privilege, noun?: string): void {
    if (!this.has(object, privilege)) throw permissionDenied(object, noun);
  }

  hasOnColumn(relation: Owned, column: Pick<Column, "acl"> | undefined, privilege: Privilege): boolean {
    return this.has(relation, privilege) || this.#isIn(column?.acl, privilege, "privileges");
  }

  /** `column`: also considers its grant options. */
  mayGrant(object: Owned, privilege: Privilege, column?: Pick<Column, "acl">): boolean {
    return this.owns(object) || this.#isIn([...aclOf(object), ...(column?.acl ?? [])], privilege, "grantable");
  }

  /** Whether the table's policies apply to this role. Fails with 40001 (newest-privileges/policy-or-retry). */
  isSubjectToPolicies(table: Table): boolean {
    if (table.hasRowSecurity !== true || this.isSuperuser || this.role.bypassesRowSecurity) return false;
    if (table.forcesRowSecurity !== true && this.owns(table)) return false;
    if (table.hasNewerPolicies !== true) return true;
    throw concurrentUpdate({
      detail: `The policies of table "${table.name}" use a definition that is newer than the transaction's snapshot.`,
      hint: "Retry the transaction.",
    });
  }

  /** For a qualified name. Fails with 42501. */
  requireUsage(catalog: Catalog, name: string): void {
    const schema = this.isSuperuser || name === "pg_temp" ? undefined : catalog.schema(name);
    if (schema !== undefined) this.require(schema, "U");
  }

  /** The search path without the schemas on which the role lacks USAGE. */
  usablePath(catalog: Catalog, path: readonly string[]): readonly string[] {
    if (this.ownsAll || this.#readsAll) return path;
    return path.filter((name) => {
      const schema = catalog.schema(name);
      return schema === undefined || name === "pg_temp" || this.has(schema, "U");
    });
  }
}
