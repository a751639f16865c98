/** Copies of objects and rows with other storage ids, for CREATE DATABASE … TEMPLATE and for restores. */
import { PREFIX_BYTES } from "../storage/row-keys.ts";
import { encodeLargeRow, inlineRow, isLargeRow, pointersOf } from "../values/large-row.ts";
import type { CatalogObject } from "./relation.ts";

export function withStorages(object: CatalogObject, map: (storage: number) => number): CatalogObject {
  const moved = <T extends { readonly storage: number }>(it: T): T => ({ ...it, storage: map(it.storage) });
  if (object.kind === "sequence") return moved(object);
  if (object.kind !== "table") return object;
  // The online schema change of a log does not continue in the copy.
  const { changeLog: _, oldLogs: __, ...table } = object;
  return { ...table, rows: moved(table.rows), indexes: table.indexes.map(moved) };
}

/** Replaces the storage id at the start of a key with that of `model`. */
export function inStorageOf(model: Uint8Array, key: Uint8Array): Uint8Array {
  const copy = new Uint8Array(key);
  copy.set(model.subarray(0, PREFIX_BYTES));
  return copy;
}

/** Points the large values of a row to the chunks that begin with the key `chunks`. */
export function withChunksIn(chunks: Uint8Array, row: Uint8Array): Uint8Array {
  if (!isLargeRow(row)) return row;
  const pointers = pointersOf(row).map((pointer) => ({ ...pointer, prefix: inStorageOf(chunks, pointer.prefix) }));
  return encodeLargeRow(pointers, inlineRow(row));
}
