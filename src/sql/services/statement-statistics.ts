/**
 * The counters of `pg_stat_statements` on one node. Statements that differ only in their constants, comments and white
 * space share an entry.
 *
 * statement-statistics/bounded. There are at most `ENTRIES_MAX` entries, each with a text of bounded length. The least
 *     executed ones are evicted first.
 */
import { utf8 } from "../../base/bytes.ts";
import { treeBytes } from "../budget/session-memory.ts";
import type { StatementFilter, StatementReport } from "../contract/activity.ts";
import { hashBytes } from "../functions/hash-text.ts";
import { tryDeparse } from "../syntax/deparse.ts";
import { tagOf } from "../syntax/node-tag.ts";
import type { ParsedStatement } from "../syntax/parse-statement.ts";
import { hashOf } from "../values/comparison.ts";

export const ENTRIES_MAX = 5_000;
/** Statements that begin with the same text of this length share an entry. */
const TEXT_MAX = 8 * 1024;
const SHOWN_TEXT_MAX = 2 * 1024;
const TREE_BYTES_MAX = 256 * 1024;
/** Evicted together, so that the entries are rarely sorted. */
const EVICTED = ENTRIES_MAX / 20;

/** An unterminated token extends to the end, because the text may have been truncated. */
const TOKEN = new RegExp(
  [
    String.raw`(?<space>(?:\s|--.*|/\*[^]*?(?:\*/|$))+)`,
    String.raw`(?<constant>e'(?:[^'\\]|\\[^]|'')*'?|[bxn]?'(?:[^']|'')*'?|(?<tag>\$(?:[a-z_]\w*)?\$)[^]*?(?:\k<tag>|$)`,
    String.raw`(?:\d+\.?\d*|\.\d+)(?:e[+-]?\d+)?)`,
    String.raw`\$(?<parameter>\d+)`,
    String.raw`"[^"]*"?|[\w\u0080-\uffff][\w$\u0080-\uffff]*|[^]`,
  ].join("|"),
  "gi",
);

interface Normalized {
  readonly id: string;
  readonly query: string;
  /** The entry of its last execution, which saves a lookup. */
  last?: Entry;
}

type Entry = StatementReport & { isRemoved: boolean };

/** Replaces constants by parameters, which are numbered after the statement's own. */
function normalize(text: string): Normalized {
  const tokens = [...text.slice(0, TEXT_MAX).matchAll(TOKEN)];
  let number = tokens.reduce((max, { groups }) => Math.max(max, Number(groups?.["parameter"] ?? 0)), 0);
  const [shown, compared]: [string[], string[]] = [[], []];
  for (const { 0: token, groups } of tokens) {
    const part = groups?.["constant"] === undefined ? token : `$${++number}`;
    shown.push(part);
    if (groups?.["space"] === undefined && part !== ";")
      compared.push(part.startsWith('"') ? part : part.toLowerCase());
  }
  const key = compared.join(" ");
  const id = BigInt.asIntN(64, (BigInt(hashOf(key)) << 32n) | BigInt(hashBytes(utf8(key)) >>> 0));
  const query = shown.join("").trim().replace(/;$/, "");
  return { id: String(id), query: Array.from(query.slice(0, SHOWN_TEXT_MAX)).join("").toWellFormed() }; // a copy
}

/** The text of one statement of a script. A very large one is named only by its kind. */
const ownText = (statement: ParsedStatement): string =>
  (treeBytes(statement) <= TREE_BYTES_MAX ? tryDeparse(statement.node) : undefined) ?? `<${tagOf(statement.node)}>`;

export class StatementStatistics {
  readonly #entries = new Map<string, Entry>();
  /** Most statements come from the statement cache, so their text is normalized once. */
  readonly #normalized = new WeakMap<ParsedStatement, Normalized>();

  /** `isInScript`: the statement's text also contains other statements. */
  record(
    statement: ParsedStatement,
    { database, user, isInScript }: { readonly database: number; readonly user: string; readonly isInScript: boolean },
    durationMs: number,
    rows: number,
  ): void {
    let normalized = this.#normalized.get(statement);
    if (normalized === undefined) {
      this.#normalized.set(statement, (normalized = normalize(isInScript ? ownText(statement) : statement.text)));
    }
    let entry = normalized.last;
    if (entry === undefined || entry.isRemoved || entry.database !== database || entry.user !== user)
      normalized.last = entry = this.#entryOf(normalized, database, user);
    entry.minMs = entry.calls++ === 0 ? durationMs : Math.min(entry.minMs, durationMs);
    entry.maxMs = Math.max(entry.maxMs, durationMs);
    entry.totalMs += durationMs;
    entry.squaresMs += durationMs * durationMs;
    entry.rows += rows;
  }

  #entryOf({ id, query }: Normalized, database: number, user: string): Entry {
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

  reports(): readonly StatementReport[] {
    return Array.from(this.#entries.values(), ({ isRemoved: _, ...report }) => report);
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
