/**
 * Parses SQL for PostgreSQL 15 that has names which later versions have made keywords. Such a word is replaced by a
 * name of the same length, and restored in the tree.
 */
import type { FuncCall, JsonValueExpr, Node } from "@pgsql/types";
import { hasState } from "../sql-error.ts";
import type { RawStatement } from "./as-of-clause.ts";
import { as, nodesOf, visit } from "./node-tag.ts";

const wholeWords = (words: string): RegExp => new RegExp(String.raw`(?<![\w$])(?:${words})(?![\w$])`, "gi");

/** It would parse as a call where a column is meant, so it is never a keyword. */
const RESERVED = wholeWords("system_user");
const WORDS = "system_user|merge_action|json_(?:array|arrayagg|exists|objectagg|query|scalar|serialize|table|value)";
/** They are keywords unless the text has a syntax error then. */
const ALL = wholeWords(WORDS);
const STAND_INS = new RegExp(WORDS.replaceAll("_", "[$]"), "gi");

type Parse = (text: string) => readonly RawStatement[];

export function parseWithOlderNames(text: string, parse: Parse): readonly RawStatement[] {
  try {
    return parseAsNames(text, RESERVED, parse);
  } catch (error) {
    if (!hasState(error, "42601") || text.search(ALL) < 0) throw error;
    try {
      return parseAsNames(text, ALL, parse);
    } catch (second) {
      throw hasState(second, "42601") ? error : second;
    }
  }
}

/** It also replaces and restores the words within strings. */
function parseAsNames(text: string, words: RegExp, parse: Parse): readonly RawStatement[] {
  if (text.search(words) < 0 || text.search(STAND_INS) >= 0) return parse(text);
  const statements = parse(text.replace(words, (word) => word.replace("_", "$")));
  const restored = (value: string): string => value.replace(STAND_INS, (word) => word.replace("$", "_"));
  visit(statements, (node) => {
    for (const [field, value] of Object.entries<unknown>(node))
      if (typeof value === "string") Reflect.set(node, field, restored(value));
  });
  return statements;
}

/** The call that PostgreSQL 15 sees in `json_array(1)` and the like. Undefined: it has a clause of SQL/JSON. */
export function olderCallOf(node: Node): FuncCall | undefined {
  const [array, query] = [as(node, "JsonArrayConstructor"), as(node, "JsonFuncExpr")];
  const [scalar, serialize] = [as(node, "JsonScalarExpr"), as(node, "JsonSerializeExpr")];
  const { output, location = -1 } = array ?? query ?? scalar ?? serialize ?? {};
  const call = (
    name: string,
    values: readonly (JsonValueExpr | undefined)[],
    ...more: Node[]
  ): FuncCall | undefined => {
    if (output !== undefined || values.some((it) => it?.format?.format_type === "JS_FORMAT_JSON")) return undefined;
    const args = [...values.flatMap((it) => it?.raw_expr ?? []), ...more];
    return { funcname: [{ String: { sval: name } }], args, location };
  };
  if (array?.absent_on_null === true) return call("json_array", nodesOf(array.exprs, "JsonValueExpr"));
  if (scalar?.expr !== undefined) return call("json_scalar", [], scalar.expr);
  if (serialize !== undefined) return call("json_serialize", [serialize.expr]);
  if (query?.pathspec === undefined || (query.passing ?? query.on_empty ?? query.on_error) !== undefined)
    return undefined;
  if ([query.wrapper, query.quotes].some((it) => it?.endsWith("_UNSPEC") === false)) return undefined;
  return call((query.op ?? "").slice(0, -"_OP".length).toLowerCase(), [query.context_item], query.pathspec);
}
