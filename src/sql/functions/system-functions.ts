/** Set-returning functions that queries on the system catalog use. */
import { SqlError } from "../sql-error.ts";
import { type SqlArray, SqlRecord } from "../values/sql-value.ts";
import { type FunctionDefinition, setOf, stable } from "./define-function.ts";

const [BOOL, INT4, TEXT, REGCLASS] = [16, 23, 25, 2205];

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
        if (items.includes(null)) throw new SqlError("22004", "null array element not allowed in this context");
        for (const item of items) {
          const option = item as string; // of the type text
          const at = option.indexOf("=");
          const fields = at < 0 ? [option, null] : [option.slice(0, at), option.slice(at + 1)];
          yield new SqlRecord(fields, [TEXT, TEXT], ["option_name", "option_value"]);
        }
      },
    stable,
  ),
  setOf(
    "pg_partition_ancestors(partitionid regclass) relid regclass",
    () =>
      function* ({ names }, oid: number) {
        const members = new Map(names?.partitionTree?.(oid).map((member) => [member.oid, member]));
        for (let at = members.get(oid); at !== undefined; at = members.get(at.parent ?? 0)) yield at.oid;
      },
    stable,
  ),
  setOf(
    "pg_partition_tree(rootrelid regclass) relid regclass, parentrelid regclass, isleaf bool, level int4",
    () =>
      function* ({ names }, root: number) {
        const levels = new Map<number | undefined, number>();
        for (const { oid, parent, isLeaf } of names?.partitionTree?.(root) ?? []) {
          const above = oid === root ? -1 : levels.get(parent);
          if (above === undefined) continue;
          levels.set(oid, above + 1);
          const fields = [oid, parent ?? null, isLeaf, above + 1];
          yield new SqlRecord(fields, [REGCLASS, REGCLASS, BOOL, INT4], ["relid", "parentrelid", "isleaf", "level"]);
        }
      },
    stable,
  ),
];
