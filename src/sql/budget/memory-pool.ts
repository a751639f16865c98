/** The memory that the SQL sessions of a node share, as resources of its ledger, and the counters for its metrics. */
import { type Ledger, Resource, type ResourceSpec } from "../../base/ledger.ts";
import { ChargedCache } from "./charged-cache.ts";
import type { JoinedString } from "./joined-strings.ts";

export type BudgetLimit = "statement-memory" | "node-memory" | "step-time";

export class MemoryPool {
  readonly bytesMax: number;
  /** The limit for one statement plus the open cursors of its session. */
  readonly statementBytesMax: number;
  /** Budgets charge it, and so do connections for the results that their clients have not read. */
  readonly statements: Resource;
  /** Memory that sessions retain between transactions (`session-memory.ts`). It may also reach `bytesMax`. */
  readonly sessions: Resource;
  /** Compiled routines. They may also reach `bytesMax`. */
  readonly routines: ChargedCache;
  /** Not charged, but limited by `joined-strings.ts`. */
  readonly joinedStrings: JoinedString[] = [];
  /** The number of failed statements, by the limit that they reached. */
  readonly rejections: Record<BudgetLimit, number> = { "statement-memory": 0, "node-memory": 0, "step-time": 0 };

  constructor({ bytesMax, statementBytesMax }: Pick<MemoryPool, "bytesMax" | "statementBytesMax">, ledger?: Ledger) {
    const resource = (fields: Pick<ResourceSpec, "name" | "unit" | "next">): Resource => {
      const spec = { ...fields, max: bytesMax, setting: "limits.sqlMemoryBytesMax" };
      return ledger?.resource(spec) ?? new Resource(spec);
    };
    this.bytesMax = bytesMax;
    this.statementBytesMax = statementBytesMax;
    this.statements = resource({
      name: "sql_statement_bytes",
      unit: "bytes in SQL statements and unread results",
      next: "retry when other statements have ended, or process fewer or smaller values per statement",
    });
    this.sessions = resource({
      name: "sql_session_bytes",
      unit: "bytes in prepared statements and settings",
      next: "deallocate prepared statements, or close idle connections",
    });
    const compiled = { name: "sql_routine_bytes", unit: "bytes in compiled routines", next: "they are evicted" };
    this.routines = new ChargedCache(resource(compiled));
  }

  get heldBytes(): number {
    return this.statements.used;
  }

  get sessionBytes(): number {
    return this.sessions.used;
  }

  static unlimited(): MemoryPool {
    return new MemoryPool({ bytesMax: Number.POSITIVE_INFINITY, statementBytesMax: Number.POSITIVE_INFINITY });
  }
}
