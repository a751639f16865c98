/**
 * The roles that a session sees: the cluster's users, the predefined roles, and the changes of its open transaction.
 * Source  PostgreSQL 15, section 22.5 of its documentation (predefined roles).
 *
 * roles/owner-by-serial. A table, view or routine acts with the privileges of its owner, and never with those of a
 *     later role of the same name (design/security.md#sql-roles). DROP ROLE sees only the current catalogs, so the name
 *     alone is not enough.
 *
 * Without it: a role with CREATEROLE creates the role "boss", gives it a temporary SECURITY DEFINER function, and drops
 * it from another session. When an administrator gets that name, the function runs as that administrator.
 *
 * roles/current-draft. A draft contains whole roles, and hides what other clients change in them. So a transaction runs
 *     no statement after such a change. Otherwise ALTER ROLE of its own role would let it keep revoked privileges.
 */

import { BOOTSTRAP_ROLE, isPredefinedRole, predefinedOids } from "../../access/role-oids.ts";
import {
  type DatabaseAction,
  defaultSqlAttributes,
  isSameRole,
  type RoleChange,
  type SqlRole,
  type SqlRoles,
} from "../../access/sql-roles.ts";
import { quotedName } from "../functions/quote.ts";
import { SqlError } from "../sql-error.ts";
import type { Owned, Ownership } from "./acl.ts";

/** The kinds of objects whose definitions run with the privileges of their owner. */
export const actsAsOwner = ({ kind }: Pick<Owned, "kind">): boolean =>
  kind === "table" || kind === "view" || kind === "routine";

/** A role that is not stored, and has no attributes. */
export const plainRole = (name: string): SqlRole => ({
  ...defaultSqlAttributes,
  name,
  serial: 0,
  verifier: undefined,
  isAdmin: false,
  connectsTo: undefined,
  canLogin: false,
});

/** Whether the role has an attribute whose effect is not limited to one database. */
export const reachesBeyondDatabase = (role: SqlRole): boolean =>
  role.isSuperuser || role.isAdmin || role.canCreateRole || role.canCreateDatabase;

/** The role of a name that a guest or the node itself has chosen. */
const implicitSuperuser = (name: string): SqlRole => ({
  ...plainRole(name),
  isSuperuser: true,
  canCreateRole: true,
  canCreateDatabase: true,
  canLogin: true,
  isReplication: true,
  bypassesRowSecurity: true,
});

function predefinedRole(name: string): SqlRole {
  const parents = name === "pg_monitor" ? ["pg_read_all_settings", "pg_read_all_stats", "pg_stat_scan_tables"] : [];
  const memberOf = parents.map((role) => ({ role, serial: 0, grantor: BOOTSTRAP_ROLE, hasAdminOption: false }));
  return { ...plainRole(name), memberOf };
}

/** The uncommitted changes of a transaction. Immutable, so a savepoint can keep it. */
export interface RoleDraft {
  /** Unique in the process. */
  readonly id: number;
  readonly changes: ReadonlyMap<string, RoleChange>;
}

export const concurrentRoleChange = (): SqlError =>
  new SqlError("40001", "could not serialize access due to a concurrent change of a role");

export class RoleCatalog implements SqlRoles {
  readonly version: number;
  readonly draft: RoleDraft | undefined;
  /** The name of a session that is a superuser regardless of the store: that of a guest, or of the node itself. */
  readonly implicitUser: string | undefined;
  readonly #stored: SqlRoles;
  /** The version of the store with which the draft was last compared. */
  #checkedVersion: number | undefined;

  constructor(stored: SqlRoles, draft: RoleDraft | undefined, implicitUser: string | undefined) {
    this.version = stored.version;
    this.#stored = stored;
    this.draft = draft;
    this.implicitUser = implicitUser;
  }

  with(draft: RoleDraft): RoleCatalog {
    return new RoleCatalog(this.#stored, draft, this.implicitUser);
  }

  /** roles/current-draft. Fails with 40001, as the commit would. */
  requireCurrentDraft(): void {
    if (this.#checkedVersion === this.#stored.version) return;
    for (const { name, before } of this.draft?.changes.values() ?? [])
      if (!isSameRole(this.#stored.role(name), before)) throw concurrentRoleChange();
    this.#checkedVersion = this.#stored.version;
  }

  /** Undefined also for the roles that exist without being users. */
  stored(name: string): SqlRole | undefined {
    const change = this.draft?.changes.get(name);
    return change === undefined ? this.#stored.role(name) : change.after;
  }

  role(name: string): SqlRole | undefined {
    if (isPredefinedRole(name)) return predefinedRole(name);
    const stored = this.stored(name);
    if (name === this.implicitUser && stored !== undefined) return { ...stored, isSuperuser: true };
    return stored ?? (name === this.implicitUser || name === BOOTSTRAP_ROLE ? implicitSuperuser(name) : undefined);
  }

  list(): readonly SqlRole[] {
    const names = [
      BOOTSTRAP_ROLE,
      ...predefinedOids.keys(),
      ...this.#stored.list().map(({ name }) => name),
      ...(this.draft?.changes.keys() ?? []),
      this.implicitUser ?? BOOTSTRAP_ROLE,
    ];
    return [...new Set(names)].flatMap((name) => this.role(name) ?? []);
  }

  holds(name: string, action: DatabaseAction, database: string): boolean {
    return this.stored(name)?.serial === this.#stored.role(name)?.serial && this.#stored.holds(name, action, database);
  }

  /** roles/owner-by-serial: whether the name of the owner now belongs to another role. */
  isReplaced({ owner, ownerSerial }: Ownership): boolean {
    return ownerSerial !== undefined && (this.role(owner)?.serial ?? ownerSerial) !== ownerSerial;
  }

  /** Fails with 42501 if `isReplaced`. */
  requireSameOwner(object: Owned): void {
    if (!this.isReplaced(object)) return;
    const role = quotedName(object.owner);
    throw new SqlError("42501", `"${object.name}" belongs to a former role named "${object.owner}"`, {
      hint: `If you trust that role's definitions, give them to the current one: REASSIGN OWNED BY ${role} TO ${role}.`,
    });
  }

  /** The direct memberships in roles that still exist. */
  membershipsOf(role: SqlRole): SqlRole["memberOf"] {
    return role.memberOf.filter(({ role: name, serial }) => {
      const group = this.role(name);
      return group !== undefined && group.serial === serial;
    });
  }
}
