/** What SQL and the code that copies from PostgreSQL (`src/import`) need from each other. Types only. */
import type { Principal } from "../../access/principal.ts";
import type { Receipt } from "./job-session.ts";
import type { SqlSession } from "./sql-session.ts";

export interface ImportSession {
  readonly session: SqlSession;
  /**
   * Commits the open transaction together with `rows`, if the row `fence` has the given value. Otherwise it rolls back,
   * and returns false. Fails with `SqlError`.
   */
  commit(fence: Receipt, rows: readonly Receipt[]): Promise<boolean>;
}

export interface SubscriptionSettings {
  /** A connection string of libpq. In a listing it has no password. */
  readonly connection: string;
  readonly publications: readonly string[];
  readonly slot: string | null;
  readonly isEnabled: boolean;
  readonly disablesOnError: boolean;
  /** Default: "off". */
  readonly synchronousCommit?: string;
  /** The commit LSN of a transaction that is not applied. */
  readonly skipLsn: string | null;
  readonly name: string;
  readonly owner: string;
}

export interface Subscription extends SubscriptionSettings {
  readonly id: string;
  readonly oid: number;
  readonly database: string;
  readonly lsn: string | null;
  /** When the lag was last measured. Undefined: no changes are being streamed. */
  readonly streamedAtMs: number | undefined;
  readonly errors: { readonly apply: number; readonly sync: number };
}

export interface SubscribedTable {
  readonly schema: string;
  readonly name: string;
  /** Null: it is not copied yet. */
  readonly lsn: string | null;
}

export interface SubscriptionCall {
  /** Undefined: the node itself. */
  readonly principal: Principal | undefined;
  /** Reads the publications' tables again. Those that are new are copied if `copies` is set. */
  readonly refresh?: { readonly copies: boolean; checkTable(schema: string, name: string): void } | undefined;
}

/** Methods fail with `SqlError` or `AlthingError`. Their effects are not part of a SQL transaction. */
export interface SqlSubscriptions {
  list(): Promise<readonly Subscription[]>;
  tables(id: string): Promise<readonly SubscribedTable[]>;
  /** True if an import or a subscription writes to the database. */
  isTarget(database: string): Promise<boolean>;
  create(
    database: string,
    settings: SubscriptionSettings,
    call: SubscriptionCall & { readonly createsSlot: boolean },
  ): Promise<void>;
  alter(id: string, changes: Partial<SubscriptionSettings>, call: SubscriptionCall): Promise<void>;
  /** Also drops its slot. */
  drop(id: string, call: SubscriptionCall): Promise<void>;
}
