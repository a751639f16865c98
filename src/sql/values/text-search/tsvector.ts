/**
 * tsvector: the distinct lexemes of a document in byte order, each with its positions.
 * Source  PostgreSQL's documentation, "Text Search Types"; PostgreSQL 15, src/backend/utils/adt/tsvector.c and
 *         tsvector_op.c, for the limits, the binary format and the order.
 */
import { ByteReader, ByteWriter } from "../../../base/bytes.ts";
import { SqlError } from "../../sql-error.ts";
import { defineType } from "../define-type.ts";
import type { SqlType } from "../sql-type.ts";
import { compareText } from "../text-order.ts";
import {
  BinaryInput,
  byteLength,
  isBlank,
  LEXEME_BYTES_END,
  LEXEMES_BYTES_MAX,
  LexemeReader,
  putUnsigned,
  quotedLexeme,
} from "./lexeme-text.ts";

/** An occurrence has its position in the low 14 bits, and above them its weight: 0 for D to 3 for A. */
export type Occurrence = number;

/** Later positions count as this one. */
export const POSITION_MAX = 16_383;
export const OCCURRENCES_MAX = 256;
export const WEIGHT_LETTERS = "DCBA";

export const positionOf = (occurrence: Occurrence): number => occurrence & POSITION_MAX;
export const weightOf = (occurrence: Occurrence): number => occurrence >> 14;
export const occurrenceAt = (position: number, weight: number): Occurrence =>
  Math.min(position, POSITION_MAX) | (weight << 14);

export class TsVector {
  readonly lexemes: readonly string[];
  /** For each lexeme, in ascending positions. Empty if they are unknown. */
  readonly occurrences: readonly (readonly Occurrence[])[];
  readonly byteSize: number;

  constructor(lexemes: readonly string[], occurrences: readonly (readonly Occurrence[])[]) {
    this.lexemes = lexemes;
    this.occurrences = occurrences;
    let size = 0;
    for (let i = 0; i < lexemes.length; i++) size += 8 + (lexemes[i]?.length ?? 0) + 2 * (occurrences[i]?.length ?? 0);
    this.byteSize = size;
  }

  /** The index of the first lexeme that is not below this one. */
  lowerBound(lexeme: string): number {
    let [low, high] = [0, this.lexemes.length];
    while (low < high) {
      const middle = (low + high) >>> 1;
      if (compareText(this.lexemes[middle] as string, lexeme) < 0) low = middle + 1;
      else high = middle;
    }
    return low;
  }
}

/** The size of the lexemes and positions in PostgreSQL's storage, which its limit and its order refer to. */
function storedBytes({ lexemes, occurrences }: TsVector): number {
  let size = 0;
  for (const [i, lexeme] of lexemes.entries()) {
    const count = occurrences[i]?.length ?? 0;
    size += byteLength(lexeme);
    if (count > 0) size += (size % 2) + 2 + 2 * count;
  }
  return size;
}

/** Of several occurrences at one position, the one with the highest weight remains. */
function normalized(all: readonly Occurrence[]): readonly Occurrence[] {
  if (all.length < 2) return all;
  const sorted = all.toSorted((a, b) => (positionOf(a) === positionOf(b) ? b - a : positionOf(a) - positionOf(b)));
  return sorted
    .filter((it, i) => i === 0 || positionOf(it) !== positionOf(sorted[i - 1] ?? 0))
    .slice(0, OCCURRENCES_MAX);
}

/** Fails with 54000 if the value is too large. */
export function vectorOf(entries: ReadonlyMap<string, readonly Occurrence[]>): TsVector {
  const lexemes = [...entries.keys()].sort(compareText);
  const vector = new TsVector(
    lexemes,
    lexemes.map((lexeme) => normalized(entries.get(lexeme) ?? [])),
  );
  const size = 3 * vector.byteSize <= LEXEMES_BYTES_MAX ? 0 : storedBytes(vector);
  if (size <= LEXEMES_BYTES_MAX) return vector;
  throw new SqlError("54000", `string is too long for tsvector (${size} bytes, max ${LEXEMES_BYTES_MAX} bytes)`);
}

const OCCURRENCE = /(\d+)([\dA-Da-d*]*)/y;

function readOccurrence(reader: LexemeReader): Occurrence {
  const [, digits, suffix = ""] = reader.take(OCCURRENCE) ?? [];
  if (digits === undefined) throw reader.error();
  if (Number(digits) === 0) throw reader.error("wrong position info in tsvector");
  const [letter = "D", other] = suffix.toUpperCase().replaceAll(/\d/g, "").replace(/^D+/, "").replace("*", "A");
  if (other !== undefined) throw reader.error();
  return occurrenceAt(Number(digits), WEIGHT_LETTERS.indexOf(letter));
}

