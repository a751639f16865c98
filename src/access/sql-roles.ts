/**
 * The cluster's users as the roles of SQL (design/security.md#sql-roles). Every user is a role, and CREATE ROLE creates
 * a user. `stored-sql-roles.ts` implements the interface on the directory.
 */
import type { ActionOn } from "./principal.ts";

export type DatabaseAction = ActionOn<"database">;

/** What only SQL knows about a user. The names follow `pg_authid`. */
export interface SqlAttributes {
  /** Who has created the user. `guest`: a guest, or a role that a guest has created. */
  readonly origin: "cluster" | "sql" | "guest";
  readonly isSuperuser: boolean;
  readonly inherits: boolean;
  readonly canCreateRole: boolean;
  readonly canCreateDatabase: boolean;
  readonly canLogin: boolean;
  readonly isReplication: boolean;
  readonly bypassesRowSecurity: boolean;
  /** −1: none. */
  readonly connectionLimit: number;
  /** When the password expires: a `timestamptz` in microseconds since 2000, as a decimal string. */
  readonly validUntil?: string | undefined;
  /** May name roles that were removed. */
  readonly memberOf: readonly Membership[];
  /** ALTER ROLE … SET. */
  readonly settings: readonly RoleSettings[];
  /** The OIDs of the databases in which a user of the origin `cluster` has been granted a privilege. */
  readonly grantedIn: readonly number[];
  /** The sagas that it may start from the database with this OID, named as in a permission. 0.1.0 only keeps them. */
  readonly sagaGrants?: readonly { readonly database: number; readonly saga: string }[] | undefined;
  readonly comment?: string | undefined;
}

export interface Membership {
  readonly role: string;
  /** `SqlRole.serial`, so that a later role with the same name has no members. */
  readonly serial: number;
  readonly grantor: string;
  readonly hasAdminOption: boolean;
  /** Absent: as the member's attribute `inherits`. This and the next field need the feature `builtins`. */
  readonly inherits?: boolean | undefined;
  /** Whether the member may act as the role, as with SET ROLE. Absent: true. */
  readonly canSet?: boolean | undefined;
}

export interface RoleSettings {
  /** The OID of a database. 0: all databases. */
  readonly database: number;
  readonly values: readonly (readonly [name: string, value: string])[];
}

/** Those of a user whom SQL has never changed. */
export const defaultSqlAttributes: SqlAttributes = {
  origin: "cluster",
  isSuperuser: false,
  inherits: true,
  canCreateRole: false,
  canCreateDatabase: false,
  canLogin: true,
  isReplication: false,
  bypassesRowSecurity: false,
  connectionLimit: -1,
  memberOf: [],
  settings: [],
  grantedIn: [],
};

export interface SqlRole extends SqlAttributes {
  readonly name: string;
  /** Distinguishes the role from an earlier one with the same name. */
  readonly serial: number;
  /** `scram-verifier.ts` */
  readonly verifier: string | undefined;
  /** An administrator of the cluster. SQL cannot change this. */
  readonly isAdmin: boolean;
  /**
   * The database, or `ANY`, on which the user has `connect`. Undefined: the user has other permissions, cluster roles,
   * keys or tokens, so that the password is worth more than a SQL session.
   */
  readonly connectsTo: string | undefined;
}

/** Without `before` the role is created, and without `after` it is removed. */
export interface RoleChange {
  readonly name: string;
  readonly before: SqlRole | undefined;
  readonly after: SqlRole | undefined;
}

export interface SqlRoles {
  /** Increases when a user or a permission changes, and only then. */
  readonly version: number;
  role(name: string): SqlRole | undefined;
  /** Sorted by name. */
  list(): readonly SqlRole[];
  /** Whether the user has this permission of the cluster. */
  holds(name: string, action: DatabaseAction, database: string): boolean;
}

export interface SqlRoleStore extends SqlRoles {
  /** Only in a branch: whether the role was created there (branch-roles/cluster-unchanged). */
  readonly isOwn?: (name: string) => boolean;
  /** As `Users.refresh`. */
  refresh(): Promise<void>;
  /** Whether a user with this name, who was not only for SQL, has been removed (users/no-inherited-privileges). */
  wasRemoved(name: string): boolean;
  /** Applies all changes or none. False: a role differs from its `before`. Fails as `Directory.update` does. */
  apply(changes: readonly RoleChange[]): Promise<boolean>;
}

/** Whether the two are the same state of one role. */
export const isSameRole = (a: SqlRole | undefined, b: SqlRole | undefined): boolean =>
  a === b || (a !== undefined && b !== undefined && textOf(a) === textOf(b));

const textOf = (role: SqlRole): string =>
  JSON.stringify(
    Object.entries(role)
      .filter(([, value]) => value !== undefined)
      .sort(([a], [b]) => (a < b ? -1 : 1)),
  );

const YEAR_2000_MS = 946_684_800_000;

/** VALID UNTIL */
export const hasExpired = ({ validUntil }: SqlAttributes, nowMs: number): boolean =>
  validUntil !== undefined && Number(validUntil) / 1_000 + YEAR_2000_MS < nowMs;

/** The role comes from CREATE ROLE, and has received no permission, key or token since. */
export const isOnlyForSql = ({ origin, connectsTo }: SqlRole): boolean =>
  origin !== "cluster" && connectsTo !== undefined;
