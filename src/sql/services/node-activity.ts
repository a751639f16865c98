/** The counters that the sessions of a node share, for the statistics views. */
import { DatabaseCounters } from "../catalog/relation-counters.ts";
import type { DatabaseReport } from "../contract/activity.ts";
import { StatementStatistics } from "./statement-statistics.ts";

export class NodeActivity {
  readonly statements: StatementStatistics = new StatementStatistics();
  readonly databases: Map<number, DatabaseReport> = new Map();
  readonly #relations = new Map<number, DatabaseCounters>();
  /** Statements in the slow-query log. */
  slowStatements = 0;
  /** The sessions that dropped or reset databases have had. The node's total must not decrease. */
  formerSessions = 0;

  countsOf(database: number): DatabaseReport {
    let counts = this.databases.get(database);
    if (counts === undefined)
      this.databases.set(database, (counts = { database, commits: 0, rollbacks: 0, sessions: 0, terminated: 0 }));
    return counts;
  }

  relationsOf(database: number): DatabaseCounters {
    let counters = this.#relations.get(database);
    if (counters === undefined) this.#relations.set(database, (counters = new DatabaseCounters()));
    return counters;
  }

  /** Without `relation`, also resets the counts of the database itself. */
  reset(database: number, relation: number | undefined): void {
    this.#relations.get(database)?.reset(relation);
    const counts = relation === undefined ? this.databases.get(database) : undefined;
    if (counts === undefined) return;
    this.formerSessions += counts.sessions;
    Object.assign(counts, { commits: 0, rollbacks: 0, sessions: 0, terminated: 0 });
  }

  reportsOf(database: number): ReturnType<DatabaseCounters["counts"]> {
    return this.#relations.get(database)?.counts() ?? [];
  }

  cachedDatabases(): Iterable<number> {
    return this.databases.keys();
  }

  /** Called when the database has been dropped. */
  forget(database: number): void {
    this.formerSessions += this.databases.get(database)?.sessions ?? 0;
    this.databases.delete(database);
    this.#relations.delete(database);
  }
}
