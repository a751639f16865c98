/**
 * Authorizes scans of the stored rows of SQL, which jobs use for `table:` input.
 *
 * table-access/by-database. A scan must lie within the catalog or one table of a database that the principal may read.
 *     The list of databases is readable by every principal that may read one of them, as in PostgreSQL.
 */
import type { Authorizer } from "../../access/authorizer.ts";
import { ANY, CLUSTER, type Principal } from "../../access/principal.ts";
import type { Timestamp } from "../../base/timestamp.ts";
import { newSnapshot, rowsAt } from "../../database/held-snapshot.ts";
import type { KeyRange } from "../../keyspace/key-range.ts";
import type { RangeOwners } from "../../sql/catalog/range-owners.ts";
import type { TransactionService } from "../../txn/transaction-service.ts";

export class TableAccess {
  readonly #service: TransactionService;
  readonly #access: Authorizer;
  #owners: RangeOwners | undefined;

  constructor(service: TransactionService, access: Authorizer) {
    this.#service = service;
    this.#access = access;
  }

  /** `at`: the snapshot of the scan, in which a dropped table may still exist. Fails with ACCESS_DENIED. */
  async require(principal: Principal, range: KeyRange, at: Timestamp | undefined): Promise<void> {
    const [service, access] = [this.#service, this.#access];
    const mayRead = (name: string): boolean => access.allow(principal, "read", { type: "database", name });
    if (mayRead(ANY) || access.allow(principal, "backup", CLUSTER)) return;
    if (access.allowPart(principal, "database", { action: "read" })) {
      const owners = (this.#owners ??= new (await import("../../sql/catalog/range-owners.ts")).RangeOwners());
      const now = await newSnapshot(service);
      const scans = {
        current: (part: KeyRange) => rowsAt(service, part, now),
        snapshot: (part: KeyRange) => rowsAt(service, part, at ?? now),
      };
      if (await owners.isWithin(range, mayRead, scans)) return; // table-access/by-database
    }
    throw access.denial(principal, "read the table", "the permission read on its database is missing");
  }
}
