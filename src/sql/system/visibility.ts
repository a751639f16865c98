/** `pg_table_is_visible` and related functions: whether an object's unqualified name finds it in the search path. */
import type { Oid } from "../catalog/relation.ts";
import { withSystemSchema } from "../catalog/system-relations.ts";
import {
  type SystemCall,
  type SystemFunction,
  type SystemPart,
  type SystemRow,
  systemFunction,
} from "./system-part.ts";

const paths = new WeakMap<SystemCall, { readonly names: readonly string[]; readonly oids: readonly unknown[] }>();

function positionInPath(call: SystemCall, schema: unknown): number {
  const names = call.execution.owner.runner.setup.path;
  let path = paths.get(call);
  if (path?.names !== names) {
    const oidOf = (name: string): unknown =>
      call.catalog.schema(name)?.oid ?? call.first("pg_namespace", "nspname", name)?.["oid"];
    paths.set(call, (path = { names, oids: withSystemSchema(names).map(oidOf) }));
  }
  return path.oids.indexOf(schema);
}

/** `prefix`: of the table's column names. `others`: the columns besides the name that identify an object. */
function visibility(kind: string, table: string, prefix: string, ...others: readonly string[]): SystemFunction {
  const [name, schema] = [`${prefix}name`, `${prefix}namespace`];
  const keyOf = (row: SystemRow): string => JSON.stringify(others.map((column) => row[column]));
  return systemFunction(`pg_${kind}_is_visible(oid) bool`, (call, oid: Oid) => {
    const row = call.first(table, "oid", oid);
    if (row === undefined) return null;
    const position = positionInPath(call, row[schema]);
    const hides = (other: SystemRow): boolean => {
      const at = other === row ? -1 : positionInPath(call, other[schema]);
      return at >= 0 && at < position && keyOf(other) === keyOf(row);
    };
    return position === 0 || (position > 0 && !call.where(table, name, row[name]).some(hides));
  });
}

export const visibilityPart: SystemPart = {
  functions: [
    visibility("table", "pg_class", "rel"),
    visibility("type", "pg_type", "typ"),
    visibility("function", "pg_proc", "pro", "proargtypes"),
    visibility("operator", "pg_operator", "opr", "oprleft", "oprright"),
    visibility("opclass", "pg_opclass", "opc", "opcmethod"),
    visibility("opfamily", "pg_opfamily", "opf", "opfmethod"),
    visibility("collation", "pg_collation", "coll"),
    visibility("conversion", "pg_conversion", "con"),
    visibility("statistics_obj", "pg_statistic_ext", "stx"),
    visibility("ts_config", "pg_ts_config", "cfg"),
    visibility("ts_dict", "pg_ts_dict", "dict"),
    visibility("ts_parser", "pg_ts_parser", "prs"),
    visibility("ts_template", "pg_ts_template", "tmpl"),
  ],
};
