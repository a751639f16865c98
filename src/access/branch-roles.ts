/**
 * The SQL roles of a branch: those of the cluster, and those that were created in the branch.
 *
 * branch-roles/cluster-unchanged. A branch stores its roles in its own record, and changes none of the cluster. Of such
 *     a role it records only the databases in which GRANT has named it here, which is a part of granting a privilege.
 * branch-roles/no-passwords. A role of a branch cannot log in, and a branch shows no verifier of the cluster.
 */
import { AlthingError } from "../base/errors.ts";
import { type DatabaseAction, isSameRole, type RoleChange, type SqlRole, type SqlRoleStore } from "./sql-roles.ts";

/** By name. The values are JSON. */
type StoredRoles = Readonly<Record<string, unknown>>;

/** The part of a branch's record that holds its roles. */
export interface RoleRecordOfBranch {
  /** The same object until the record changes. */
  read(): StoredRoles;
  /** Atomic. `change` may be called again, and may throw. */
  update(change: (roles: StoredRoles) => StoredRoles): Promise<void>;
}

type Entry = { readonly own: SqlRole } | { readonly serial: number; readonly grantedIn: readonly number[] };

/** All branches share the directory with tablets and users. */
const RECORD_CHARACTERS_MAX = 48 * 1024;

class RoleChanged extends Error {}

const entryOf = (roles: StoredRoles, name: string): Entry | undefined =>
  Object.hasOwn(roles, name) ? (roles[name] as Entry) : undefined; // only `apply` writes them

export class BranchRoles implements SqlRoleStore {
  readonly #cluster: SqlRoleStore;
  readonly #record: RoleRecordOfBranch;
  #state: { readonly cluster: number; readonly stored: StoredRoles | undefined; readonly version: number } = {
    cluster: -1,
    stored: undefined,
    version: 0,
  };

  constructor(cluster: SqlRoleStore, record: RoleRecordOfBranch) {
    this.#cluster = cluster;
    this.#record = record;
  }

  get version(): number {
    const [cluster, stored] = [this.#cluster.version, this.#record.read()];
    const before = this.#state;
    if (before.cluster !== cluster || before.stored !== stored)
      this.#state = { cluster, stored, version: before.version + 1 };
    return this.#state.version;
  }

  /** Such a role hides a later user of its name. */
  readonly isOwn = (name: string): boolean => "own" in (entryOf(this.#record.read(), name) ?? {});

  role(name: string): SqlRole | undefined {
    return this.#roleIn(this.#record.read(), name);
  }

  #roleIn(stored: StoredRoles, name: string): SqlRole | undefined {
    const entry = entryOf(stored, name);
    if (entry !== undefined && "own" in entry) return entry.own;
    const role = this.#cluster.role(name);
    if (role === undefined) return undefined;
    const added = entry?.serial === role.serial ? entry.grantedIn : [];
    return { ...role, verifier: undefined, grantedIn: [...new Set([...role.grantedIn, ...added])] };
  }

  list(): readonly SqlRole[] {
    const names = new Set([...this.#cluster.list().map(({ name }) => name), ...Object.keys(this.#record.read())]);
    return [...names].sort().flatMap((name) => this.role(name) ?? []);
  }

  holds(name: string, action: DatabaseAction, database: string): boolean {
    return !this.isOwn(name) && this.#cluster.holds(name, action, database);
  }

  wasRemoved(name: string): boolean {
    return this.#cluster.wasRemoved(name);
  }

  /** The branch's record is in the same directory. */
  refresh(): Promise<void> {
    return this.#cluster.refresh();
  }

  async apply(changes: readonly RoleChange[]): Promise<boolean> {
    try {
      await this.#record.update((stored) => this.#changed(stored, changes));
      return true;
    } catch (error) {
      if (error instanceof RoleChanged) return false;
      throw error;
    }
  }

  #changed(stored: StoredRoles, changes: readonly RoleChange[]): StoredRoles {
    const entries = new Map(Object.entries(stored));
    for (const { name, before, after } of changes) {
      if (!isSameRole(this.#roleIn(stored, name), before)) throw new RoleChanged();
      const isOwn = before === undefined || "own" in (entryOf(stored, name) ?? {});
      if (!isOwn && !isSameRole(after && { ...after, grantedIn: before.grantedIn }, before))
        throw new AlthingError("ACCESS_DENIED", `Cannot change the role ${name} in a branch: it is the cluster's`);
      if (after === undefined) entries.delete(name);
      else if (isOwn) entries.set(name, { own: withoutLogin(after) } satisfies Entry);
      else entries.set(name, { serial: after.serial, grantedIn: after.grantedIn } satisfies Entry);
    }
    const changed = Object.fromEntries(entries);
    const { length } = JSON.stringify(changed);
    if (length <= RECORD_CHARACTERS_MAX || length <= JSON.stringify(stored).length) return changed;
    const why = `those of one branch may have ${RECORD_CHARACTERS_MAX} bytes; nothing was changed; drop some`;
    throw new AlthingError("REQUEST_TOO_LARGE", `Cannot change the roles: ${why}`);
  }
}

/** branch-roles/no-passwords */
export const withoutLogin = (role: SqlRole): SqlRole => ({ ...role, canLogin: false, verifier: undefined });
