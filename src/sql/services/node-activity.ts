/** The counters that the sessions of a node share, for `pg_stat_database` and `pg_stat_statements`. */
import type { DatabaseReport } from "../contract/activity.ts";
import { StatementStatistics } from "./statement-statistics.ts";

export class NodeActivity {
  readonly statements: StatementStatistics = new StatementStatistics();
  readonly databases: Map<number, DatabaseReport> = new Map();
  /** Statements in the slow-query log. */
  slowStatements = 0;
  /** The sessions that dropped databases have had. The node's total must not decrease. */
  formerSessions = 0;

  countsOf(database: number): DatabaseReport {
    let counts = this.databases.get(database);
    if (counts === undefined)
      this.databases.set(database, (counts = { database, commits: 0, rollbacks: 0, sessions: 0, terminated: 0 }));
    return counts;
  }

  cachedDatabases(): Iterable<number> {
    return this.databases.keys();
  }

  /** Called when the database has been dropped. */
  forget(database: number): void {
    this.formerSessions += this.databases.get(database)?.sessions ?? 0;
    this.databases.delete(database);
  }
}
