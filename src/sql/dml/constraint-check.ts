/**
 * Pending checks of foreign keys and deferrable keys. Many checks of one kind become one check whose other values are
 * in a temporary file.
 *
 * ON UPDATE CASCADE stays in memory, because `references.ts` has to order all cascades of a statement.
 */
import { ByteWriter } from "../../base/bytes.ts";
import type { Constraint, ForeignKey, Index, Table } from "../catalog/relation.ts";
import { RowFormat } from "../query/run/row-file.ts";
import type { SpillFile } from "../storage/spill-files.ts";
import { requireType, type SqlTypes } from "../values/sql-type.ts";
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

/** A deferrable key that has new entries. */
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
  if (isUpdateCascade(check)) return undefined;
  return `${check.type} ${check.reference.oid} ${check.type === "parent" && check.to === undefined}`;
}

function formatOf(check: ConstraintCheck, types: SqlTypes): RowFormat {
  if (check.type === "key") return new RowFormat([byteaType], types);
  const numbers = check.type === "child" ? check.reference.columns : check.reference.parentColumns;
  const oids = numbers.map((number) => check.table.columns.find((column) => column.number === number)?.type ?? 0);
  return new RowFormat(
    oids.map((oid) => requireType(types, oid)),
    types,
  );
}

const valuesOf = (check: ConstraintCheck): readonly SqlValue[] =>
  check.type === "key" ? [check.values ?? null] : check.type === "child" ? check.values : check.from;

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
): AsyncGenerator<readonly C[]> {
  if (checks.length > 0) yield checks;
  for (const check of checks) {
    if (check.more === undefined) continue;
    const format = formatOf(check, types);
    for (const chunk of check.more.chunks) {
      const { rows } = format.readRows(await check.more.file.read(chunk), Number.POSITIVE_INFINITY);
      // Only the cascade of an update needs the new key
      if (check.type === "parent") yield rows.map((from) => ({ ...check, from }));
      else yield rows.map((row) => ({ ...check, values: check.type === "key" ? row[0] : row }));
    }
  }
}
