/**
 * A cache of parse trees by SQL text, shared by all sessions of a node. Drivers send the same text for each
 * execution of an unnamed statement, and parsing it takes longer than running it. Statements that differ only in
 * their literals share a template (`syntax/statement-template.ts`).
 */
import { assert } from "../../base/assert.ts";
import { fromUtf8, utf8 } from "../../base/bytes.ts";
import type { ParsedText } from "../syntax/packed-statements.ts";
import { type ParsedStatement, parseStatements } from "../syntax/parse-statement.ts";
import { type Literal, type StatementShape, statementShape } from "../syntax/statement-shape.ts";
import { matchesTemplate, type StatementTemplate, statementTemplate } from "../syntax/statement-template.ts";
import { isPlannable } from "./planned-statement.ts";

export interface StatementCacheLimits {
  /** Longer statements are not cached. */
  readonly textMax: number;
  /**
   * The total length of the cached statements, and separately of the templates. Each retains its tree and its plan,
   * which take a few hundred times the memory of its text.
   */
  readonly totalTextMax: number;
}

const DEFAULT_LIMITS: StatementCacheLimits = { textMax: 8 * 1024, totalTextMax: 128 * 1024 };
const SCRIPT_MISSES_MAX = 32;

/** A SQL string that has not been parsed, and the template that it is an instance of. */
export interface TemplateMatch {
  readonly text: string;
  readonly template: StatementTemplate;
  readonly literals: readonly Literal[];
  /** For a statement of a script: its own tree, whose positions refer to the whole script. */
  readonly inScript?: () => ParsedStatement;
}

export class StatementCache {
  readonly #limits: StatementCacheLimits;
  readonly #statements: TextCache<ParsedStatement>;
  /** By shape. If the first template of a shape has other fixed literals, by shape and fixed literals. */
  readonly #templates: TextCache<StatementTemplate>;

  constructor(limits: StatementCacheLimits = DEFAULT_LIMITS) {
    this.#limits = limits;
    this.#statements = new TextCache(limits.totalTextMax);
    this.#templates = new TextCache(limits.totalTextMax);
  }

  /** Returns the only statement of this text, if it is cached. */
  get(text: string): ParsedStatement | undefined {
    return text.length > this.#limits.textMax ? undefined : this.#statements.get(text);
  }

  /** For a simple query. Its own parse tree is preferred, because its plan may depend on the literals. */
  find(text: string): ParsedStatement | TemplateMatch | undefined {
    return this.get(text) ?? this.match(text);
  }

  /** Returns undefined unless a cached template matches the text. */
  match(text: string): TemplateMatch | undefined {
    const shape = text.length > this.#limits.textMax ? undefined : statementShape(text);
    const template = shape && this.#templates.get(this.#keyOf(shape));
    if (shape === undefined || template === undefined || !matchesTemplate(template, shape.literals)) return undefined;
    return { text, template, literals: shape.literals };
  }

  /** Parses a statement whose template cannot be used. */
  parse({ text, inScript }: TemplateMatch): ParsedStatement {
    if (inScript !== undefined) return inScript();
    const [statement, ...others] = parseStatements(text);
    assert(statement !== undefined && others.length === 0, "statement-shape/same-tokens");
    this.#statements.set(text, statement);
    return statement;
  }

  /** `statement` is the only one of its text. Only queries, DML and transaction control are worth caching. */
  add(statement: ParsedStatement): void {
    const { node, text } = statement;
    if (text.length > this.#limits.textMax || !(isPlannable(node) || "TransactionStmt" in node)) return;
    this.#statements.set(text, statement);
    const shape = statementShape(text);
    if (shape === undefined) return;
    const key = this.#keyOf(shape);
    const template = this.#templates.get(key) === undefined ? statementTemplate(statement, shape.literals) : undefined;
    if (template !== undefined) this.#templates.set(key, template, key.length + text.length);
  }

  /**
   * Matches the INSERTs of a large script, such as a seed file, and adds the templates that it lacks. That parses a
   * statement again, so it stops while they rarely match.
   */
  matcherOf(script: ParsedText): (index: number) => TemplateMatch | undefined {
    let credit = SCRIPT_MISSES_MAX;
    return (index) => {
      const text = script.insertAt(index);
      if (text === "" || text.length > this.#limits.textMax) return undefined;
      const match = this.match(text);
      if (match !== undefined) {
        credit++;
        return { ...match, inScript: () => script.at(index) };
      }
      if (credit === 0) return undefined;
      credit--;
      // A copy, because a slice would keep the script in memory.
      for (const statement of parseStatements(fromUtf8(utf8(text)))) this.add(statement);
      return undefined;
    };
  }

  #keyOf({ key, literals }: StatementShape): string {
    const first = this.#templates.get(key);
    if (first === undefined || matchesTemplate(first, literals)) return key;
    return [key, ...first.fixed.map(({ literal }) => literals[literal]?.value)].join("\0\0");
  }
}

/** Evicts with the CLOCK algorithm, so that a hit does not modify the map. */
class TextCache<T> {
  readonly #entries = new Map<string, { readonly value: T; readonly length: number; isUsed: boolean }>();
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

  set(key: string, value: T, length: number = key.length): void {
    const entries = this.#entries;
    this.#length += length - (entries.get(key)?.length ?? 0);
    entries.set(key, { value, length, isUsed: false });
    for (const [oldest, entry] of entries) {
      if (this.#length <= this.#lengthMax) return;
      entries.delete(oldest);
      if (entry.isUsed) entries.set(oldest, entry);
      else this.#length -= entry.length;
      entry.isUsed = false;
    }
  }
}
