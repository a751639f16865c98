/** Restores a database or a table from a backup into the running cluster. Types only. */
import type { RestoreControl, RestoreSource } from "../../database/restore-source.ts";

export interface SqlRestoreRequest {
  /** The database in the backup. */
  readonly database: string;
  /** Absent: the whole database. */
  readonly table?: { readonly schema: string; readonly name: string } | undefined;
  /** For a table: the existing database that receives it. Default: `database`. */
  readonly intoDatabase?: string | undefined;
  /** The name of the new database or table. Default: the old one. */
  readonly newName?: string | undefined;
}

export interface SqlRestoreResult {
  readonly name: string;
  /** The rows of tables, without index entries. */
  readonly rows: number;
  /** What was left out, as sentences. */
  readonly warnings: readonly string[];
}

export interface SqlRestorer {
  /**
   * Nothing is visible until it resolves. Fails with NOT_FOUND, ALREADY_EXISTS, REQUEST_INVALID (an object that the
   * table needs is missing), ABORTED, and with the errors of the source and of transactions. It can be called again.
   */
  restore(request: SqlRestoreRequest, source: RestoreSource, control: RestoreControl): Promise<SqlRestoreResult>;
  /** Discards what the restore with this id has loaded, unless it is complete. False: it is complete. */
  abandon(id: string): Promise<boolean>;
}
