/**
 * The roles of SQL, as a view of the users' entries in the directory.
 *
 * sql-roles/connect-only. A change through this view gives a new user only `connect`, and never changes the
 *     permissions, the cluster roles or the administrator flag of an existing one.
 * sql-roles/bounded. SQL adds to the users' entries only while they fill less than half of the directory. Otherwise a
 *     role with CREATEROLE could leave no room for tablets, members and administrators.
 */
import { AlthingError } from "../base/errors.ts";
import type { Directory, DirectoryEntry, DirectoryUpdate } from "../coordination/directory.ts";
import { DIRECTORY_BYTES_MAX, DIRECTORY_ENTRIES_MAX } from "../coordination/store/directory-state.ts";
import type { Clock } from "../ports/clock.ts";
import type { Random } from "../ports/random.ts";
import { newSerial, replaceEntry, together } from "./entry-updates.ts";
import { renumbering } from "./former-users.ts";
import { Grants } from "./grants.ts";
import {
  type DatabaseAction,
  defaultSqlAttributes,
  isOnlyForSql,
  isSameRole,
  type RoleChange,
  type SqlRole,
  type SqlRoleStore,
} from "./sql-roles.ts";
import type { StoredRoles } from "./stored-roles.ts";
import {
  accessKeyRow,
  encodeUser,
  ROLE_PREFIX,
  TOMBSTONE_PREFIX,
  USER_PREFIX,
  type UserRecord,
  userRow,
} from "./user-rows.ts";

/** The part of `StoredUsers` that this view reads. */
interface UserRecords {
  readonly roles: StoredRoles;
  record(name: string): UserRecord | undefined;
  refresh(): Promise<void>;
}

export class StoredSqlRoles implements SqlRoleStore {
  readonly #users: UserRecords;
  readonly #directory: Directory;
  readonly #ports: { readonly clock: Clock; readonly random: Random };
  readonly #roles = new WeakMap<UserRecord, SqlRole>();
  /** `entries`: those of users and cluster roles at the directory version `seen`. */
  #state = { seen: -1, version: 0, entries: [] as readonly DirectoryEntry[] };

  constructor(users: UserRecords, directory: Directory, ports: { readonly clock: Clock; readonly random: Random }) {
    this.#users = users;
    this.#directory = directory;
    this.#ports = ports;
  }

  /** Most changes of the directory concern tablets, and must not invalidate plans. */
  get version(): number {
    const directory = this.#directory;
    const before = this.#state;
    if (before.seen === directory.version) return before.version;
    const entries = [...directory.list(ROLE_PREFIX), ...directory.list(USER_PREFIX)];
    const isSame = entries.length === before.entries.length && entries.every((one, i) => one === before.entries[i]);
    this.#state = { seen: directory.version, version: before.version + (isSame ? 0 : 1), entries };
    return this.#state.version;
  }

  role(name: string): SqlRole | undefined {
    const record = this.#users.record(name);
    if (record === undefined) return undefined;
    let role = this.#roles.get(record);
    if (role === undefined) this.#roles.set(record, (role = roleOf(record)));
    return role;
  }

  list(): readonly SqlRole[] {
    return this.#directory.list(USER_PREFIX).flatMap(({ name }) => this.role(name.slice(USER_PREFIX.length)) ?? []);
  }

