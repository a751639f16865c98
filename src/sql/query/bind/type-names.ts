/** Resolves type names: `varchar(20)`, `int[]`, `my_schema.mood`. */
import type { TypeName } from "@pgsql/types";
import { visibleExtensions } from "../../catalog/extensions.ts";
import { extensionOfOid } from "../../extensions/available.ts";
import { notSupported } from "../../sql-error.ts";
import { as, namesOf } from "../../syntax/node-tag.ts";
import type { SqlType } from "../../values/sql-type.ts";
import type { Binding } from "./binding.ts";
import { isPostgresType } from "./postgres-builtins.ts";
import { lookUp } from "./stored-names.ts";

export function typeOf(
  binding: Binding,
  typeName: TypeName | undefined,
): { readonly type: SqlType; readonly typmod: number } {
  const { names, typmods = [], arrayBounds, location, pct_type, setof } = typeName ?? {};
  if (pct_type === true) throw notSupported("%TYPE");
  if (setof === true) throw notSupported("SETOF here");
  const parts = namesOf(names);
  const name = parts.at(-1) ?? "";
  if (parts.length > 1) binding.at(location, () => binding.requireUsage(parts.at(-2)));
  const base = findType(binding, parts.at(-2), name);
  if (base === undefined && isUnsupported(binding, parts.at(-2), name))
    throw binding.error("0A000", `type ${name} is not supported`, location);
  if (base === undefined) throw binding.error("42704", `type "${parts.join(".")}" does not exist`, location);
  binding.requireInlinedUsage(base.schema);
  binding.recordObject(base.oid);
  binding.usesCatalogType ||= base.schema !== "pg_catalog" || base.name.startsWith("reg");
  const modifiers = typmods.map((typmod) => {
    const constant = as(typmod, "A_Const");
    if (constant?.ival !== undefined) return String(constant.ival.ival ?? 0);
    if (constant?.sval !== undefined) return constant.sval.sval ?? "";
    const column = as(typmod, "ColumnRef");
    if (column !== undefined) return namesOf(column.fields).join(".");
    throw binding.error("42601", "type modifiers must be simple constants or identifiers", location);
  });
  const typmod = modifiers.length === 0 ? -1 : binding.at(location, () => base.typmodOf(modifiers));
  // After that call, which rejects the modifiers of a type that has none.
  const invalid = modifiers.find((text) => !/^\s*[+-]?\d+\s*$/.test(text));
  if (invalid !== undefined)
    throw binding.error("22P02", `invalid input syntax for type integer: "${invalid}"`, location);
  if (arrayBounds === undefined || arrayBounds.length === 0) return { type: base, typmod };
  const array = binding.catalog.types.byOid(base.arrayOid);
  if (array === undefined) throw binding.error("42704", `type "${name}[]" does not exist`, location);
  return { type: array, typmod };
}

const isUnsupported = ({ catalog, searchPath }: Binding, schema: string | undefined, name: string): boolean =>
  isPostgresType(schema, name) ||
  visibleExtensions(catalog, searchPath, schema).some(({ contents }) => contents.unsupported.includes(name));

/** The base types of the domains of `information_schema`, which its columns have too. */
const STANDARD_DOMAINS: ReadonlyMap<string, string> = new Map([
  ["cardinal_number", "int4"],
  ["character_data", "varchar"],
  ["sql_identifier", "name"],
  ["time_stamp", "timestamptz"],
  ["yes_or_no", "varchar"],
]);

export function findType(binding: Binding, schema: string | undefined, name: string): SqlType | undefined {
  const { types } = binding.catalog;
  if (schema === "information_schema") return types.byName(STANDARD_DOMAINS.get(name) ?? "");
  const system = (schema ?? "pg_catalog") === "pg_catalog" ? types.byName(name, "pg_catalog") : undefined;
  const builtin = system === undefined || extensionOfOid(system.oid) === undefined ? system : undefined;
  const byName = (): SqlType | undefined => {
    if (builtin !== undefined) return undefined;
    for (const each of schema === undefined ? ["pg_catalog", ...binding.searchPath] : [schema]) {
      const type = types.byName(name, each);
      if (type !== undefined) return type;
    }
    return undefined;
  };
  return lookUp(binding, ["type", name, schema], byName, (oid) => types.byOid(oid)) ?? builtin;
}
