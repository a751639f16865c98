/** The permissions of a SQL session, for the PostgreSQL protocol and the console. */

import type { AuditEvent } from "../access/audit/audit-log.ts";
import type { Authorizer } from "../access/authorizer.ts";
import { CLUSTER, isJobToken, isUser, type Principal, type Resource } from "../access/principal.ts";
import type { RoleChange } from "../access/sql-roles.ts";
import { defaultSqlAttributes, type SqlAttributes, type SqlRole } from "../access/sql-roles.ts";
import { shellWord } from "../base/shell-word.ts";
import type { SqlAction, SqlPermissions } from "../sql/contract/sql-session.ts";
import { SqlError } from "../sql/sql-error.ts";

export class SessionPermissions implements SqlPermissions {
  readonly client: SqlPermissions["client"];
  readonly #access: Authorizer;
  #principal: Principal;
  #watching: { readonly onRevoked: () => void; stop: () => void } | undefined;
  #wasAdministrator = false;
  readonly #database: Extract<Resource, { readonly name: string }>;
  /** The actions that the session has performed on its database. */
  readonly #used = new Set<SqlAction>();

  /** Fails with 42501 unless the principal may connect to the database, whether or not it exists. */
  constructor(access: Authorizer, principal: Principal, database: string) {
    this.client = isUser(principal) ? "user" : principal.credential.type === "node" ? "node" : "guest";
    this.#access = access;
    this.#principal = principal;
    this.#database = { type: "database", name: database };
    this.require("connect", database);
  }

