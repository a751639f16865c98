/**
 * The roles of a cluster, stored in the directory of the meta group.
 *
 * roles/removal-is-final. A user refers to a role by its name and serial. So one update removes a role from any number
 *     of users, and a later role with the same name is granted to none of them.
 */
import { AlthingError } from "../base/errors.ts";
import type { FeatureGates } from "../config/cluster-version.ts";
import type { Directory, DirectoryEntry } from "../coordination/directory.ts";
import type { Random } from "../ports/random.ts";
import { newSerial, replaceEntry, updateEntries, userError } from "./entry-updates.ts";
import { checkPermissions } from "./permissions.ts";
import type { Permission } from "./principal.ts";
import {
  checkName,
  decodeRole,
  encodeRole,
  ROLE_PERMISSIONS_MAX,
  ROLE_PREFIX,
  type RoleRecord,
  roleRow,
  USER_ROLES_MAX,
  type UserRecord,
} from "./user-rows.ts";
import { ROOT_ROLE, type Role, type Roles } from "./users.ts";

export class StoredRoles implements Roles {
  readonly #directory: Directory;
  readonly #random: Random;
  readonly #features: FeatureGates | undefined;
  readonly #hasAdministrators: () => boolean;
  readonly #records = new WeakMap<DirectoryEntry, RoleRecord>();

  constructor(
    directory: Directory,
    random: Random,
    features: FeatureGates | undefined,
    hasAdministrators: () => boolean,
  ) {
    this.#features = features;
    this.#directory = directory;
    this.#random = random;
    this.#hasAdministrators = hasAdministrators;
  }

  role(name: string): Role | undefined {
    const record = this.#record(name);
    return record && { name, permissions: record.permissions };
  }

  list(): readonly Role[] {
    return this.#directory.list(ROLE_PREFIX).flatMap(({ name }) => this.role(name.slice(ROLE_PREFIX.length)) ?? []);
  }

  /** The roles that still exist. Each is the same object until the role changes. */
  resolve(references: UserRecord["roles"]): readonly RoleRecord[] {
    return references.flatMap(({ name, serial }) => {
      const record = this.#record(name);
      return record?.serial === serial ? [record] : []; // roles/removal-is-final
    });
  }

  /** The references for a user's record. Fails with NOT_FOUND, REQUEST_INVALID. */
  references(names: readonly string[], operation: string): UserRecord["roles"] {
    const invalid = (reason: string): AlthingError =>
      new AlthingError("REQUEST_INVALID", `Cannot ${operation}: ${reason}; nothing was changed`);
    if (names.length > USER_ROLES_MAX) throw invalid(`a user has at most ${USER_ROLES_MAX} roles`);
    if (names.includes(ROOT_ROLE)) throw invalid(`make the user an administrator instead of granting ${ROOT_ROLE}`);
    return [...new Set(names)].sort().map((name) => ({ name, serial: this.#require(name, operation).serial }));
  }

  async create({ name, permissions }: Role): Promise<void> {
    const operation = `create the role ${name}`;
    checkName("role", name);
    checkPermissions(permissions, ROLE_PERMISSIONS_MAX, operation, this.#features);
    await updateEntries(this.#directory, operation, () => {
      if (this.#record(name) !== undefined) throw userError("role-exists", operation, name);
      return replaceEntry(this.#directory, roleRow(name), encodeRole({ serial: newSerial(this.#random), permissions }));
    });
  }

  async remove(name: string): Promise<void> {
    const operation = `remove the role ${name}`;
    await updateEntries(this.#directory, operation, () => {
      this.#require(name, operation);
      if (name === ROOT_ROLE && this.#hasAdministrators()) {
        const reason = "administrators have it; nothing was changed; revoke it from each of them first";
        throw new AlthingError("REQUEST_INVALID", `Cannot ${operation}: ${reason}`);
      }
      return replaceEntry(this.#directory, roleRow(name), undefined);
    });
  }

  async change(name: string, change: (permissions: readonly Permission[]) => readonly Permission[]): Promise<void> {
    const operation = `change the role ${name}`;
    await updateEntries(this.#directory, operation, () => {
      const record = this.#require(name, operation);
      const permissions = change(record.permissions);
      checkPermissions(permissions, ROLE_PERMISSIONS_MAX, operation, this.#features);
      return replaceEntry(this.#directory, roleRow(name), encodeRole({ ...record, permissions }));
    });
  }

  #record(name: string): RoleRecord | undefined {
    const entry = this.#directory.get(roleRow(name));
    if (entry === undefined) return undefined;
    const record = this.#records.get(entry) ?? decodeRole(name, entry.bytes);
    this.#records.set(entry, record);
    return record;
  }

  #require(name: string, operation: string): RoleRecord {
    const record = this.#record(name);
    if (record !== undefined) return record;
    throw userError("no-such-role", operation, name);
  }
}
