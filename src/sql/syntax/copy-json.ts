/**
 * Parses `COPY … (FORMAT json)`. The grammar of PostgreSQL 16 to 18 rejects it, because its lexer reserves these two
 * words for SQL/JSON. So the second one is replaced by a name of the same length, and restored in the tree.
 */
import type { Node } from "@pgsql/types";
import { SqlError } from "../sql-error.ts";
import type { RawStatement } from "./as-of-clause.ts";
import { as, visit } from "./node-tag.ts";

const STAND_IN = "js$n";
/** Each one costs another parse of the whole text. `FORMAT 'json'` has no limit. */
const CLAUSES_MAX = 16;

export function parseWithJsonCopy(
  text: string,
  parse: (text: string) => readonly RawStatement[],
): readonly RawStatement[] {
  let changed = text;
  for (let count = 0; ; count++) {
    try {
      const statements = parse(changed);
      if (count > 0) for (const { stmt } of statements) visit(stmt, restore);
      return statements;
    } catch (error) {
      const at = count < CLAUSES_MAX ? jsonAt(changed, error) : undefined;
      if (at === undefined) throw error;
      changed = changed.slice(0, at) + STAND_IN + changed.slice(at + STAND_IN.length);
    }
  }
}

/** The offset of `json`, if the error is at the `FORMAT` before it, in a list of options. */
function jsonAt(text: string, error: unknown): number | undefined {
  if (!(error instanceof SqlError) || !/^syntax error at or near "format"$/i.test(error.message)) return undefined;
  let offset = 0;
  for (let left = (error.position ?? 1) - 1; left > 0; left--)
    offset += (text.codePointAt(offset) ?? 0) > 0xffff ? 2 : 1;
  const clause = /(?<=[(,]\s*)format\s+(?=json\s*[,)])/iy;
  clause.lastIndex = offset;
  return clause.test(text) ? clause.lastIndex : undefined;
}

function restore(node: Node): void {
  const value = as(as(node, "DefElem")?.arg, "String");
  if (value?.sval === STAND_IN) value.sval = "json";
}
