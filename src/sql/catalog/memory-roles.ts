/** Roles in the memory of one process, for a SQL server without the users of a cluster, as in a simulation. */
import { isSameRole, type RoleChange, type SqlRole, type SqlRoleStore } from "../../access/sql-roles.ts";

export class MemoryRoles implements SqlRoleStore {
  version = 0;
  readonly #roles = new Map<string, SqlRole>();

  role(name: string): SqlRole | undefined {
    return this.#roles.get(name);
  }

  list(): readonly SqlRole[] {
    return [...this.#roles.values()].sort((a, b) => (a.name < b.name ? -1 : 1));
  }

  holds(): boolean {
    return false;
  }

  wasRemoved(): boolean {
    return false;
  }

  refresh(): Promise<void> {
    return Promise.resolve();
  }

  apply(changes: readonly RoleChange[]): Promise<boolean> {
    if (!changes.every(({ name, before }) => isSameRole(this.role(name), before))) return Promise.resolve(false);
    for (const { name, after } of changes) {
      if (after === undefined) this.#roles.delete(name);
      else this.#roles.set(name, after);
    }
    this.version++;
    return Promise.resolve(true);
  }
}
