/** Results that are fully buffered, within a memory limit. */
import type { Budget } from "../budget/budget.ts";
import { awaited, type Coroutine } from "../maybe-promise.ts";
import type { Execution, QueryRows } from "../query/query-plan.ts";
import { bytesOf } from "../query/run/runtime.ts";
import { SqlError } from "../sql-error.ts";
import type { SqlRow } from "../values/sql-row.ts";

/** Buffers the rows of a writing statement, which the client receives after it ends. Fails with 53200. */
export class BufferedRows {
  readonly rows: SqlRow[] = [];
  readonly #bytesMax: number;
  readonly #budget: Budget;
  #bytes = 0;

  constructor({ memoryBytesMax, environment }: Execution) {
    this.#budget = environment.budget;
    this.#bytesMax = memoryBytesMax;
  }

  add(batch: readonly SqlRow[]): void {
    for (const row of batch) {
      this.#bytes += bytesOf(row);
      this.rows.push(row);
    }
    if (this.#bytes <= this.#bytesMax) return this.#budget.checkCapacity(this.#bytes);
    throw new SqlError("53200", "out of memory", {
      detail: `The statement writes, and returns more than ${this.#bytesMax} bytes.`,
      hint: "Return fewer rows or columns, or raise work_mem.",
    });
  }
}

export function* collected(rows: QueryRows, execution: Execution): Coroutine<readonly SqlRow[]> {
  const buffered = new BufferedRows(execution);
  try {
    for (;;) {
      const batch = yield* awaited(rows.next());
      if (batch === undefined) return buffered.rows;
      buffered.add(batch);
    }
  } finally {
    yield* awaited(rows.close());
  }
}
