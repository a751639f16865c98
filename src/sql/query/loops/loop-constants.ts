/** The arguments of a generated loop: the values of its row-independent subexpressions (loops/no-data-in-code). */
import { ByteWriter, EMPTY_BYTES, utf8 } from "../../../base/bytes.ts";
import { portableTypes } from "../../extensions/loaded-extension.ts";
import { SqlError } from "../../sql-error.ts";
import { withoutPadding } from "../../values/comparison.ts";
import { Numeric } from "../../values/numeric.ts";
import type { SqlType } from "../../values/sql-type.ts";
import type { SqlArray, SqlValue } from "../../values/sql-value.ts";
import { writeStored } from "../../values/stored-value.ts";
import type { Compute } from "../run/compute.ts";
import type { Runtime } from "../run/runtime.ts";
import { ANY_CHARACTER, ANY_STRING, DATE_FIELDS, SCALE_MAX } from "./loop-helpers.ts";

/** Longer strings are left to the closures, which charge their work and run under the watchdog. */
export const STRING_BYTES_MAX = 2_048;
const PATTERN_BYTES_MAX = 64;
/** A list of strings is searched linearly. The closures use a hash set. */
const LISTED_STRINGS_MAX = 32;
const LISTED_INTEGERS_MAX = 10_000;

/** "pattern": of LIKE. "list": the array of IN. "field": of `extract`. */
export type ConstantUse = "value" | "pattern" | "list" | "field";

export interface ConstantSpec {
  readonly compute: Compute;
  readonly type: SqlType;
  readonly use: ConstantUse;
}

export interface LoopConstant {
  /** The value has no form for generated code, or computing it fails. Rows that need it go to the closures. */
  readonly isUnfit: boolean;
  /** For a list: it contains a NULL. */
  readonly isNull: boolean;
  /** Also a boolean as 0 or 1, and the coefficient of a numeric. */
  readonly number: number;
  readonly scale: number;
  readonly bytes: Uint8Array;
  readonly items: Int16Array | ReadonlySet<number> | readonly Uint8Array[] | undefined;
}

const constantOf = (fields: Partial<LoopConstant>): LoopConstant => ({
  isUnfit: fields.isUnfit ?? false,
  isNull: fields.isNull ?? false,
  number: fields.number ?? 0,
  scale: fields.scale ?? 0,
  bytes: fields.bytes ?? EMPTY_BYTES,
  items: fields.items,
});

const UNFIT = constantOf({ isUnfit: true });

export function bindConstant({ compute, type, use }: ConstantSpec, runtime: Runtime): LoopConstant {
  let value: SqlValue;
  try {
    value = compute([], runtime);
  } catch (error) {
    // `CASE WHEN n > 0 THEN 1 / $1 END` fails only if there is such a row. A timeout fails the statement now.
    if (!(error instanceof SqlError) || error.sqlState.startsWith("57")) throw error;
    return UNFIT;
  }
  if (use === "value") return plainConstant(value, type);
  if (value === null) return UNFIT;
  // The type of the expression determines that of its value.
  if (use === "list") return listConstant(value as SqlArray, type.element as SqlType);
  if (use === "pattern") return patternConstant(value as string);
  const number = (DATE_FIELDS as readonly SqlValue[]).indexOf(value);
  return number < 0 ? UNFIT : constantOf({ number });
}

function plainConstant(value: SqlValue, type: SqlType): LoopConstant {
  if (value === null) return constantOf({ isNull: true });
  if (value instanceof Numeric) {
    const number = Number(value.coefficient);
    const fits = value.kind === "finite" && value.scale <= SCALE_MAX && Number.isSafeInteger(number);
    return fits ? constantOf({ number, scale: value.scale }) : UNFIT;
  }
  if (typeof value === "string" || value instanceof Uint8Array) {
    if (value.length > STRING_BYTES_MAX) return UNFIT;
    const out = new ByteWriter(value.length + 16);
    writeStored(out, value, type, portableTypes);
    return constantOf({ bytes: out.finish() });
  }
  const number = Number(value);
  return (typeof value === "bigint" ? Number.isSafeInteger(number) : Number.isFinite(number))
    ? constantOf({ number })
    : UNFIT;
}

function listConstant({ items }: SqlArray, type: SqlType): LoopConstant {
  const isInteger = type.representation === "integer" || type.representation === "bigint";
  if (items.length === 0 || items.length > (isInteger ? LISTED_INTEGERS_MAX : LISTED_STRINGS_MAX)) return UNFIT;
  const isPadded = type.representation === "padded-text";
  const known = items
    .filter((item) => item !== null)
    .map((item) => plainConstant(isPadded ? withoutPadding(item as string) : item, type));
  if (known.includes(UNFIT)) return UNFIT;
  return constantOf({
    isNull: known.length < items.length,
    items: isInteger ? new Set(known.map(({ number }) => number)) : known.map(({ bytes }) => bytes),
  });
}

function patternConstant(pattern: string): LoopConstant {
  if (pattern.length > PATTERN_BYTES_MAX) return UNFIT;
  const items: number[] = [];
  let isEscaped = false;
  for (const character of pattern) {
    if (isEscaped || !"%_\\".includes(character)) items.push(...utf8(character));
    else if (character !== "\\") items.push(character === "%" ? ANY_STRING : ANY_CHARACTER);
    isEscaped = !isEscaped && character === "\\";
  }
  return isEscaped || items.length > PATTERN_BYTES_MAX ? UNFIT : constantOf({ items: Int16Array.from(items) });
}
