/**
 * The changes that one statement makes to roles, and the limits that the cluster's permissions set on them
 * (design/security.md#sql-roles). They take effect when the transaction commits.
 *
 * role-changes/no-more-than-creator. A new role gets the permission `connect` on databases to which its creator may
 *     connect, and no other. A role that has more than its editor would give it can be changed only by a client with
 *     the permission `users`, and not from within a function, because another user may have written that function.
 * role-changes/guests-stay-guests. A guest changes only the roles that guests have created.
 * role-changes/no-lost-update. A statement may wait between reading a role and storing it, as for the hash of a
 *     password. If the role has changed since the attempt began, it fails with 40001, or it would undo a revocation.
 */
import type { RoleSpec, VariableSetStmt } from "@pgsql/types";
import { withoutLogin } from "../../../access/branch-roles.ts";
import { ANY } from "../../../access/principal.ts";
import { isPredefinedRole } from "../../../access/role-oids.ts";
import { isSameRole, type SqlRole } from "../../../access/sql-roles.ts";
import { isUserName } from "../../../access/user-rows.ts";
import { type Ownership, PUBLIC } from "../../catalog/acl.ts";
import type { Authority } from "../../catalog/authority.ts";
import type { Catalog } from "../../catalog/catalog.ts";
import { ownsObjects } from "../../catalog/catalog-indexes.ts";
import { concurrentRoleChange, type RoleCatalog, type RoleDraft } from "../../catalog/roles.ts";
import { SqlError } from "../../sql-error.ts";

/** The client of a session, as far as it matters for changes of roles. `execution/session-roles.ts` implements it. */
export interface RoleClient {
  readonly login: string;
  readonly sessionUser: string;
  /** The name of the role that the session has assumed, if it now belongs to a later role. */
  readonly replacedRole: string | undefined;
  /** A guest, or a role that a guest has created. */
  readonly isGuest: boolean;
  /** Has the permission `users` of the cluster. */
  readonly managesUsers: boolean;
  /** Has a token that does not include all permissions of its user. */
  readonly isNarrowed: boolean;
  /** Has proven its password in this session. */
  readonly hasPassword: boolean;
  /** Has a token that the cluster has signed, such as that of a login. */
  readonly hasSignedToken: boolean;
  /** The statement is part of a function, a procedure or a DO block. */
  readonly isNested: boolean;
  /** session-roles/owners-code */
  readonly isRestricted: boolean;
  /** The `Routine.author` of the code that the statement stores. */
  readonly author: Ownership | undefined;
  /** Fails with 42501 if another user may have written the running function. `action` follows "denied to". */
  requireTrustedCode(action: string): void;
  /** As `SqlRoleStore.refresh`. */
  refresh(): Promise<void>;
  /** As `SqlRoleStore.wasRemoved`. */
  wasRemoved(name: string): boolean;
  /** As `SqlRoleStore.isOwn`. */
  readonly isBranchRole: ((name: string) => boolean) | undefined;
  /** `database` may be `ANY`. */
  mayConnectTo(database: string): boolean;
  /** Fails with 42501 unless the client may run statements of this class in the database. */
  requireClass(action: "write" | "ddl", database: string): void;
}

/** The canonical name and the value of a SET clause. Without a value it resets the setting. Fails as SET does. */
export type SettingOf = (statement: VariableSetStmt) => readonly [name: string, value: string | undefined];

let lastDraft = 0;

interface RoleSnapshot {
  readonly serials: ReadonlyMap<string, number>;
  readonly stored: ReadonlyMap<string, SqlRole | undefined>;
}

/** A session replaces its `RoleCatalog` when a role changes, so the statements that begin with one share a snapshot. */
const snapshots = new WeakMap<RoleCatalog, RoleSnapshot>();

function snapshotOf(catalog: RoleCatalog): RoleSnapshot {
  let snapshot = snapshots.get(catalog);
  if (snapshot === undefined) {
    const all = catalog.list();
    const serials = new Map(all.map(({ name, serial }) => [name, serial]));
    snapshots.set(
      catalog,
      (snapshot = { serials, stored: new Map(all.map(({ name }) => [name, catalog.stored(name)])) }),
    );
  }
  return snapshot;
}

export const missingRole = (name: string): SqlError => new SqlError("42704", `role "${name}" does not exist`);

