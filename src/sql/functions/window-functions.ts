/** Window functions. They read the sorted partition through `WindowRows`, and hold no state between rows. */
import { SqlError } from "../sql-error.ts";
import type { SqlValue } from "../values/sql-value.ts";
import { type FunctionDefinition, windowFn } from "./define-function.ts";
import type { WindowRows } from "./resolved-call.ts";

/** The value at an offset before or after the current row, or the default outside the partition. */
function shifted(rows: WindowRows, direction: 1 | -1, hasDefault: boolean, hasOffset: boolean): SqlValue {
  const offset = hasOffset ? rows.argument(1, rows.row) : 1;
  if (offset === null) return null;
  const row = rows.row + direction * (offset as number); // declared as int4
  if (row >= 0 && row < rows.count) return rows.argument(0, row);
  return hasDefault ? rows.argument(2, rows.row) : null;
}

/** If the rows do not divide evenly, the first groups get one more. */
function ntile(rows: WindowRows): SqlValue {
  const count = rows.argument(0, 0); // evaluated once for each partition
  if (count === null) return null;
  const groups = count as number; // declared as int4
  if (groups <= 0) throw new SqlError("22014", "argument of ntile must be greater than zero");
  const size = Math.floor(rows.count / groups);
  const larger = rows.count % groups;
  const inLarger = larger * (size + 1);
  return rows.row < inLarger
    ? Math.floor(rows.row / (size + 1)) + 1
    : larger + Math.floor((rows.row - inLarger) / size) + 1;
}

function nthValue(rows: WindowRows): SqlValue {
  const n = rows.argument(1, rows.row);
  if (n === null) return null;
  // Declared as int4
  if ((n as number) <= 0) throw new SqlError("22016", "argument of nth_value must be greater than zero");
  return frameValue(rows, (n as number) - 1);
}

function frameValue(rows: WindowRows, index: number): SqlValue {
  const row = rows.frameRow(index);
  return row === undefined ? null : rows.argument(0, row);
}

export const windowFunctions: readonly FunctionDefinition[] = [
  windowFn("row_number() int8", () => (rows) => BigInt(rows.row + 1)),
  windowFn("rank() int8", () => (rows) => BigInt(rows.peerStart + 1)),
  windowFn("dense_rank() int8", () => (rows) => BigInt(rows.peerGroup + 1)),
  windowFn("percent_rank() float8", () => (rows) => (rows.count === 1 ? 0 : rows.peerStart / (rows.count - 1))),
  windowFn("cume_dist() float8", () => (rows) => rows.peerEnd / rows.count),
  windowFn("ntile(int4) int4", () => ntile),
  ...[["lag", -1] as const, ["lead", 1] as const].flatMap(([name, direction]) => [
    windowFn(`${name}(anyelement) anyelement`, () => (rows) => shifted(rows, direction, false, false)),
    windowFn(`${name}(anyelement, int4) anyelement`, () => (rows) => shifted(rows, direction, false, true)),
    windowFn(
      `${name}(anycompatible, int4, anycompatible) anycompatible`,
      () => (rows) => shifted(rows, direction, true, true),
    ),
  ]),
  windowFn("first_value(anyelement) anyelement", () => (rows) => frameValue(rows, 0)),
  windowFn("last_value(anyelement) anyelement", () => (rows) => frameValue(rows, -1)),
  windowFn("nth_value(anyelement, int4) anyelement", () => nthValue),
];
