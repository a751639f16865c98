/**
 * Parses SQL for PostgreSQL 15 that has names which later versions have made keywords. Such a word is replaced by a
 * name of the same length, and restored in the tree.
 */
import type { FuncCall, JsonValueExpr, Node } from "@pgsql/types";
import { hasState } from "../sql-error.ts";
import type { RawStatement } from "./as-of-clause.ts";
import { as, nodesOf, visit } from "./node-tag.ts";
import { Tokens } from "./plpgsql/tokens.ts";

/** It would parse as a call where a column is meant, so it is never a keyword. */
const RESERVED = /system_user/i;
/** They are keywords unless the text has a syntax error then. */
const ALL = /system_user|merge_action|json_(?:array(?:agg)?|exists|objectagg|query|scalar|serialize|table|value)/i;

type Parse = (text: string) => readonly RawStatement[];

export function parseWithOlderNames(text: string, parse: Parse): readonly RawStatement[] {
  try {
    return RESERVED.test(text) ? parseAsNames(text, RESERVED, parse) : parse(text);
  } catch (error) {
    if (!hasState(error, "42601") || !ALL.test(text)) throw error;
    try {
      return parseAsNames(text, ALL, parse);
    } catch (second) {
      throw hasState(second, "42601") ? error : second;
    }
  }
}

function parseAsNames(text: string, words: RegExp, parse: Parse): readonly RawStatement[] {
  const names = new Map<string, string>();
  let [changed, copied] = ["", 0];
  const tokens = new Tokens(text);
  for (let token = tokens.next(); token.type !== "end"; token = tokens.next()) {
    const word = token.to - token.from > 20 ? "" : text.slice(token.from, token.to).toLowerCase();
    const standIn = word.replace("_", "$");
    if (words.exec(word)?.[0] !== word || (!names.has(standIn) && text.toLowerCase().includes(standIn))) continue;
    names.set(standIn, word);
    changed += text.slice(copied, token.from) + standIn;
    copied = token.to;
  }
  const statements = parse(changed + text.slice(copied));
  visit(names.size === 0 ? [] : statements, (node) => {
    for (const [field, value] of Object.entries<unknown>(node))
      if (typeof value === "string" && names.has(value)) Reflect.set(node, field, names.get(value));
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