export class RoleChanges {
  readonly client: RoleClient;
  readonly settingOf: SettingOf;
  /** By name, as of the start of the statement. `catalog` also shows what other sessions have changed since. */
  readonly serials: ReadonlyMap<string, number>;
  /** The roles that the statement has given members (role-locks/shared-by-users). */
  readonly groups: Set<string> = new Set();
  /** As of the start of the statement. */
  readonly #initial: RoleSnapshot["stored"];
  /** Replaces `#initial` for the roles that the statement has changed, because these may leave the draft. */
  readonly #replaced = new Map<string, SqlRole | undefined>();
  readonly #authority: Authority;
  readonly #newSerial: () => number;
  #catalog: RoleCatalog;

  constructor(
    authority: Authority,
    parts: { readonly client: RoleClient; readonly settingOf: SettingOf; readonly newSerial: () => number },
  ) {
    this.client = parts.client;
    this.settingOf = parts.settingOf;
    this.#authority = authority;
    this.#newSerial = parts.newSerial;
    this.#catalog = authority.scope.roles;
    ({ serials: this.serials, stored: this.#initial } = snapshotOf(this.#catalog));
  }

  /** With the changes so far. */
  get catalog(): RoleCatalog {
    return this.#catalog;
  }

  /** Undefined: the statement has changed no role. */
  get draft(): RoleDraft | undefined {
    return this.#catalog === this.#authority.scope.roles ? undefined : this.#catalog.draft;
  }

  /** The current user may do what a superuser may do to roles. */
  get isUnrestricted(): boolean {
    const { user, isSuperuser } = this.#authority;
    const isOwnUser = user === this.client.login && this.#catalog.role(user)?.origin === "cluster";
    return isSuperuser || (isOwnUser && this.client.managesUsers);
  }

  get canCreateRole(): boolean {
    return this.isUnrestricted || this.#authority.role.canCreateRole;
  }

  /** `PUBLIC` for that keyword. */
  nameOf(spec: RoleSpec | undefined): string {
    if (spec?.roletype === "ROLESPEC_PUBLIC") return PUBLIC;
    if (spec?.roletype === "ROLESPEC_SESSION_USER") return this.client.sessionUser;
    return spec?.rolename ?? this.#authority.user;
  }

  /** Fails with 42704. */
  role(spec: RoleSpec | undefined): SqlRole {
    const name = this.nameOf(spec);
    const role = this.#catalog.role(name);
    if (role === undefined) throw missingRole(name === PUBLIC ? "public" : name);
    return role;
  }

  /** The name of a role, or `PUBLIC`. Guests own objects under names that are no roles. Fails with 42704. */
  grantee(spec: RoleSpec | undefined, objects: Catalog): string {
    const name = this.nameOf(spec);
    if (name === PUBLIC || this.#catalog.role(name) !== undefined) return name;
    if (ownsObjects(objects, name)) return name;
    throw missingRole(name);
  }

  /** roles/owner-by-serial. A statement can wait until another role has the name, and must give nothing to that one. */
  ownership(owner: string): Ownership {
    const change = this.#catalog.draft?.changes.get(owner);
    const serial = change === undefined ? this.serials.get(owner) : change.after?.serial;
    // Only a superuser can leave an object to a future role. No stored role has the serial 0.
    const isOpen = serial === 0 || (serial === undefined && this.#authority.isSuperuser);
    return { owner, ownerSerial: isOpen ? undefined : (serial ?? 0) };
  }

  /** The fields of a role that the client creates now (role-changes/no-more-than-creator). */
  identityOfNew(name: string): Pick<SqlRole, "name" | "serial" | "origin" | "connectsTo"> {
    const { client } = this;
    this.#checkToken();
    if (!isUserName(name) || name === "none") {
      throw new SqlError("42602", `invalid role name "${name}"`, {
        detail: "A name consists of ASCII letters, digits and _ . @ -, and begins with a letter, a digit or _.",
      });
    }
    const connectsTo = client.mayConnectTo(ANY) ? ANY : this.#authority.scope.database.name;
    return { name, serial: this.#newSerial(), origin: client.isGuest ? "guest" : "sql", connectsTo };
  }

  #checkToken(): void {
    if (!this.client.isNarrowed || this.client.managesUsers) return;
    throw new SqlError("42501", "permission denied to change roles", {
      detail: "A narrowed token needs the permission users.",
    });
  }

  /** Fails with 42501 unless the client may change the role's credentials and attributes, or give it members. */
  checkEditable(role: SqlRole): void {
    const { client } = this;
    this.#checkToken();
    if (this.#catalog.stored(role.name) === undefined) return;
    this.#requireInBranch(role.name);
    const { origin, connectsTo, name } = role;
    // role-changes/no-more-than-creator, role-changes/guests-stay-guests
    const isSqlOnly = origin !== "cluster" && connectsTo !== undefined;
    if (isSqlOnly && client.mayConnectTo(connectsTo) && (origin === "guest" || !client.isGuest)) return;
    if (client.managesUsers && (isSqlOnly || !client.isNested)) return;
    throw new SqlError("42501", `permission denied to change role "${name}"`, {
      detail: client.managesUsers
        ? "A user with permissions of the cluster cannot be changed from within a function."
        : "Only a client with the permission users of the cluster can change this user.",
    });
  }

  /** Stores a role. One that has existed only by its name, such as that of a guest, becomes a user. */
  put(given: SqlRole): void {
    const role = this.client.isBranchRole === undefined ? given : withoutLogin(given);
    this.#requireInBranch(role.name);
    this.client.requireTrustedCode("change roles");
    if (isPredefinedRole(role.name)) throw reservedRole(role.name, "Cannot alter reserved roles.");
    this.#requireUnchanged(role.name);
    if (role.serial !== 0) return this.#change(role.name, role);
    if (!this.isUnrestricted) throw new SqlError("42501", "must be superuser to alter superusers");
    this.#change(role.name, { ...role, ...this.identityOfNew(role.name) });
  }

  drop(name: string): void {
    this.client.requireTrustedCode("change roles");
    this.#requireInBranch(name);
    this.#requireUnchanged(name);
    this.#change(name, undefined);
  }

  /** branch-roles/cluster-unchanged. Fails with 42501. */
  #requireInBranch(name: string): void {
    const change = this.#catalog.draft?.changes.get(name);
    const before = change === undefined ? this.#catalog.stored(name) : change.before;
    if (before === undefined || this.client.isBranchRole?.(name) !== false) return;
    throw new SqlError("42501", `permission denied to change role "${name}" in a branch`, {
      detail: "The role belongs to the cluster. A branch can change only the roles that were created in it.",
      hint: "Change it in main, or create another role here.",
    });
  }

  /** role-changes/no-lost-update. The commit checks the roles that are already in the draft. */
  #requireUnchanged(name: string): void {
    if (this.#catalog.draft?.changes.has(name) === true) return;
    const initial = (this.#replaced.has(name) ? this.#replaced : this.#initial).get(name);
    if (!isSameRole(this.#catalog.stored(name), initial)) throw concurrentRoleChange();
  }

  /**
   * Makes SQL privileges apply to a user of the cluster who has so far had only permissions (`usesPrivileges`).
   * False: they have applied before. `authority` is that in the database. Fails with 42501.
   */
  enrol(name: string, database: number, authority: Authority): boolean {
    const role = this.#catalog.stored(name);
    if (role?.origin !== "cluster" || role.isAdmin || role.grantedIn.includes(database)) return false;
    // Otherwise a user with `ddl` could obtain `write` with GRANT.
    const { database: current } = authority.scope;
    this.client.requireClass("write", current.name);
    // Any role can own a temporary table, or alter its default privileges.
    if (!authority.owns(current)) {
      throw new SqlError(
        "42501",
        `permission denied to grant user "${name}" its first privilege in database "${current.name}"`,
        {
          detail: "That also gives a user from althing user create the privileges of PUBLIC.",
          hint: "The owner of the database can allow it with GRANT CONNECT ON DATABASE.",
        },
      );
    }
    this.#change(name, { ...role, grantedIn: [...role.grantedIn, database] });
    return true;
  }

  #change(name: string, after: SqlRole | undefined): void {
    const changes = new Map(this.#catalog.draft?.changes);
    const before = changes.has(name) ? changes.get(name)?.before : this.#catalog.stored(name);
    this.#replaced.set(name, before);
    if (before === undefined && after === undefined) changes.delete(name);
    else changes.set(name, { name, before, after });
    this.#catalog = this.#catalog.with({ id: ++lastDraft, changes });
  }
}

export const reservedRole = (name: string, detail?: string): SqlError =>
  new SqlError("42939", `role name "${name}" is reserved`, { detail });
