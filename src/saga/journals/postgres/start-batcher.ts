/**
 * Batches the starts of runs by programs that do not execute them. New runs accumulate while a statement is in flight,
 * so a thousand starts need only a few commits.
 * Source  group commit: Gawlick & Kinkade 1985 (IMS/VS Fast Path).
 */
import { Deferred } from "../../../base/deferred.ts";
import type { PostgresLink } from "../../../ports/postgres.ts";
import type { RunHeader, RunState } from "../../journal.ts";
import { begun } from "../journal-rules.ts";
import { flowText } from "./admission.ts";
import * as sql from "./statements.ts";

const BATCH_MAX = 1_000;
/** The total input size of one statement, in characters. A single input may be larger. */
const CHARS_MAX = 1_000_000;

interface Start {
  readonly header: RunHeader;
  readonly isCreated: Deferred<boolean>;
}

export class StartBatcher {
  readonly #link: PostgresLink;
  #waiting: Start[] = [];
  #isWriting = false;

  constructor(link: PostgresLink) {
    this.#link = link;
  }

  /** Resolves with false if another run has the id. */
  async create(header: RunHeader): Promise<boolean> {
    const isCreated = new Deferred<boolean>();
    this.#waiting.push({ header, isCreated });
    if (!this.#isWriting) {
      this.#isWriting = true;
      queueMicrotask(() => void this.#writeAll());
    }
    return await isCreated.promise;
  }

  async #writeAll(): Promise<void> {
    while (this.#waiting.length > 0) {
      const starts = this.#nextBatch();
      try {
        const rows = await this.#link.query(sql.create, [JSON.stringify(starts.map(({ header }) => rowOf(header)))]);
        const created = new Set(rows.map((row) => row["id"]));
        for (const { header, isCreated } of starts) isCreated.resolve(created.has(header.id));
      } catch (error) {
        for (const { isCreated } of starts) isCreated.reject(error);
      }
    }
    this.#isWriting = false;
  }

  /** Two runs with the same id go into separate statements, so that the second is rejected. */
  #nextBatch(): readonly Start[] {
    const batch = new Map<string, Start>();
    const left: Start[] = [];
    let chars = 0;
    for (const start of this.#waiting) {
      const { id, input = "" } = start.header;
      const isFull = batch.size === BATCH_MAX || (batch.size > 0 && chars + input.length > CHARS_MAX);
      if (batch.has(id) || isFull) left.push(start);
      else {
        batch.set(id, start);
        chars += input.length;
      }
    }
    this.#waiting = left;
    return [...batch.values()];
  }
}

/** For `json_to_recordset`. */
export function startedOf(header: RunHeader): object {
  const { saga, version, input, seed, createdMs, traceparent } = header;
  return {
    saga,
    version,
    input,
    seed,
    created_ms: createdMs,
    traceparent,
    flow: flowText(header),
  };
}

export const rowOf = (header: RunHeader, { status, note }: Omit<RunState, "owner"> = begun): object => ({
  ...startedOf(header),
  ...{ id: header.id, status, note, owner: "" },
});
