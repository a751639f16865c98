/**
 * Pending checks of foreign keys and deferrable keys. Many checks of one kind become one check whose other values are
 * in a temporary file.
 */
import { ByteWriter } from "../../base/bytes.ts";
import { type Constraint, type ForeignKey, type Index, skipsReference, type Table } from "../catalog/relation.ts";
import { RowFormat } from "../query/run/row-file.ts";
import type { SpillFile } from "../storage/spill-files.ts";
import { encodeKey } from "../values/key-codec.ts";
import { requireType, type SqlType, type SqlTypes } from "../values/sql-type.ts";
import type { SqlValue } from "../values/sql-value.ts";
import { byteaType } from "../values/text-types.ts";

export type Reference = Constraint & ForeignKey;

interface PendingCheck {
  readonly table: Table;
  /** More checks that differ from this one only in their values. Chunks never change, so savepoints can share them. */
  readonly more?: { readonly file: SpillFile; readonly chunks: readonly number[] } | undefined;
}

/** A child row that needs its parent. */
export interface ChildCheck extends PendingCheck {
  readonly type: "child";
  readonly reference: Reference;
  readonly values: readonly SqlValue[];
}

/** A parent whose key was changed or deleted. `to`: the new key, or undefined if the row was deleted. */
export interface ParentCheck extends PendingCheck {
  readonly type: "parent";
  readonly child: Table;
  readonly reference: Reference;
  readonly from: readonly SqlValue[];
  readonly to: readonly SqlValue[] | undefined;
}

export type ReferenceCheck = ChildCheck | ParentCheck;

/** A deferrable key that has new entries, or an EXCLUDE constraint, for which `values` is the key of one entry. */
export interface KeyCheck extends PendingCheck {
  readonly type: "key";
  readonly index: Index;
  readonly constraint: Constraint;
  /** The key prefix of these entries. undefined: the whole index, which only this transaction can see. */
  readonly values: Uint8Array | undefined;
  /** DDL has just filled the index. */
  readonly isNew?: boolean;
}

export type ConstraintCheck = ReferenceCheck | KeyCheck;

export const isUpdateCascade = (check: ConstraintCheck): boolean =>
  check.type === "parent" && check.to !== undefined && check.reference.onUpdate === "cascade";

/** Equal for checks that differ only in their values. undefined: the check stays in memory. */
function kindOf(check: ConstraintCheck): string | undefined {
  if (check.type === "key") return check.values && `key ${check.index.storage} ${check.isNew === true}`;
  // Partitions of a parent share the reference, and each can have its triggers disabled.
  const isDelete = check.type === "parent" && check.to === undefined;
  return `${check.type} ${check.reference.oid} ${isDelete} ${skipsReference(check.table, check.reference)}`;
}

function typesOf(check: ReferenceCheck, types: SqlTypes): readonly SqlType[] {
  const numbers = check.type === "child" ? check.reference.columns : check.reference.parentColumns;
  return numbers.map((number) => requireType(types, check.table.columns.find((it) => it.number === number)?.type ?? 0));
}

/** Encodes `from` or `to`. The bytes are equal exactly for equal values. */
export function parentKeyOf(check: ParentCheck, values: readonly SqlValue[], types: SqlTypes): Uint8Array {
  const columns = typesOf(check, types).map((type) => ({ type, isDescending: false, areNullsFirst: false }));
  return encodeKey(values, columns, types);
}

/** The format of `valuesOf`. */
export function formatOf(check: ConstraintCheck, types: SqlTypes): RowFormat {
  const columns = check.type === "key" ? [byteaType] : typesOf(check, types);
  return new RowFormat(isUpdateCascade(check) ? [...columns, ...columns] : columns, types);
}

/** Only the cascade of an update needs the new key. */
export function valuesOf(check: ConstraintCheck): readonly SqlValue[] {
  if (check.type !== "parent") return check.type === "key" ? [check.values ?? null] : check.values;
  return isUpdateCascade(check) ? [...check.from, ...(check.to ?? [])] : check.from;
}

/** The inverse of `valuesOf`. */
export function withValues<C extends ConstraintCheck>(check: C, row: readonly SqlValue[]): C {
  if (check.type !== "parent") return { ...check, values: check.type === "key" ? row[0] : row };
  const width = row.length / 2;
  return isUpdateCascade(check)
    ? { ...check, from: row.slice(0, width), to: row.slice(width) }
    : { ...check, from: row };
}

/** Returns equivalent checks: the first of each kind, and those that stay in memory. */
export async function spillChecks(
  checks: readonly ConstraintCheck[],
  file: SpillFile,
  types: SqlTypes,
): Promise<ConstraintCheck[]> {
  const result: ConstraintCheck[] = [];
  for (const [first, ...others] of Map.groupBy(checks, (check) => kindOf(check) ?? check).values()) {
    if (first === undefined || others.length === 0) {
      if (first !== undefined) result.push(first);
      continue;
    }
    const [format, out] = [formatOf(first, types), new ByteWriter()];
    for (const check of others) format.write(out, valuesOf(check));
    const later = others.flatMap(({ more }) => more?.chunks ?? []);
    const chunks = [...(first.more?.chunks ?? []), await file.append(out.finish()), ...later];
    result.push({ ...first, more: { file, chunks } });
  }
  return result;
}

/** Yields the checks in memory, and then the others in chunks. The consumer ignores `more`. */
export async function* chunksOf<C extends ConstraintCheck>(
  checks: readonly C[],
  types: SqlTypes,
): AsyncGenerator<readonly C[], void> {
  if (checks.length > 0) yield checks;
  for (const check of checks) {
    if (check.more === undefined) continue;
    const format = formatOf(check, types);
    for (const chunk of check.more.chunks) {
      const { rows } = format.readRows(await check.more.file.read(chunk), Number.POSITIVE_INFINITY);
      yield rows.map((row) => withValues(check, row));
    }
  }
}
