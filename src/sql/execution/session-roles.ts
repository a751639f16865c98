/**
 * The identities of a session: the user who logged in, the session user, and the current user.
 * Source  PostgreSQL's documentation: SET ROLE, SET SESSION AUTHORIZATION.
 *
 * session-roles/checked-change. The session user and the current user are settings, so that they roll back with a
 *     transaction. Every assignment of these settings is checked here, whichever statement or function makes it.
 * session-roles/one-at-a-time. The current user is state of the session, so a statement awaits each expression that
 *     may call a routine before it evaluates another one or ends. Otherwise that one would run as the owner of a
 *     waiting SECURITY DEFINER function, and two such functions could restore the user in the wrong order. The session
 *     is terminated if that happens, or if a call or a commit begins while such a function is running.
 * session-roles/owners-code. An index build and a refresh of a materialized view run the owner's functions as the
 *     owner, and these can leave nothing in the session that would later run as its user. Otherwise an "immutable"
 *     function that grants SUPERUSER to its author would succeed when an administrator rebuilds the index.
 *     Nor can they use what the session has left pending: its cursors and its deferred triggers. A user who
 *     only has MAINTAIN does not choose their search path, or it could make them call its own functions.
 * session-roles/deferred-as-caller. As in PostgreSQL 18, a deferred trigger runs as the user of the statement that has
 *     deferred it. Otherwise SET CONSTRAINTS in a SECURITY DEFINER function would run the triggers of the caller's
 *     temporary tables as its owner. It also gets that statement's search path, which the current user must not choose.
 * session-roles/trusted-code. A user with the permission `ddl` can change every function of the database, and have it
 *     run as another role: by a trigger, a referential action or a SECURITY DEFINER function. So a function reaches
 *     beyond its database, to roles and to other databases and their sessions, only if all these users are members of
 *     the current user. A routine records such an author, and keeps that limit after the author has lost `ddl` or is
 *     removed.
 * session-roles/narrowed-ddl. Objects belong to the user of a token, and their code later runs without its limits. So a
 *     narrowed token runs no DDL if its user has rights beyond the database, unless it has the permission `users`.
 * session-roles/removal-last. A transaction removes roles only after it has committed, so a failed commit never costs a
 *     user its permissions, keys or tokens.
 * session-roles/whole-commit. A transaction that revokes the credential of its own session, for example by changing the
 *     password of a login's token, commits before the session ends. Otherwise it would change the role and no rows.
 * session-roles/applied-everywhere. A commit that changes roles returns when every node that responds has applied them.
 * session-roles/current-owner. The same holds for the owner of a database, so the former one loses the privileges of
 *     `pg_database_owner` in its open sessions. A node that has not responded finds the change in its next round.
 */

import { BOOTSTRAP_ROLE, oidOfRole } from "../../access/role-oids.ts";
import { isSameRole, type RoleChange, type SqlRole, type SqlRoleStore } from "../../access/sql-roles.ts";
import { isCoreError } from "../../base/errors.ts";
import type { TransactionService } from "../../txn/transaction-service.ts";
import type { Owned, Ownership } from "../catalog/acl.ts";
import { Authority } from "../catalog/authority.ts";
import type { CatalogStore, SqlDatabase } from "../catalog/catalog-store.ts";
import { removeIfUnused } from "../catalog/role-locks.ts";
import {
  concurrentRoleChange,
  plainRole,
  RoleCatalog,
  type RoleDraft,
  reachesBeyondDatabase,
} from "../catalog/roles.ts";
import type { Routine } from "../catalog/routine.ts";
import type { SqlAction, SqlPermissions } from "../contract/sql-session.ts";
import type { RoleClient } from "../ddl/privileges/role-changes.ts";
import type { TriggerCaller } from "../dml/trigger-events.ts";
import type { MaybePromise } from "../maybe-promise.ts";
import { SqlError } from "../sql-error.ts";
import { type Portal, portalsCreated } from "../state/portal.ts";
import type { RoleRules, SessionSettings } from "../state/settings.ts";
import type { TransactionBlock } from "../state/transaction-block.ts";

