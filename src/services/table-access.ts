/**
 * Authorizes scans of the stored rows of SQL, which jobs use for `table:` input.
 *
 * table-access/by-database. A scan must lie within the catalog or one table of a database that the principal may read.
 *     The list of databases is readable by every principal that may read one of them, as in PostgreSQL.
 * table-access/no-policies. A scan applies no policy, so a user cannot scan a table whose policies apply to that user.
 */

import type { Authorizer } from "../access/authorizer.ts";
import { ANY, CLUSTER, isUser, type Principal } from "../access/principal.ts";
import type { SqlRoles } from "../access/sql-roles.ts";
import type { Timestamp } from "../base/timestamp.ts";
import { newSnapshot, rowsAt } from "../database/held-snapshot.ts";
import type { KeyRange } from "../keyspace/key-range.ts";
import type { RangeAccess, RangeOwners } from "../sql/catalog/range-owners.ts";
import type { TransactionService } from "../txn/transaction-service.ts";

export class TableAccess {
  readonly #service: TransactionService;
  readonly #access: Authorizer;
  readonly #roles: SqlRoles | undefined;
  #owners: RangeOwners | undefined;

  constructor(service: TransactionService, access: Authorizer, roles: SqlRoles | undefined) {
    this.#roles = roles;
    this.#service = service;
    this.#access = access;
  }

  /** `at`: the snapshot of the scan, in which a dropped table may still exist. Fails with ACCESS_DENIED. */
  async require(
    principal: Principal,
    range: KeyRange,
    at: Timestamp | undefined,
  ): Promise<Extract<RangeAccess, "allowed" | "snapshot-only">> {
    const [service, access] = [this.#service, this.#access];
    const mayRead = (database: string): boolean =>
      access.allow(principal, "read", { type: "database", name: database });
    const { user: name } = principal;
    const roles = isUser(principal) && this.#roles?.role(name)?.isAdmin !== true ? this.#roles : undefined;
    if ((mayRead(ANY) && roles === undefined) || access.allow(principal, "backup", CLUSTER)) return "allowed";
    if (access.allowPart(principal, "database", { action: "read" })) {
      const owners = (this.#owners ??= new (await import("../sql/catalog/range-owners.ts")).RangeOwners());
      const now = await newSnapshot(service);
      const scans = {
        current: (part: KeyRange) => rowsAt(service, part, now),
        snapshot: (part: KeyRange) => rowsAt(service, part, at ?? now),
      };
      const found = await owners.accessTo(range, { mayRead, role: roles && { name, roles } }, scans);
      if (found === "allowed" || found === "snapshot-only") return found; // table-access/by-database
      // table-access/no-policies
      if (found === "row-security")
        throw access.denial(principal, "read the table", `it has row-level security, which ${name} does not bypass`);
    }
    throw access.denial(principal, "read the table", "the permission read on its database is missing");
  }
}