  holds(name: string, action: DatabaseAction, database: string): boolean {
    const record = this.#users.record(name);
    if (record === undefined) return false;
    const permissions = [record, ...this.#users.roles.resolve(record.roles)].flatMap((one) => one.permissions);
    return new Grants(permissions, record.isAdmin).covers(action, { type: "database", name: database });
  }

  wasRemoved(name: string): boolean {
    return this.#directory.get(TOMBSTONE_PREFIX + name) !== undefined;
  }

  refresh(): Promise<void> {
    return this.#users.refresh();
  }

  async apply(changes: readonly RoleChange[]): Promise<boolean> {
    if (!changes.every(({ name, before }) => isSameRole(this.role(name), before))) return false;
    const replaced = changes.filter(({ before, after }) => before?.serial !== after?.serial);
    const numbers = renumbering(this.#directory, {
      created: replaced.flatMap(({ name, before }) => (before === undefined ? name : [])),
      removed: replaced.flatMap(({ name, before }) => (before === undefined ? [] : name)),
      nowMs: this.#ports.clock.wallMs(),
    });
    const update = together([...changes.map((change) => this.#updateOf(change)), ...numbers]);
    this.#checkRoom(update.changes);
    return await this.#directory.update(update);
  }

  /** sql-roles/bounded. Fails with REQUEST_TOO_LARGE. */
  #checkRoom(changes: DirectoryUpdate["changes"]): void {
    const directory = this.#directory;
    const isGrowing = changes.some(
      ({ name, bytes }) =>
        name.startsWith(USER_PREFIX) && (bytes?.length ?? 0) > (directory.get(name)?.bytes.length ?? 0),
    );
    if (!isGrowing) return;
    const users = directory.list(USER_PREFIX);
    const used = users.reduce((sum, { bytes }) => sum + bytes.length, 0);
    if (2 * users.length < DIRECTORY_ENTRIES_MAX && 2 * used < DIRECTORY_BYTES_MAX) return;
    const why = `the ${users.length} roles of the cluster have ${used} bytes, which is the limit`;
    const next = "nothing was changed; drop roles, or remove their comments and settings";
    throw new AlthingError("REQUEST_TOO_LARGE", `Cannot change the roles: ${why}; ${next}`);
  }

  #updateOf({ name, before, after }: RoleChange): DirectoryUpdate {
    const stored = this.#users.record(name);
    const kept = stored?.serial === after?.serial ? stored : undefined;
    const { expect, changes } = replaceEntry(
      this.#directory,
      userRow(name),
      after && encodeUser(this.#recordOf(after, kept)),
    );
    // users/key-has-user
    const keys = kept === undefined ? (stored?.keys ?? []) : [];
    const removedKeys = keys.map((id) => ({ name: accessKeyRow(id), bytes: undefined }));
    const isUserRemoved = after === undefined && before !== undefined && !isOnlyForSql(before);
    const tombstone = isUserRemoved ? [{ name: TOMBSTONE_PREFIX + name, bytes: Uint8Array.of(1) }] : [];
    return { expect, changes: [...changes, ...removedKeys, ...tombstone] };
  }

  /** sql-roles/connect-only */
  #recordOf(role: SqlRole, stored: UserRecord | undefined): UserRecord {
    const { name, serial, verifier, isAdmin: _, connectsTo, ...sql } = role;
    const passwordSerial =
      stored !== undefined && stored.verifier === verifier ? stored.passwordSerial : newSerial(this.#ports.random);
    const changed = { name, serial, verifier, passwordSerial, sql };
    if (stored !== undefined) return { ...stored, ...changed };
    const permissions: UserRecord["permissions"] =
      connectsTo === undefined ? [] : [{ actions: ["connect"], resource: { type: "database", name: connectsTo } }];
    return { ...changed, isAdmin: false, permissions, roles: [], keys: [], tokens: [] };
  }
}

function roleOf(record: UserRecord): SqlRole {
  const { name, serial, verifier, isAdmin, sql = defaultSqlAttributes } = record;
  return { ...sql, name, serial, verifier, isAdmin, connectsTo: connectsTo(record) };
}

/** As `SqlRole.connectsTo`. */
export function connectsTo({ isAdmin, permissions, roles, keys, tokens }: UserRecord): string | undefined {
  const [only] = permissions;
  if (isAdmin || permissions.length + roles.length + keys.length + tokens.length !== 1) return undefined;
  return only?.resource.type === "database" && only.actions.join() === "connect" ? only.resource.name : undefined;
}
