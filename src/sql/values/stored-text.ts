/**
 * Converts the text of common values straight to their stored form (`stored-value.ts`), for COPY.
 *
 * stored-text/same-bytes. A converter writes what `type.parse` and `writeStored` would, or declines. It accepts only
 *     the usual spelling of a valid value, so all errors and all other spellings are left to `type.parse`.
 */
import { daysInMonth, daysOfCivil } from "../../base/civil-days.ts";
import { SliceCopier } from "../../base/slice-copier.ts";
import { MICROS_PER_DAY, MICROS_PER_SECOND } from "./date-time.ts";
import { INT_RANGES } from "./number-types.ts";
import { precisionAndScale } from "./numeric-text.ts";
import type { SqlType } from "./sql-type.ts";

/**
 * Converts `text[from, to)`, which has no zero byte, and returns the end of its output or `DECLINED`. `out` has space
 * for the text and 16 more bytes after `at`.
 */
export type TextConverter = (text: Uint8Array, from: number, to: number, out: Uint8Array, at: number) => number;

export const DECLINED = -1;

/** Numbers with more digits may not be exact in a double. */
const DIGITS_MAX = 15;
const POWERS = Array.from({ length: DIGITS_MAX + 1 }, (_, i) => 10 ** i);
const TYPMOD_HEADER = 4;
const PADDING_MAX = 4_096;
const [SPACE, PLUS, MINUS, POINT, ZERO, COLON] = [0x20, 0x2b, 0x2d, 0x2e, 0x30, 0x3a];
/** The microseconds of these years are exact in a double. */
const [YEAR_MIN, YEAR_MAX] = [1750, 2250];

// Callers check the length of the text before they read from it.

/** Returns undefined if the type has no converter. */
export function textConverter({ schema, name }: SqlType, typmod: number): TextConverter | undefined {
  switch (schema === "pg_catalog" ? name : undefined) {
    case "bool":
      return convertBoolean;
    case "int2":
      return integerConverter(...INT_RANGES.smallint);
    case "int4":
      return integerConverter(...INT_RANGES.integer);
    case "int8":
      return integerConverter(Number.MIN_SAFE_INTEGER, Number.MAX_SAFE_INTEGER);
    case "float8":
      return convertDouble;
    case "numeric":
      return numericConverter(typmod);
    case "text":
      return stringConverter(-1, false);
    case "varchar":
      return stringConverter(typmod - TYPMOD_HEADER, false);
    case "bpchar":
      return stringConverter(typmod - TYPMOD_HEADER, true);
    case "uuid":
      return convertUuid;
    case "date":
      return convertDate;
    case "timestamp":
      return timestampConverter(typmod, false);
    case "timestamptz":
      return timestampConverter(typmod, true);
    default:
      return undefined;
  }
}

const convertBoolean: TextConverter = (text, from, to, out, at) => {
  if (to - from !== 1 || (text[from] !== 0x74 && text[from] !== 0x66)) return DECLINED; // t, f
  out[at] = text[from] === 0x74 ? 1 : 0;
  return at + 1;
};

/** NaN unless there are only digits. 0 for no digits. */
function digitsOf(text: Uint8Array, from: number, to: number): number {
  let value = 0;
  for (let i = from; i < to; i++) {
    const digit = (text[i] as number) - ZERO;
    if (digit < 0 || digit > 9) return Number.NaN;
    value = value * 10 + digit;
  }
  return value;
}

/** Writes a safe integer as `writeBigint` does. */
function putInteger(value: number, out: Uint8Array, at: number): number {
  out[at] = value;
  if (value >= -0x80 && value < 0x80) return at + 1;
  out[at + 1] = value >> 8;
  if (value >= -0x8000 && value < 0x8000) return at + 2;
  out[at + 2] = value >> 16;
  out[at + 3] = value >> 24;
  if (value >= -0x8000_0000 && value < 0x8000_0000) return at + 4;
  const high = Math.floor(value / 0x1_0000_0000);
  for (let i = 0; i < 4; i++) out[at + 4 + i] = high >> (8 * i);
  return at + 8;
}

const integerConverter =
  (min: number, max: number): TextConverter =>
  (text, from, to, out, at) => {
    const start = text[from] === MINUS ? from + 1 : from;
    if (start >= to || to - start > DIGITS_MAX) return DECLINED;
    const size = digitsOf(text, start, to);
    const value = start === from ? size : 0 - size;
    return value >= min && value <= max ? putInteger(value, out, at) : DECLINED;
  };

function numericConverter(typmod: number): TextConverter {
  const fixed = typmod < TYPMOD_HEADER ? undefined : precisionAndScale(typmod);
  const limit = POWERS[Math.min(fixed?.precision ?? DIGITS_MAX, DIGITS_MAX)] as number;
  return (text, from, to, out, at) => {
    const start = text[from] === MINUS ? from + 1 : from;
    let point = start;
    while (point < to && text[point] !== POINT) point++;
    const given = Math.max(0, to - point - 1);
    const scale = fixed?.scale ?? given;
    if (point === start || given > scale || point - start + scale > DIGITS_MAX) return DECLINED;
    const digits = digitsOf(text, start, point) * (POWERS[given] as number) + digitsOf(text, point + 1, to);
    const size = digits * (POWERS[scale - given] as number);
    if (!(size < limit)) return DECLINED;
    out[at] = scale;
    out[at + 1] = 0;
    return putInteger(start === from ? size : 0 - size, out, at + 2);
  };
}

const doubleView = new DataView(new ArrayBuffer(8));

