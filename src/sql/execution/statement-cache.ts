/**
 * A cache of parse trees by SQL text, shared by all sessions of a node. Drivers send the same text for each
 * execution of an unnamed statement, and parsing it takes longer than running it.
 */
import type { StatementCacheLimits } from "../contract/sql-server-options.ts";
import type { ParsedStatement } from "../syntax/parse-statement.ts";
import { isPlannable } from "./planned-statement.ts";

const defaultStatementCacheLimits: StatementCacheLimits = { textMax: 8 * 1024, totalTextMax: 128 * 1024 };

export class StatementCache {
  readonly #limits: StatementCacheLimits;
  readonly #statements: TextCache<ParsedStatement>;

  constructor(limits: StatementCacheLimits = defaultStatementCacheLimits) {
    this.#limits = limits;
    this.#statements = new TextCache(limits.totalTextMax);
  }

  /** Returns the only statement of this text, if it is cached. */
  get(text: string): ParsedStatement | undefined {
    return text.length > this.#limits.textMax ? undefined : this.#statements.get(text);
  }

  /** `statement` is the only one of its text. Only queries, DML and transaction control are worth caching. */
  add(statement: ParsedStatement): void {
    const { node, text } = statement;
    if (text.length <= this.#limits.textMax && (isPlannable(node) || "TransactionStmt" in node))
      this.#statements.set(text, statement);
  }
}

/** Evicts with the CLOCK algorithm, so that a hit does not modify the map. */
class TextCache<T> {
  readonly #entries = new Map<string, { readonly value: T; isUsed: boolean }>();
  readonly #lengthMax: number;
  #length = 0;

  constructor(lengthMax: number) {
    this.#lengthMax = lengthMax;
  }

  get(key: string): T | undefined {
    const entry = this.#entries.get(key);
    if (entry !== undefined) entry.isUsed = true;
    return entry?.value;
  }

  set(key: string, value: T): void {
    const entries = this.#entries;
    if (!entries.delete(key)) this.#length += key.length;
    entries.set(key, { value, isUsed: false });
    for (const [oldest, entry] of entries) {
      if (this.#length <= this.#lengthMax) return;
      entries.delete(oldest);
      if (entry.isUsed) entries.set(oldest, entry);
      else this.#length -= oldest.length;
      entry.isUsed = false;
    }
  }
}