interface RoleSession {
  readonly services: Pick<RoleRules, "slowStatementMs" | "preparedMax"> & {
    readonly transactions: TransactionService;
    readonly store: CatalogStore;
  };
  readonly database: SqlDatabase;
  settings: SessionSettings;
  readonly block: TransactionBlock | undefined;
  readonly permissions: SqlPermissions | undefined;
  readonly runner: { readonly routines: { readonly isRunning: boolean; readonly storedCode: readonly Routine[] } };
  closePortals(since: number): void;
  /** Reports a bug, and terminates the session. */
  abandon(why: string): void;
  terminate(error: SqlError): void;
}

export class SessionRoles implements RoleRules, RoleClient {
  /** The user who logged in. */
  readonly login: string;
  readonly slowStatementMs: RoleRules["slowStatementMs"];
  readonly preparedMax: RoleRules["preparedMax"];
  readonly #session: RoleSession;
  readonly #store: SqlRoleStore;
  readonly #implicitUser: string | undefined;
  /** The serial of the login role of an in-process session. Other sessions are ended by their `permissions`. */
  readonly #loginSerial: number | undefined;
  /** The owner of the running SECURITY DEFINER function. */
  #definer: Ownership | undefined;
  /** The number of calls of `#runAs` that have not ended. */
  #depth = 0;
  /** In a security-restricted operation, the number of portals that were created before it. */
  #restrictedSince: number | undefined;
  /** The serials of the roles that SET ROLE and SET SESSION AUTHORIZATION have selected. */
  readonly #assumed = new Map<string, number>();
  #catalog: RoleCatalog | undefined;
  /** The row of the session's database, if its owner has changed since the session began. */
  #database: SqlDatabase | undefined;
  /** The last authorities of `#catalog`, by user. */
  readonly #authorities = new Map<string, Authority>();
  /** The last `untrustedAuthor`. Views ask for each row. */
  #author: { readonly catalog: RoleCatalog; readonly user: string; readonly name: string | undefined } | undefined;

  constructor(session: RoleSession, store: SqlRoleStore, login: string) {
    this.#session = session;
    this.#store = store;
    this.login = login;
    this.slowStatementMs = session.services.slowStatementMs;
    this.preparedMax = session.services.preparedMax;
    // A guest may choose any name. With that of a role from CREATE ROLE, it is that role.
    const { client = "node" } = session.permissions ?? {};
    // The application of an embedded node may choose the name of a user of the cluster too.
    const { origin, serial } = store.role(login) ?? {};
    const isChosen = origin !== undefined && (origin !== "cluster" || session.permissions === undefined);
    const isRole = isChosen && !(client === "node" && login === BOOTSTRAP_ROLE);
    this.#implicitUser = client === "user" || isRole ? undefined : login;
    this.#loginSerial = isRole && session.permissions === undefined ? serial : undefined;
  }

  /** `current_user` */
  get user(): string {
    const definer = this.#definer;
    // Policies, ALTER ROLE and COMMIT PREPARED compare this name.
    if (definer === undefined) return this.replacedRole === undefined ? this.#session.settings.user : DROPPED_ROLE;
    // roles/owner-by-serial: a function can wait until another role has the name.
    return this.catalog.isReplaced(definer) ? DROPPED_ROLE : definer.owner;
  }

  get replacedRole(): string | undefined {
    const owner = this.#session.settings.user;
    return this.#isReplaced(owner) ? owner : undefined;
  }