/** The digits and the power of ten are exact, so their quotient is rounded correctly (Clinger 1990). */
const convertDouble: TextConverter = (text, from, to, out, at) => {
  const start = text[from] === MINUS ? from + 1 : from;
  let point = start;
  while (point < to && text[point] !== POINT) point++;
  const scale = Math.max(0, to - point - 1);
  if (point === start || point - start + scale > DIGITS_MAX) return DECLINED;
  const power = POWERS[scale] as number;
  const size = (digitsOf(text, start, point) * power + digitsOf(text, point + 1, to)) / power;
  if (Number.isNaN(size)) return DECLINED;
  doubleView.setFloat64(0, start === from ? size : -size, true);
  for (let i = 0; i < 8; i++) out[at + i] = doubleView.getUint8(i);
  return at + 8;
};

/** The number of characters, or −1 if the text is not valid UTF-8 (RFC 3629, section 4). */
function utf8Length(text: Uint8Array, from: number, to: number): number {
  let count = to - from;
  for (let i = from; i < to; i++) {
    const first = text[i] as number;
    if (first < 0x80) continue;
    const rest = first < 0xe0 ? 1 : first < 0xf0 ? 2 : 3;
    if (first < 0xc2 || first > 0xf4 || i + rest >= to) return -1;
    const second = text[i + 1] as number;
    if (second < (first === 0xe0 ? 0xa0 : first === 0xf0 ? 0x90 : 0x80)) return -1;
    if (second > (first === 0xed ? 0x9f : first === 0xf4 ? 0x8f : 0xbf)) return -1;
    for (let j = 2; j <= rest; j++) if ((text[i + j] as number) >> 6 !== 2) return -1;
    i += rest;
    count -= rest;
  }
  return count;
}

/** `length` is negative if there is no limit. */
function stringConverter(length: number, isPadded: boolean): TextConverter {
  const [copier, padder] = [new SliceCopier(), new SliceCopier()];
  const spaces = new Uint8Array(isPadded ? Math.max(0, Math.min(length, PADDING_MAX)) : 0).fill(SPACE);
  return (text, from, to, out, at) => {
    const characters = utf8Length(text, from, to);
    const end = at + to - from;
    const padded = isPadded && length >= 0 ? end + length - characters : end;
    if (characters < 0 || (length >= 0 && characters > length) || padded > out.length) return DECLINED;
    if (padded - end > spaces.length) return DECLINED;
    copier.copy(text, from, to, out, at);
    if (padded > end) padder.copy(spaces, 0, padded - end, out, end);
    return padded;
  };
}

/** The value of each hexadecimal digit, or −1. */
const HEX = Int8Array.from({ length: 256 }, (_, code) => "0123456789abcdef".indexOf(String.fromCharCode(code)));

const convertUuid: TextConverter = (text, from, to, out, at) => {
  if (to - from !== 36) return DECLINED;
  for (let i = from, byte = 0; byte < 16; byte++, i += 2) {
    if ((byte === 4 || byte === 6 || byte === 8 || byte === 10) && text[i++] !== MINUS) return DECLINED;
    const value = ((HEX[text[i] as number] as number) << 4) | (HEX[text[i + 1] as number] as number);
    if (value < 0) return DECLINED;
    out[at + byte] = value;
  }
  return at + 16;
};

/** The days of `YYYY-MM-DD`, or NaN. */
function daysOf(text: Uint8Array, at: number): number {
  const year = digitsOf(text, at, at + 4);
  const month = digitsOf(text, at + 5, at + 7);
  const day = digitsOf(text, at + 8, at + 10);
  const isValid = year >= YEAR_MIN && year <= YEAR_MAX && month >= 1 && month <= 12 && day >= 1;
  if (!isValid || day > daysInMonth(year, month) || text[at + 4] !== MINUS || text[at + 7] !== MINUS) return Number.NaN;
  return daysOfCivil(year, month, day);
}

const convertDate: TextConverter = (text, from, to, out, at) => {
  const days = to - from === 10 ? daysOf(text, from) : Number.NaN;
  return Number.isNaN(days) ? DECLINED : putInteger(days, out, at);
};

/** The seconds of ` HH:MM:SS`, or NaN. */
function secondsOf(text: Uint8Array, at: number): number {
  const hours = digitsOf(text, at + 1, at + 3);
  const minutes = digitsOf(text, at + 4, at + 6);
  const seconds = digitsOf(text, at + 7, at + 9);
  const isValid = text[at] === SPACE && text[at + 3] === COLON && text[at + 6] === COLON;
  return isValid && hours < 24 && minutes < 60 && seconds < 60 ? (hours * 60 + minutes) * 60 + seconds : Number.NaN;
}

/** `YYYY-MM-DD HH:MM:SS`, an optional fraction that needs no rounding, and with `hasZone` an offset in whole hours. */
const timestampConverter =
  (typmod: number, hasZone: boolean): TextConverter =>
  (text, from, to, out, at) => {
    const end = hasZone ? to - 3 : to;
    const fraction = from + 20;
    const digits = Math.max(0, end - fraction);
    if (end !== fraction - 1 && (digits === 0 || digits > (typmod < 0 ? 6 : typmod) || text[fraction - 1] !== POINT))
      return DECLINED;
    const hours = digitsOf(text, end + 1, to);
    if (hasZone && !(hours <= 15 && (text[end] === PLUS || text[end] === MINUS))) return DECLINED;
    const seconds = secondsOf(text, from + 10) - 3_600 * (text[end] === MINUS ? -hours : hours);
    const micros = digitsOf(text, fraction, end) * (POWERS[6 - digits] as number);
    const value = daysOf(text, from) * MICROS_PER_DAY + seconds * MICROS_PER_SECOND + micros;
    return Number.isNaN(value) ? DECLINED : putInteger(value, out, at);
  };
