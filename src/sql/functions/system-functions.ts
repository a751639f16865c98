/** Set-returning functions that queries on the system catalog use, and that need no catalog themselves. */
import { type SqlArray, SqlRecord } from "../values/sql-value.ts";
import { type FunctionDefinition, setOf, stable } from "./define-function.ts";

const [INT4, TEXT] = [23, 25];

export const systemFunctions = (): readonly FunctionDefinition[] => [
  setOf(
    "_pg_expandarray(anyarray) x anyelement, n int4",
    ({ typeOf }) =>
      function* (_, { items }: SqlArray) {
        const types = [typeOf(0).element?.oid ?? 0, INT4];
        for (const [i, item] of items.entries()) yield new SqlRecord([item, i + 1], types, ["x", "n"]);
      },
  ),
  setOf(
    "pg_options_to_table(options_array text[]) option_name text, option_value text",
    () =>
      function* (_, { items }: SqlArray) {
        for (const item of items) {
          const option = typeof item === "string" ? item : "";
          const at = option.indexOf("=");
          const fields = at < 0 ? [option, null] : [option.slice(0, at), option.slice(at + 1)];
          yield new SqlRecord(fields, [TEXT, TEXT], ["option_name", "option_value"]);
        }
      },
    stable,
  ),
  setOf("pg_partition_ancestors(partitionid regclass) relid regclass", () => () => [], { volatility: "volatile" }),
];