  allows(action: SqlAction, database: string): boolean {
    const isOwn = database === this.#database.name;
    const isAllowed = this.#access.allow(
      this.#principal,
      action,
      isOwn ? this.#database : { type: "database", name: database },
    );
    if (isAllowed && isOwn) this.#used.add(action);
    return isAllowed;
  }

  get principal(): Principal {
    return this.#principal;
  }

  get managesUsers(): boolean {
    const access = this.#access;
    // A branch has no users to manage, only its own roles (branch-roles/cluster-unchanged).
    if (access.branch !== undefined) return access.isAdministrator(this.#principal);
    return access.allow(this.#principal, "users", CLUSTER);
  }

  get isNarrowed(): boolean {
    return this.client !== "guest" && this.#principal.restrictions.length > 0;
  }

  get isWholeUsersJob(): boolean {
    return isJobToken(this.#principal) && this.#principal.restrictions.length === 1;
  }

  get hasPassword(): boolean {
    const { credential, tokenKey, expiresAtMs } = this.#principal;
    const isToken = tokenKey !== undefined || expiresAtMs !== undefined || this.isNarrowed;
    return credential.type === "password" && !isToken;
  }

  get hasSignedToken(): boolean {
    return this.#principal.tokenKey !== undefined;
  }

  async deferRevocation(changes: readonly RoleChange[], commit: () => Promise<void>): Promise<void> {
    if (!changes.some(({ name }) => name === this.#principal.user)) return await commit();
    this.#watching?.stop();
    try {
      await commit();
    } finally {
      this.#resumeWatch();
    }
  }

  async changeUsers(changes: readonly RoleChange[], apply: () => Promise<boolean>): Promise<boolean> {
    const own = this.hasPassword ? changes.find(({ name }) => name === this.#principal.user) : undefined;
    try {
      if (!(await apply())) return false;
    } finally {
      if (own !== undefined) this.#principal = this.#access.withPassword(this.#principal, own.after?.verifier);
    }
    for (const { name, before, after } of changes) {
      const action = before === undefined ? "user.create" : after === undefined ? "user.delete" : "user.alter";
      const details = after && changedFields(before ?? defaultSqlAttributes, after);
      this.#access.record(this.#principal, {
        category: "permission",
        action,
        target: name,
        details,
        outcome: "success",
      });
    }
    return true;
  }

  isWithinToken(action: SqlAction, database: string): boolean {
    return this.#access.isWithinRestrictions(this.#principal, action, { type: "database", name: database });
  }

  require(action: SqlAction, database: string): void {
    if (this.allows(action, database)) return;
    const { user } = this.#principal;
    this.#access.denial(this.#principal, "run the statement", [action, { type: "database", name: database }]);
    const message = `permission denied for database "${database}"`;
    if (!this.isWithinToken(action, database)) {
      const detail = `The token of user "${user}" does not include the permission ${action}.`;
      throw new SqlError("42501", message, { detail, hint: "Use a token that includes it: see althing token create." });
    }
    const grant = `althing user grant ${shellWord(user)} ${action} ${shellWord(`database:${database}`)}`;
    throw new SqlError("42501", message, {
      detail: `User "${user}" does not have the permission ${action}.`,
      // The client has chosen the name, and in a permission * means every database.
      hint: database === "*" ? undefined : `An administrator can run: ${grant}`,
    });
  }

  /**
   * Calls `onRevoked` when the credential, or an action that the session has used, is revoked. Also when its user stops
   * being an administrator: the session has run as a superuser, even with a narrowed token, and may have set any role.
   */
  watch(onRevoked: (error: SqlError) => void): () => void {
    const revoked = (): void =>
      onRevoked(new SqlError("57P01", "terminating connection because its credentials or permissions were revoked"));
    this.#wasAdministrator = this.#isAdministrator;
    this.#watching = { onRevoked: revoked, stop: this.#subscribe(revoked) };
    return () => {
      this.#watching?.stop();
      this.#watching = undefined;
    };
  }

  #resumeWatch(): void {
    const watching = this.#watching;
    if (watching === undefined) return;
    // A new watch reports an invalid credential, but not the permissions that were revoked before it began.
    if (this.#access.isAuthenticated(this.#principal) && !this.#isStillAllowed()) watching.onRevoked();
    else watching.stop = this.#subscribe(watching.onRevoked);
  }

  #subscribe(onRevoked: () => void): () => void {
    return this.#access.watch(this.#principal, () => this.#isStillAllowed(), onRevoked);
  }

  #isStillAllowed(): boolean {
    if (this.#wasAdministrator && !this.#isAdministrator) return false;
    this.#wasAdministrator = this.#isAdministrator;
    return [...this.#used].every((action) => this.#access.allow(this.#principal, action, this.#database));
  }

  get #isAdministrator(): boolean {
    return this.client === "user" && this.#access.isAdministrator({ ...this.#principal, restrictions: [] });
  }
}

/** The details of a role's audit record. They have neither its password nor the values of its settings. */
function changedFields(before: SqlAttributes & Partial<SqlRole>, after: SqlRole): AuditEvent["details"] {
  const fieldsOf = (role: SqlAttributes) => ({
    superuser: role.isSuperuser,
    createRole: role.canCreateRole,
    createDb: role.canCreateDatabase,
    login: role.canLogin,
    replication: role.isReplication,
    bypassRls: role.bypassesRowSecurity,
    inherit: role.inherits,
    connectionLimit: role.connectionLimit,
  });
  const old = new Map(Object.entries(fieldsOf(before)));
  const changed = Object.entries(fieldsOf(after)).filter(([field, value]) => old.get(field) !== value);
  const others = (["validUntil", "settings", "grantedIn"] as const).filter(
    (field) => JSON.stringify(before[field]) !== JSON.stringify(after[field]),
  );
  const membershipsOf = ({ memberOf }: SqlAttributes): readonly string[] =>
    memberOf.map(({ role, hasAdminOption, inherits, canSet }) => {
      const options = [
        ...(hasAdminOption ? ["admin option"] : []),
        ...Object.entries({ inherit: inherits, set: canSet }).flatMap(([name, it]) =>
          it === undefined ? [] : `${name} ${it}`,
        ),
      ];
      return options.length === 0 ? role : `${role} with ${options.join(", ")}`;
    });
  const onlyIn = (a: SqlAttributes, b: SqlAttributes): string => {
    const known = new Set(membershipsOf(b));
    return membershipsOf(a)
      .filter((one) => !known.has(one))
      .join(",");
  };
  const password = before.verifier === after.verifier ? "" : after.verifier === undefined ? "removed" : "set";
  const texts = { password, granted: onlyIn(after, before), revoked: onlyIn(before, after), changed: others.join(",") };
  const present = Object.entries(texts).filter(([, text]) => text !== "");
  return { ...Object.fromEntries(changed), ...Object.fromEntries(present) };
}
