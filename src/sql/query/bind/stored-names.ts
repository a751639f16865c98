/**
 * The lookups that differ for stored SQL (bindings/same-meaning). Each takes its result from the bindings of the text
 * if it has some, and otherwise from the search path. It also tells the recorder, if there is one.
 */
import { type BoundRelation, literalKey, type NameKind, nameKey } from "../../catalog/bindings.ts";
import { objectOidOf, relationOid } from "../../catalog/derived-oids.ts";
import { type InstalledExtension, installedExtensions, visibleExtensions } from "../../catalog/extensions.ts";
import type { Oid, Table, UserType, View } from "../../catalog/relation.ts";
import { definerOf } from "../../catalog/user-types.ts";
import { SqlError } from "../../sql-error.ts";
import { hasPart } from "../../values/domain-type.ts";
import { namedTypes } from "../../values/name-types.ts";
import type { CompositeField } from "../../values/record-type.ts";
import { decodeConstant, encodeConstant } from "../../values/row-codec.ts";
import { baseTypeOf, builtinNameOf, type SqlType } from "../../values/sql-type.ts";
import { SqlArray, type SqlValue } from "../../values/sql-value.ts";
import type { Variable } from "../bound/bound-tree.ts";
import { variableOf } from "../bound/expression.ts";
import type { Binding } from "./binding.ts";
import type { ScopeColumn, ScopeTable } from "./scope.ts";

/** `byName` searches the path. With bindings, a name that they lack is undefined. */
export function lookUp<T extends { readonly oid: Oid }>(
  { bindings, recorder }: Binding,
  [kind, name, qualifier]: readonly [kind: NameKind, name: string, qualifier: string | undefined],
  byName: () => T | undefined,
  byOid: (oid: Oid) => T | undefined,
): T | undefined {
  if (bindings === undefined && recorder === undefined) return byName();
  const key = nameKey(kind, name, qualifier);
  const oid = bindings?.names?.[key];
  const found = bindings === undefined ? byName() : oid === undefined ? undefined : byOid(oid);
  if (recorder !== undefined && found !== undefined) recorder.names[key] = found.oid;
  return found;
}

/** The extensions in which a function or operator with this qualifier is looked up. */
export function extensionsFor(binding: Binding, qualifier: string | undefined): readonly InstalledExtension[] {
  const { catalog, searchPath, bindings, recorder } = binding;
  const keyOf = ({ object }: InstalledExtension): string => nameKey("extension", object.name, qualifier);
  const found =
    bindings === undefined
      ? visibleExtensions(catalog, searchPath, qualifier)
      : installedExtensions(catalog).filter((it) => bindings.names?.[keyOf(it)] === it.object.oid);
  if (recorder !== undefined) for (const it of found) recorder.names[keyOf(it)] = it.object.oid;
  return found;
}

// Columns

type Holder = Table | View | UserType;

const columnsOf = (holder: Holder): readonly { readonly name: string; readonly number: number }[] =>
  "columns" in holder ? holder.columns : (holder.fields ?? []).map(({ name }, i) => ({ name, number: i + 1 }));

function boundRelation({ catalog, bindings, recorder }: Binding, holder: Holder): BoundRelation | undefined {
  if (recorder !== undefined) {
    recorder.relations[holder.oid] ??= {
      schema: catalog.schemaOf(holder.schema)?.name ?? "",
      columns: columnsOf(holder).map(({ name, number }) => [name, number]),
    };
  }
  return bindings?.relations?.[holder.oid];
}

/** The schema with which the text may qualify the columns of this relation. */
export const schemaInText = (
  { catalog, bindings }: Binding,
  relation: Pick<View, "oid" | "schema">,
): string | undefined => bindings?.relations?.[relation.oid]?.schema ?? catalog.schemaOf(relation.schema)?.name;

/** Columns as the text knows them, each with its current position. That of a dropped one is −1. */
export type Layout = readonly (readonly [name: string, position: number])[];

/** Another session or a past catalog may lack it, and its name must then not find a column of an outer query. */
const lostColumn = (name: string): SqlError => new SqlError("42703", `column "${name}" does not exist`);

/** undefined: the text knows the current columns. */
export function layoutOf(binding: Binding, holder: Holder | undefined): Layout | undefined {
  const bound = holder && boundRelation(binding, holder);
  if (holder === undefined || bound === undefined) return undefined;
  const positions = new Map(columnsOf(holder).map(({ number }, i) => [number, i]));
  return bound.columns.map(([name, number]) => {
    const position = positions.get(number) ?? -1;
    if (position < 0 && binding.bindings?.uses?.some(([oid, it]) => oid === holder.oid && it === number) === true)
      throw lostColumn(name);
    return [name, position];
  });
}