function checkedLexeme(lexeme: string): string {
  const length = byteLength(lexeme);
  if (length < LEXEME_BYTES_END) return lexeme;
  throw new SqlError("54000", `word is too long (${length} bytes, max ${LEXEME_BYTES_END - 1} bytes)`);
}

function parseVector(text: string): TsVector {
  const reader = new LexemeReader(text, "tsvector");
  const entries = new Map<string, Occurrence[]>();
  while (reader.peek() !== undefined) {
    const lexeme = checkedLexeme(reader.lexeme(""));
    const occurrences = entries.get(lexeme) ?? [];
    entries.set(lexeme, occurrences);
    if (text[reader.at] !== ":") continue;
    do {
      reader.at++;
      occurrences.push(readOccurrence(reader));
    } while (text[reader.at] === ",");
    if (reader.at < text.length && !isBlank(text[reader.at])) throw reader.error();
  }
  return vectorOf(entries);
}

const occurrenceText = (it: Occurrence): string =>
  `${positionOf(it)}${weightOf(it) === 0 ? "" : WEIGHT_LETTERS[weightOf(it)]}`;

const vectorText = ({ lexemes, occurrences }: TsVector): string =>
  lexemes
    .map((lexeme, i) => {
      const list = occurrences[i] ?? [];
      return list.length === 0 ? quotedLexeme(lexeme) : `${quotedLexeme(lexeme)}:${list.map(occurrenceText).join()}`;
    })
    .join(" ");

function binaryOf({ lexemes, occurrences }: TsVector): Uint8Array {
  const out = new ByteWriter();
  putUnsigned(out, lexemes.length, 4);
  for (const [i, lexeme] of lexemes.entries()) {
    const list = occurrences[i] ?? [];
    out.rawText(lexeme).u8(0);
    for (const number of [list.length, ...list]) putUnsigned(out, number, 2);
  }
  return out.finish();
}

function readBinary(bytes: Uint8Array): TsVector {
  const input = new BinaryInput(bytes);
  const entries = new Map<string, readonly Occurrence[]>();
  for (let count = input.unsigned(4); count > 0; count--) {
    const lexeme = checkedLexeme(input.string());
    const length = input.unsigned(2);
    if (lexeme === "" || length > OCCURRENCES_MAX) throw new SqlError("22P03", "invalid tsvector");
    const occurrences = Array.from({ length }, () => input.unsigned(2));
    if (occurrences.some((it) => positionOf(it) === 0)) throw new SqlError("22P03", "invalid tsvector");
    entries.set(lexeme, normalized([...(entries.get(lexeme) ?? []), ...occurrences]));
  }
  input.end();
  return vectorOf(entries);
}

/** Smaller values first. Within one size, lexemes ascend, and positions and weights descend. */
function sortKey(vector: TsVector): Uint8Array {
  const out = new ByteWriter();
  putUnsigned(out, 4 * vector.lexemes.length + storedBytes(vector), 4);
  putUnsigned(out, vector.lexemes.length, 4);
  for (const [i, lexeme] of vector.lexemes.entries()) {
    const list = vector.occurrences[i] ?? [];
    out
      .u8(list.length > 0 ? 0 : 1)
      .rawText(lexeme)
      .u8(0);
    putUnsigned(out, ~list.length, 2);
    for (const it of list) putUnsigned(out, ~((positionOf(it) << 2) | weightOf(it)), 2);
  }
  return out.finish();
}

/** The lexemes are stored as one string, which is much faster to decode than many. */
function write(out: ByteWriter, { lexemes, occurrences }: TsVector): void {
  out.text(lexemes.join("\0"));
  for (const list of occurrences) {
    out.varint(list.length);
    for (const it of list) out.varint((positionOf(it) << 2) | weightOf(it));
  }
}

function read(bytes: Uint8Array): TsVector {
  const input = new ByteReader(bytes);
  const text = input.text();
  const lexemes = text === "" ? [] : text.split("\0");
  const occurrences = lexemes.map(() => {
    const list: Occurrence[] = [];
    for (let count = input.varint(); count > 0; count--) {
      const stored = input.varint();
      list.push(occurrenceAt(stored >> 2, stored & 3));
    }
    return list;
  });
  return new TsVector(lexemes, occurrences);
}

export const tsvectorType = (): SqlType =>
  defineType({
    oid: 3614,
    name: "tsvector",
    representation: "custom",
    category: "U",
    arrayOid: 3643,
    codec: { write, read, sortKey },
    textOf: vectorText,
    parse: parseVector,
    binaryOf,
    readBinary,
  });
