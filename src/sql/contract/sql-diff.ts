/** The differences between the databases of two keyspaces. Types only. `diff/` implements it. */

export interface RowCounts {
  readonly inserted: number;
  readonly updated: number;
  readonly deleted: number;
}

/** The rows of a table that differ. */
export interface TableDiff extends RowCounts {
  /** With its schema, and quoted as in SQL. A renamed table has its new name. Each partition is a table. */
  readonly table: string;
}

export interface DatabaseDiff {
  readonly database: string;
  /** Whether only the second branch has the database, only the first, or both. */
  readonly change: "created" | "dropped" | "changed";
  /**
   * The SQL that turns the first schema into the second. The database's owner executes the statements in it, one by
   * one. They neither create nor drop the database itself.
   */
  readonly statements: readonly string[];
  /** Only the tables whose rows differ. */
  readonly tables: readonly TableDiff[];
}
