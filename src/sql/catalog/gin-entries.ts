/**
 * How a GIN index is stored: one entry for each distinct term of each part of a row. The entries of one term, its
 * posting list, are ordered like the rows of the table.
 *
 *     prefix | position of the part | term in UTF-8 | 00 | the columns of the row's key
 *
 * Each entry is a key of its own, so writers of the same term do not conflict, and there is no pending list.
 *
 * gin/overflow. A row with more than `TERMS_MAX` terms has a single entry, which every search finds. This bounds the
 *     writes for one row.
 */
import { concatBytes, utf8 } from "../../base/bytes.ts";
import { type Budget, BYTE_WORK, LONG_WORK } from "../budget/budget.ts";
import { hstoreClass } from "../extensions/hstore-class.ts";
import { trigramClass } from "../extensions/pg-trgm.ts";
import { type GinClass, hashOfTerm, TERMS_MAX } from "../functions/gin/gin-class.ts";
import { jsonbClass, jsonbPathClass } from "../functions/gin/jsonb-classes.ts";
import { tsvectorClass } from "../functions/gin/tsvector-class.ts";
import { arrayClass, scalarClass } from "../functions/gin/value-classes.ts";
import { SqlError } from "../sql-error.ts";
import { PREFIX_BYTES, putPrefix, storagePrefix } from "../storage/row-keys.ts";
import { baseTypeOf, requireType, type SqlTypes } from "../values/sql-type.ts";
import type { SqlValue } from "../values/sql-value.ts";
import { sizeOf } from "../values/value-size.ts";
import { classOfPart } from "./operator-classes.ts";
import type { Index, IndexPart } from "./relation.ts";

/** By the name of the operator class. */
const classes: Readonly<Record<string, GinClass>> = {
  jsonb_ops: jsonbClass,
  jsonb_path_ops: jsonbPathClass,
  tsvector_ops: tsvectorClass,
  gin_trgm_ops: trigramClass,
  gin_hstore_ops: hstoreClass,
};

export function ginClassOf(part: IndexPart, types: SqlTypes): GinClass {
  const type = baseTypeOf(requireType(types, part.type));
  const found = classOfPart("gin", part, type);
  if (found?.extension === "btree_gin") return scalarClass(type, types);
  if (found?.type === "anyarray" && type.element !== undefined) return arrayClass(type.element, types);
  const own = classes[found?.name ?? ""];
  if (own === undefined) throw new SqlError("42704", `data type ${type.sqlName} has no operator class for GIN`);
  return own;
}

/** In place of the position of a part. */
const OVERFLOW = 0xfe;
/** A longer term is stored as its start and a hash. */
const TERM_LENGTH_MAX = 64;
/** The work of building and writing one entry. */
const ENTRY_WORK = 2_000;

/** The value of every entry. Its key has all the data. */
export const GIN_VALUE: Uint8Array = Uint8Array.of(0);

function startOf(term: string): string {
  const isInPair = (term.charCodeAt(TERM_LENGTH_MAX - 1) & 0xfc00) === 0xd800;
  return term.slice(0, isInPair ? TERM_LENGTH_MAX - 1 : TERM_LENGTH_MAX);
}

const shortened = (term: string): string =>
  term.length <= TERM_LENGTH_MAX ? term : `${startOf(term)}${hashOfTerm(term).toString(36)}`;

/** `row`: the key of the row, or only a storage prefix. */
function keyOf(storage: number, position: number, term: string, row: Uint8Array): Uint8Array {
  let isAscii = true;
  for (let i = 0; i < term.length; i++) isAscii &&= term.charCodeAt(i) < 0x80;
  const bytes = isAscii ? undefined : utf8(term);
  const length = bytes?.length ?? term.length;
  const key = new Uint8Array(length + 2 + row.length);
  putPrefix(key, storage);
  key[PREFIX_BYTES] = position;
  if (bytes !== undefined) key.set(bytes, PREFIX_BYTES + 1);
  else for (let i = 0; i < length; i++) key[PREFIX_BYTES + 1 + i] = term.charCodeAt(i);
  for (let i = PREFIX_BYTES; i < row.length; i++) key[length + 2 + i] = row[i] as number; // in bounds
  return key;
}

const NO_ROW = new Uint8Array(PREFIX_BYTES);

/** The key prefix of a posting list. */
export const postingPrefix = ({ storage }: Index, position: number, term: string): Uint8Array =>
  keyOf(storage, position, shortened(term), NO_ROW);

export const overflowPrefix = (index: Index): Uint8Array => postingPrefix(index, OVERFLOW, "");

/** The key prefix of the posting lists of all terms that begin with `start`, and possibly of others. */
export const termsPrefix = ({ storage }: Index, position: number, start: string): Uint8Array =>
  concatBytes([storagePrefix(storage), Uint8Array.of(position), utf8(startOf(start))]);

/** Where the columns of the row's key begin in the key of an entry. */
export const rowColumnsAt = (key: Uint8Array): number => key.indexOf(0, PREFIX_BYTES + 1) + 1;

/** Returns the keys of a row's entries, from the values of the index's parts and the row's key. */
export function ginEncoder(
  { key: parts, storage }: Index,
  types: SqlTypes,
): (values: readonly SqlValue[], row: Uint8Array, budget: Budget) => readonly Uint8Array[] {
  const partClasses = parts.map((part) => ginClassOf(part, types));
  return (values, row, budget) => {
    const keys: Uint8Array[] = [];
    for (const [position, ginClass] of partClasses.entries()) {
      const value = values[position] ?? null;
      if (value === null) continue;
      const work = 10 * BYTE_WORK * sizeOf(value);
      const found = work < LONG_WORK ? ginClass.termsOf(value) : budget.watched(0, () => ginClass.termsOf(value), work);
      const terms = found && new Set(found.map(shortened));
      budget.spend(Math.min(work, LONG_WORK) + ENTRY_WORK * (terms?.size ?? 0));
      if (terms === undefined || keys.length + terms.size > TERMS_MAX) return [keyOf(storage, OVERFLOW, "", row)];
      for (const term of terms) keys.push(keyOf(storage, position, term, row));
    }
    return keys;
  };
}
