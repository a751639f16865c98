/** The memory that all SQL statements of a node share, and the counters for its metrics. Budgets charge it. */
import type { JoinedString } from "./joined-strings.ts";

export type BudgetLimit = "statement-memory" | "node-memory" | "step-time";

export class MemoryPool {
  readonly bytesMax: number;
  /** The limit for one statement plus the open cursors of its session. */
  readonly statementBytesMax: number;
  heldBytes = 0;
  /** Memory that sessions retain between transactions (`session-memory.ts`). It may also reach `bytesMax`. */
  sessionBytes = 0;
  /** Not charged, but limited by `joined-strings.ts`. */
  readonly joinedStrings: JoinedString[] = [];
  /** The number of failed statements, by the limit that they reached. */
  readonly rejections: Record<BudgetLimit, number> = { "statement-memory": 0, "node-memory": 0, "step-time": 0 };

  constructor({ bytesMax, statementBytesMax }: Pick<MemoryPool, "bytesMax" | "statementBytesMax">) {
    this.bytesMax = bytesMax;
    this.statementBytesMax = statementBytesMax;
  }

  static unlimited(): MemoryPool {
    return new MemoryPool({ bytesMax: Number.POSITIVE_INFINITY, statementBytesMax: Number.POSITIVE_INFINITY });
  }
}