/** The fields of a row type, as the text knows them. */
export function layoutOfType(binding: Binding, type: SqlType, fields: readonly Pick<CompositeField, "name">[]): Layout {
  const isStored = (binding.bindings ?? binding.recorder) !== undefined;
  const holder = isStored ? (definerOf(binding.catalog, baseTypeOf(type).oid) as Holder | undefined) : undefined;
  return layoutOf(binding, holder) ?? fields.map(({ name }, i) => [name, i]);
}

export const positionIn = (layout: Layout, name: string): number => layout.find(([it]) => it === name)?.[1] ?? -1;

/** Gives the columns of a FROM item their names in the text. `aliases` are in the order of `layout`. */
export function withNames(
  columns: readonly ScopeColumn[],
  aliases: readonly string[],
  layout: Layout | undefined,
): readonly ScopeColumn[] {
  if (layout === undefined)
    return aliases.length === 0 ? columns : columns.map((it, i) => ({ ...it, name: aliases[i] ?? it.name }));
  const named = columns.map(({ name, expression }): ScopeColumn => ({ name: "", currentName: name, expression }));
  for (const [i, [written, position]] of layout.entries()) {
    const column = columns[position];
    if (column === undefined) continue;
    const { name: currentName, expression } = column;
    const name = aliases[i] ?? written;
    named[position] =
      i < aliases.length || name === currentName ? { name, expression } : { name, currentName, expression };
  }
  return named;
}

/** The row of the table that an expression belongs to. `variables` have the current names of its columns. */
export function ownRow(
  binding: Binding,
  table: { readonly name: string; readonly schema?: Oid },
  variables: readonly Variable[],
): ScopeTable {
  const { bindings, catalog } = binding;
  const current = variables.map((it) => ({ name: it.name, expression: variableOf(it) }));
  const layout = (bindings?.row?.columns ?? []).map(([written, name]) => {
    const position = variables.findIndex((it) => it.name === name);
    if (position < 0) throw lostColumn(name);
    return [written, position] as const;
  });
  const columns = withNames(current, [], bindings && layout);
  for (const [i, variable] of binding.recorder === undefined ? [] : variables.entries()) {
    const written = columns[i]?.name ?? "";
    binding.onUse(variable, () => binding.recorder?.useRowColumn(written, variable.name, variable.columnNumber));
  }
  const currentSchema =
    bindings === undefined ? catalog.schemaOf(table.schema ?? 0)?.name : bindings.row?.table?.schema;
  const name = bindings === undefined ? table.name : bindings.row?.table?.name;
  return { name, currentSchema, columns, hasPlainColumns: true, isOwnRow: true };
}

// Literals

const isReference = ({ oid }: SqlType): boolean => namedTypes.some((it) => it.oid === oid);

/** The value of a quoted literal. A label or the name of an object in it keeps its meaning, except within a row. */
export function literalValue(binding: Binding, type: SqlType, text: string, parse: () => SqlValue): SqlValue {
  const { bindings, recorder, catalog } = binding;
  const known = bindings?.literals?.[literalKey(type.oid, text)];
  const value =
    known === undefined
      ? parse()
      : mapRelations(type, decodeConstant(known, type, catalog.types), (oid) => relationOid(catalog, oid));
  if (recorder === undefined) return value;
  binding.use(type.oid);
  const hasNames = hasPart(type, (it) => baseTypeOf(it).kind === "enum" || isReference(baseTypeOf(it)));
  if (!hasNames || hasPart(type, (it) => baseTypeOf(it).kind === "composite")) return value;
  const stored = mapRelations(type, value, (oid) => objectOidOf(catalog, oid));
  recorder.trail.push((recorder.literals[literalKey(type.oid, text)] = encodeConstant(stored, type, catalog.types)));
  if (!isReference(baseTypeOf(baseTypeOf(type).element ?? type))) return value;
  for (const oid of typeof stored === "number" ? [stored] : (stored as SqlArray).items)
    if (typeof oid === "number") binding.use(oid);
  return value;
}

/** A stored `regclass` has the OID of an object, which for a composite type is not that of its relation. */
function mapRelations(type: SqlType, value: SqlValue, map: (oid: Oid) => Oid): SqlValue {
  if (builtinNameOf(baseTypeOf(baseTypeOf(type).element ?? type)) !== "regclass") return value;
  const mapItem = (item: SqlValue): SqlValue => (typeof item === "number" ? map(item) : item);
  return value instanceof SqlArray
    ? new SqlArray(value.items.map(mapItem), value.lengths, value.lowerBounds)
    : mapItem(value);
}