  #isReplaced(owner: string): boolean {
    const ownerSerial = this.#assumed.get(owner) ?? 0;
    return ownerSerial !== 0 && this.catalog.isReplaced({ owner, ownerSerial });
  }

  /** The schemas of `search_path`, in which `$user` is the current user. */
  get path(): readonly string[] {
    return this.#session.settings.pathOf(this.user);
  }

  /**
   * Whether the client's permissions on buckets and sagas are those of the current user. The application of an embedded
   * node has all permissions, which a role that it chooses must not inherit.
   */
  get isClientUser(): boolean {
    return this.user === this.login && (this.#session.permissions !== undefined || this.authority.isSuperuser);
  }

  /** `session_user` */
  get sessionUser(): string {
    return this.#session.settings.get("session_authorization");
  }

  /** The roles, with the changes of the open transaction. */
  get catalog(): RoleCatalog {
    const draft: RoleDraft | undefined = this.#session.block?.state.roles;
    if (this.#catalog?.version !== this.#store.version || this.#catalog.draft !== draft) {
      this.#catalog = new RoleCatalog(this.#store, draft, this.#implicitUser);
      this.#authorities.clear();
    }
    return this.#catalog;
  }

  /** That of the current user. */
  get authority(): Authority {
    return this.authorityOf(this.user, this.#session.settings.appliesPolicies);
  }

  authorityOf(user: string, appliesPolicies = true): Authority {
    const roles = this.catalog;
    const database = this.#database ?? this.#session.database;
    const known = this.#authorities.get(user);
    if (known?.scope.appliesPolicies === appliesPolicies && known.scope.database === database) return known;
    // In this order: the session has no settings yet while its startup options are checked.
    const isReplaced = this.#isReplaced(user) && user === this.#session.settings.user;
    const authority = new Authority({ roles, database, appliesPolicies }, isReplaced ? DROPPED_ROLE : user);
    if (this.#authorities.size >= AUTHORITIES_MAX) this.#authorities.clear();
    this.#authorities.set(user, authority);
    return authority;
  }

  /**
   * Runs `work` with the owner of a SECURITY DEFINER function as the current user. The session must evaluate nothing
   * else until it has ended. Fails with 42501 (roles/owner-by-serial).
   */
  runAs<T>(routine: Owned, work: () => MaybePromise<T>): MaybePromise<T> {
    this.catalog.requireSameOwner(routine);
    return this.#runAs(routine, work);
  }

  #runAs<T>(owner: Ownership, work: () => MaybePromise<T>): MaybePromise<T> {
    const [before, depth] = [this.#definer, ++this.#depth];
    const restore = (): void => {
      this.#definer = before;
      if (this.#depth-- !== depth) this.#session.abandon("functions of other roles have ended in the wrong order");
    };
    this.#definer = owner;
    let result: MaybePromise<T> | undefined;
    try {
      result = work();
      return result instanceof Promise ? result.finally(restore) : result;
    } finally {
      if (!(result instanceof Promise)) restore();
    }
  }

  /** session-roles/one-at-a-time. Call it where no function can be running as another role. */
  checkOwnUser(): void {
    if (this.#depth > 0) this.#session.abandon("a function of another role is still running");
  }

  get databaseOwner(): string {
    return (this.#database ?? this.#session.database).owner;
  }

  /** session-roles/current-owner */
  followOwner(databases: readonly SqlDatabase[]): void {
    const [{ oid }, owner] = [this.#session.database, this.databaseOwner];
    this.#database = databases.find((it) => it.oid === oid && it.owner !== owner) ?? this.#database;
  }

  /** Terminates the session if its role was dropped or renamed. Otherwise it would become the next of that name. */
  checkLogin(): void {
    if (this.#loginSerial === undefined || this.#store.role(this.login)?.serial === this.#loginSerial) return;
    this.#session.terminate(
      new SqlError("28000", `terminating connection because role "${this.login}" was dropped or renamed`),
    );
  }

  /** The user as which a statement runs the triggers and expressions of the table. */
  #standInFor(table: Owned): Ownership {
    const { authority, user, catalog } = this;
    catalog.requireSameOwner(table);
    const [role, current] = [catalog.role(table.owner), this.#definer ?? { owner: user }];
    if (role === undefined) return user === this.#implicitUser ? current : table; // all guests are superusers
    // With the permission `ddl` the user could have written that code, and must not get the owner's attributes.
    return authority.ownsAll && reachesBeyondDatabase(role) && !authority.isMemberOf(table.owner) ? current : table;
  }

  /** Runs a referential action on the table. */
  runAsOwner<T>(table: Owned, work: () => MaybePromise<T>): MaybePromise<T> {
    return table.owner === this.user ? work() : this.#runAs(this.#standInFor(table), work);
  }

  /** session-roles/deferred-as-caller */
  get caller(): TriggerCaller {
    const { settings } = this.#session;
    const { user } = settings;
    const serial = this.#assumed.get(user) ?? this.catalog.role(user)?.serial;
    const current = this.#definer ?? { owner: user, ownerSerial: serial === 0 ? undefined : serial };
    return { owner: current.owner, ownerSerial: current.ownerSerial, searchPath: settings.get("search_path") };
  }

  /** session-roles/deferred-as-caller */
  async runAsCaller(caller: TriggerCaller, work: () => Promise<void>): Promise<void> {
    if (caller.owner === this.user && !this.catalog.isReplaced(caller)) return await work();
    const before = this.#session.settings;
    this.#session.settings = before.set("search_path", caller.searchPath, true);
    try {
      await this.#runAs(caller, work);
    } finally {
      this.#session.settings = this.#session.settings.withLocalsOf(before, ["search_path"]);
    }
  }

  /** session-roles/owners-code. Changes of settings, and new cursors, end with `work`. */
  async runRestricted<T>(table: Owned, work: () => MaybePromise<T>): Promise<T> {
    const [outer, since, { settings }] = [this.#restrictedSince, portalsCreated(), this.#session];
    this.#restrictedSince = since;
    try {
      if (table.kind === "table" && !this.authority.owns(table))
        this.#session.settings = settings.set("search_path", "pg_catalog, pg_temp", true);
      return await this.#runAs(this.#standInFor(table), work);
    } finally {
      this.#restrictedSince = outer;
      this.#session.closePortals(since);
      if (this.#session.settings !== settings) this.#session.settings = settings;
    }
  }

  get isRestricted(): boolean {
    return this.#restrictedSince !== undefined;
  }

  /** session-roles/owners-code. Fails with 42501. */
  checkCursor({ name, number }: Portal): void {
    if (number <= (this.#restrictedSince ?? 0)) throw restricted(`use cursor "${name}"`);
  }

  /**
   * Whether SQL privileges decide what the client may do, and not only its permissions of the cluster. That is so for a
   * role from CREATE ROLE, and for a user whom GRANT has named in this database.
   */
  get usesPrivileges(): boolean {
    const role = this.catalog.stored(this.login) ?? plainRole(this.login);
    return role.origin !== "cluster" || role.isSuperuser || role.grantedIn.includes(this.#session.database.oid);
  }

  get isGuest(): boolean {
    const { client, managesUsers } = this.#session.permissions ?? {};
    return client === "guest"
      ? managesUsers !== true
      : client === "user" && this.#store.role(this.login)?.origin === "guest";
  }

  get managesUsers(): boolean {
    return this.#session.permissions?.managesUsers ?? true;
  }

  get isNarrowed(): boolean {
    return this.#session.permissions?.isNarrowed ?? false;
  }

  get hasPassword(): boolean {
    return this.#session.permissions?.hasPassword ?? false;
  }

  get hasSignedToken(): boolean {
    return this.#session.permissions?.hasSignedToken ?? false;
  }

  get isNested(): boolean {
    return this.#session.runner.routines.isRunning;
  }

  /** session-roles/trusted-code: a user who may have written the running function, and lacks its privileges. */
  get untrustedAuthor(): string | undefined {
    const { runner, database } = this.#session;
    const routines = runner.routines.storedCode;
    if (routines.length === 0) return undefined;
    const { user, catalog } = this;
    if (this.#author?.catalog !== catalog || this.#author.user !== user) {
      const isAuthor = ({ name, connectsTo }: SqlRole): boolean =>
        connectsTo === undefined &&
        catalog.holds(name, "ddl", database.name) &&
        !this.authorityOf(name).isMemberOf(user);
      this.#author = { catalog, user, name: this.#store.list().find(isAuthor)?.name };
    }
    const isGone = (one: Ownership): boolean =>
      catalog.isReplaced(one) || (catalog.role(one.owner) === undefined && this.wasRemoved(one.owner));
    const isUntrusted = (one: Ownership): boolean => isGone(one) || !this.authorityOf(one.owner).isMemberOf(user);
    // The routines of 0.1.0 record no author, so the owner stands in.
    const authors = routines.flatMap((routine) => routine.author ?? (isGone(routine) ? routine : []));
    return this.#author.name ?? authors.find(isUntrusted)?.owner;
  }

  /** session-roles/trusted-code */
  get author(): Ownership | undefined {
    const { login, catalog } = this;
    const hasDdl = !this.isSuperuser(login) && catalog.holds(login, "ddl", this.#session.database.name);
    const owner = this.untrustedAuthor ?? (hasDdl ? login : undefined);
    return owner === undefined ? undefined : { owner, ownerSerial: catalog.role(owner)?.serial ?? 0 };
  }

  requireTrustedCode(action: string): void {
    const { user, untrustedAuthor: author } = this;
    if (author === undefined) return;
    throw new SqlError("42501", `permission denied to ${action} from within a function`, {
      detail: `User "${author}" may have written the function, and is not a member of "${user}".`,
      hint: "Run the statement directly, or in a DO block. If that user no longer has the permission ddl, replace the function.",
    });
  }

  wasRemoved(name: string): boolean {
    return this.#store.wasRemoved(name);
  }

  get isBranchRole(): RoleClient["isBranchRole"] {
    return this.#store.isOwn;
  }

  mayConnectTo(database: string): boolean {
    return this.#session.permissions?.allows("connect", database) ?? true;
  }

  /** Whether the client may run statements of this class at all. Privileges are checked later. */
  allowsClass(action: SqlAction, database: string): boolean {
    const { permissions } = this.#session;
    if (permissions === undefined || permissions.allows(action, database)) return true;
    return (
      this.usesPrivileges && permissions.allows("connect", database) && permissions.isWithinToken(action, database)
    );
  }

  /** Fails with 42501. */
  requireClass(action: SqlAction, database: string): void {
    if (!this.allowsClass(action, database)) this.#session.permissions?.require(action, database);
  }

  /** For DDL in the session's database. Fails with 42501. */
  requireDdl(): void {
    this.requireClass("ddl", this.#session.database.name);
    // The token that loads a job's table stays with the nodes, and the table's triggers may run DDL.
    if (!this.isNarrowed || this.managesUsers || this.#session.permissions?.isWholeUsersJob === true) return;
    const roles = [...this.authorityOf(this.login).memberships].flatMap((name) => this.catalog.role(name) ?? []);
    if (!roles.some(reachesBeyondDatabase)) return;
    // session-roles/narrowed-ddl
    throw new SqlError("42501", `permission denied to run DDL with a narrowed token of user "${this.login}"`, {
      detail: "A function or trigger that it defines could later run with all the rights of this user.",
      hint: "Use a token of a user who is no administrator, and has the permission ddl on this database.",
    });
  }

  /** A token without `ddl` does not have the rights of an administrator, whatever its user and the current role are. */
  get mayAdminister(): boolean {
    return this.#session.permissions?.isWithinToken("ddl", this.#session.database.name) !== false;
  }

  /** The settings from ALTER DATABASE and ALTER ROLE. Later ones take precedence. */
  get defaults(): readonly (readonly [string, string])[] {
    const { oid, settings = [] } = this.#session.database;
    const own = this.catalog.stored(this.login)?.settings ?? [];
    return [...settings, ...[0, oid].flatMap((id) => own.find(({ database }) => database === id)?.values ?? [])];
  }

  refresh(): Promise<void> {
    return this.#store.refresh();
  }

  /**
   * Commits a transaction with its changes of roles, which are in another store. New and altered roles are published
   * first, and are undone if the commit certainly fails. Fails with 40001 if another client has changed a role,
   * and with 40003 if the undo fails.
   */
  async commitWith({ changes }: RoleDraft, commit: () => MaybePromise<void>): Promise<void> {
    const all = [...changes.values()];
    const work = (): Promise<void> => this.#commitWith(all, commit);
    await (this.#session.permissions?.deferRevocation(all, work) ?? work()); // session-roles/whole-commit
  }

  async #commitWith(all: readonly RoleChange[], commit: () => MaybePromise<void>): Promise<void> {
    const early = all.filter(({ after }) => after !== undefined);
    const isCurrent = all.every(({ name, before }) => isSameRole(this.#store.role(name), before));
    if (!isCurrent || !(await this.#apply(early))) throw concurrentRoleChange();
    try {
      this.#checkOids(early);
      await commit();
    } catch (error) {
      if (error instanceof SqlError && error.retry !== "unsafe") await this.#undo(early, error);
      throw error;
    }
    await this.#remove(all.filter(({ after }) => after === undefined));
  }

  /** Of two transactions that publish roles with the same OID, the later one finds the other's. Fails with 40001. */
  #checkOids(changes: readonly RoleChange[]): void {
    const added = new Map(
      changes.flatMap(({ name, before }) => (before === undefined ? [[oidOfRole(name), name]] : [])),
    );
    if (added.size > 0 && this.#store.list().some(({ name }) => (added.get(oidOfRole(name)) ?? name) !== name))
      throw concurrentRoleChange();
  }

  /** `cause` is the error of the commit. It would tell the client that nothing has changed. */
  async #undo(changes: readonly RoleChange[], cause: SqlError): Promise<void> {
    const undo = this.#apply(changes.map(({ name, before, after }) => ({ name, before: after, after: before })));
    if (await undo.catch(notApplied)) return;
    const message = `the transaction has failed, but may have created or changed the roles ${namesOf(changes)}`;
    throw new SqlError("40003", message, {
      detail: `Its other changes were rolled back: ${cause.message}.`,
      hint: "Check pg_roles before you retry the transaction.",
      cause,
    });
  }

  /** session-roles/removal-last. The failure must not be one after which a client retries the transaction. */
  async #remove(changes: readonly RoleChange[]): Promise<void> {
    if (changes.length === 0) return;
    const dropped = changes.flatMap(({ before }) => before ?? []);
    const removal = removeIfUnused(this.#session.services, dropped, () => this.#apply(changes));
    if (await removal.catch(notApplied)) return;
    throw new SqlError(
      "40003",
      `the transaction has committed, but may not have removed the roles ${namesOf(changes)}`,
      {
        hint: "Check pg_roles, and run DROP ROLE again.",
      },
    );
  }

  async #apply(changes: readonly RoleChange[]): Promise<boolean> {
    if (changes.length === 0) return true;
    const apply = (): Promise<boolean> => this.#store.apply(changes);
    return await (this.#session.permissions?.changeUsers(changes, apply) ?? apply());
  }

  administers(user: string): boolean {
    if (this.#definer !== undefined) return this.authorityOf(this.user).ownsAll;
    return this.mayAdminister && this.authorityOf(user).ownsAll;
  }

  isSuperuser(user: string): boolean {
    const role = this.catalog.role(user);
    return role !== undefined && (role.isSuperuser || role.isAdmin);
  }

  /** session-roles/checked-change */
  checkChange(name: "role" | "session_authorization", value: string | undefined, sessionUser: string): void {
    if (this.#definer !== undefined) {
      const where = this.isRestricted ? "security-restricted operation" : "security-definer function";
      throw new SqlError("42501", `cannot set parameter "${name}" within ${where}`);
    }
    if (value === undefined || (name === "role" && value === "none")) return;
    if (this.catalog.role(value) === undefined) throw new SqlError("22023", `role "${value}" does not exist`);
    if (name === "role" && !this.authorityOf(sessionUser).isMemberOf(value))
      throw new SqlError("42501", `permission denied to set role "${value}"`);
    if (name === "session_authorization" && value !== this.login && !this.isSuperuser(this.login))
      throw new SqlError("42501", `permission denied to set session authorization "${value}"`);
    const { serial = 0 } = this.catalog.role(value) ?? {};
    if (this.#assumed.get(value) !== serial) this.#authorities.delete(value);
    this.#assumed.set(value, serial);
  }
}

export const restricted = (what: string): SqlError =>
  new SqlError("42501", `cannot ${what} within security-restricted operation`);

const namesOf = (changes: readonly RoleChange[]): string => changes.map(({ name }) => `"${name}"`).join(", ");

function notApplied(failure: unknown): false {
  if (!isCoreError(failure) && !(failure instanceof SqlError)) throw failure;
  return false;
}

const AUTHORITIES_MAX = 16;
/** No role can have this name. */
const DROPPED_ROLE = "(dropped role)";
