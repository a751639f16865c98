/**
 * The counters of `pg_stat_statements` on one node. Statements that differ only in their constants, comments and white
 * space share an entry.
 *
 * statement-statistics/bounded. There are at most `ENTRIES_MAX` entries, each with a text of bounded length. The least
 *     executed ones are evicted first.
 */
import { utf8 } from "../../base/bytes.ts";
import { hashBytes } from "../../base/hash-text.ts";
import { treeBytes } from "../budget/session-memory.ts";
import type { StatementFilter, StatementReport } from "../contract/activity.ts";
import { hasState } from "../sql-error.ts";
import { tryDeparse } from "../syntax/deparse.ts";
import { tagOf } from "../syntax/node-tag.ts";
import type { ParsedStatement } from "../syntax/parse-statement.ts";
import { normalizedTokens } from "../syntax/statement-text.ts";
import { hashOf } from "../values/comparison.ts";

export const ENTRIES_MAX = 5_000;
/** Statements that begin with the same text of this length share an entry. */
const TEXT_MAX = 8 * 1024;
const SHOWN_TEXT_MAX = 2 * 1024;
const TREE_BYTES_MAX = 256 * 1024;
/** Evicted together, so that the entries are rarely sorted. */
const EVICTED = ENTRIES_MAX / 20;

interface Normalized {
  readonly id: string;
  readonly query: string;
  /** The entry of its last execution, which saves a lookup. */
  last?: Entry;
}

type Entry = StatementReport & { isRemoved: boolean };

function normalize(text: string): Normalized {
  const tokens = normalizedTokens(text.slice(0, TEXT_MAX));
  const shown = tokens.map((token) => token.text);
  const compared = tokens
    .filter(({ type, text: part }) => type !== "space" && type !== "comment" && part !== ";")
    .map(({ text: part }) => (part.startsWith('"') ? part : part.toLowerCase()));
  const key = compared.join(" ");
  const id = BigInt.asIntN(64, (BigInt(hashOf(key)) << 32n) | BigInt(hashBytes(utf8(key)) >>> 0));
  const query = shown.join("").trim().replace(/;$/, "");
  return { id: String(id), query: Array.from(query.slice(0, SHOWN_TEXT_MAX)).join("").toWellFormed() }; // a copy
}

/** The text of one statement of a script. One that is too large or too deep to deparse is named only by its kind. */
function ownText(statement: ParsedStatement): string {
  const kind = `<${tagOf(statement.node)}>`;
  try {
    return (treeBytes(statement) <= TREE_BYTES_MAX ? tryDeparse(statement.node) : undefined) ?? kind;
  } catch (error) {
    if (hasState(error, "54001")) return kind;
    throw error;
  }
}

/** Most statements come from the statement cache, so their text is normalized once. */
const normalizedStatements = new WeakMap<ParsedStatement, Normalized>();

/** The `queryid` and `query` of a statement. `isInScript`: its text also contains other statements. */
export function normalizedOf(statement: ParsedStatement, isInScript: boolean): Normalized {
  let normalized = normalizedStatements.get(statement);
  if (normalized === undefined)
    normalizedStatements.set(statement, (normalized = normalize(isInScript ? ownText(statement) : statement.text)));
  return normalized;
}

interface Origin extends Pick<StatementReport, "database" | "databaseName" | "user"> {
  readonly isInScript: boolean;
}

export class StatementStatistics {
  readonly #entries = new Map<string, Entry>();

  record(statement: ParsedStatement, origin: Origin, durationMs: number, rows: number): void {
    const { database, user } = origin;
    const normalized = normalizedOf(statement, origin.isInScript);
    let entry = normalized.last;
    if (entry === undefined || entry.isRemoved || entry.database !== database || entry.user !== user)
      normalized.last = entry = this.#entryOf(normalized, origin);
    entry.minMs = entry.calls++ === 0 ? durationMs : Math.min(entry.minMs, durationMs);
    entry.maxMs = Math.max(entry.maxMs, durationMs);
    entry.totalMs += durationMs;
    entry.squaresMs += durationMs * durationMs;
    entry.rows += rows;
  }

  #entryOf({ id, query }: Normalized, { database, databaseName, user }: Origin): Entry {
    const key = `${database} ${id} ${user}`;
    let entry = this.#entries.get(key);
    if (entry !== undefined) return entry;
    if (this.#entries.size >= ENTRIES_MAX) {
      // statement-statistics/bounded
      const rarest = new Set([...this.#entries.values()].sort((a, b) => a.calls - b.calls).slice(0, EVICTED));
      this.#remove((it) => rarest.has(it));
    }
    entry = {
      database,
      databaseName,
      user,
      id,
      query,
      calls: 0,
      rows: 0,
      totalMs: 0,
      squaresMs: 0,
      minMs: 0,
      maxMs: 0,
      isRemoved: false,
    };
    this.#entries.set(key, entry);
    return entry;
  }

  /** `top`: only this many, with the highest total time. */
  reports(top?: number): readonly StatementReport[] {
    const all = [...this.#entries.values()];
    const entries = top === undefined ? all : all.sort((a, b) => b.totalMs - a.totalMs).slice(0, top);
    return entries.map(({ isRemoved: _, ...report }) => report);
  }

  reset({ database, user, id }: StatementFilter): void {
    this.#remove(
      (it) => (database ?? it.database) === it.database && (user ?? it.user) === it.user && (id ?? it.id) === it.id,
    );
  }

  #remove(matches: (entry: Entry) => boolean): void {
    for (const [key, entry] of this.#entries) {
      entry.isRemoved = matches(entry);
      if (entry.isRemoved) this.#entries.delete(key);
    }
  }
}
