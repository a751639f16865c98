/**
 * The output functions for long values (long-value/same-result). A piece has about `size` characters or bytes at most,
 * and may be empty. No piece ends within a character.
 */

import { chunksOf } from "../budget/long-strings.ts";
import { LONG_VALUE_LENGTH } from "../budget/steps.ts";
import { arrayPieces } from "./array-text.ts";
import { arrayHeader } from "./array-type.ts";
import { isList, isObject, jsonbText, jsonString } from "./jsonb-text.ts";
import { Numeric } from "./numeric.ts";
import type { SqlRow } from "./sql-row.ts";
import type { SqlType } from "./sql-type.ts";
import { Jsonb, type JsonNode, SqlArray, type SqlValue } from "./sql-value.ts";
import { isText } from "./stored-steps.ts";
import { escapeBytes } from "./text-types.ts";
import type { ValueEnvironment } from "./value-environment.ts";
import { sizeOf } from "./value-size.ts";

/** A string stands for its UTF-8. */
export type Piece = string | Uint8Array;

/** Whether a row is converted in pieces. Called for every row of a result, so it does not measure numbers. */
export function isLongRow(row: SqlRow): boolean {
  let size = 0;
  for (let i = 0; i < row.length; i++) {
    const value = row[i];
    if (typeof value === "string") size += value.length;
    else if (typeof value === "object" && !(value instanceof Numeric)) size += sizeOf(value);
  }
  return size > LONG_VALUE_LENGTH;
}

/** The pieces of `type.textOf(value)`. */
export function* textPieces(
  value: SqlValue,
  type: SqlType,
  environment: ValueEnvironment,
  size: number,
): Iterable<string> {
  const { element } = type;
  if (sizeOf(value) <= size) yield type.textOf(value, environment);
  else if (value instanceof Jsonb) yield* joined(jsonPieces(value.root, size), size);
  else if (value instanceof SqlArray && element !== undefined) {
    const itemText = (item: SqlValue): string | (() => Iterable<string>) =>
      sizeOf(item) <= size ? element.textOf(item, environment) : () => textPieces(item, element, environment, size);
    yield* arrayPieces(value, itemText, size, environment.budget);
  } else if (value instanceof Uint8Array) {
    const isHex = environment.settings.byteaOutput === "hex";
    if (isHex) yield "\\x";
    const textOf = isHex ? (bytes: Uint8Array): string => bytes.toHex() : escapeBytes;
    for (let at = 0; at < value.length; at += size) yield textOf(value.subarray(at, at + size));
  } else yield* environment.budget.strings.chunksOf(type.textOf(value, environment), size);
}

/** The pieces of `type.binaryOf(value)`. */
export function* binaryPieces(
  value: SqlValue,
  type: SqlType,
  environment: ValueEnvironment,
  size: number,
): Iterable<Piece> {
  const { element } = type;
  if (value instanceof Jsonb) yield Uint8Array.of(1); // the version
  if (value instanceof Jsonb || (isText(type) && type.length < 0)) yield* textPieces(value, type, environment, size);
  else if (value instanceof SqlArray && element !== undefined) {
    yield arrayHeader(value, element.oid);
    for (const item of value.items) {
      const bytes = item === null ? undefined : element.binaryOf(item, environment);
      const length = bytes?.length ?? -1;
      yield Uint8Array.of(length >> 24, length >> 16, length >> 8, length);
      if (bytes !== undefined) yield* bytePieces(bytes, size);
    }
  } else yield* bytePieces(value instanceof Uint8Array ? value : type.binaryOf(value, environment), size);
}

export function* bytePieces(bytes: Uint8Array, size: number): Iterable<Uint8Array, void> {
  for (let at = 0; at < bytes.length; at += size) yield bytes.subarray(at, at + size);
}

/** Joins short pieces. An empty one is passed on, because it marks work without output. */
function* joined(pieces: Iterable<string>, size: number): Iterable<string> {
  let text = "";
  for (const piece of pieces) {
    text += piece;
    if (text.length < size && piece !== "") continue;
    yield text;
    text = "";
  }
  yield text;
}

/** Not recursive, because each piece would pass through all levels. */
function* jsonPieces(root: JsonNode, size: number): Iterable<string> {
  const open: {
    readonly rest: Iterator<readonly [string | number, JsonNode]>;
    readonly end: string;
    separator: string;
  }[] = [];
  for (let node: JsonNode | undefined = root; ;) {
    if (node === undefined) {
      const container = open.at(-1);
      if (container === undefined) return;
      const next = container.rest.next();
      if (next.done === true) {
        yield container.end;
        open.pop();
        continue;
      }
      const [key, member] = next.value;
      const before = typeof key === "string" ? `${container.separator}${jsonString(key)}: ` : container.separator;
      if (before !== "") yield before;
      container.separator = ", ";
      node = member;
    }
    if (isList(node) || isObject(node)) {
      yield isList(node) ? "[" : "{";
      open.push({ rest: node.entries(), end: isList(node) ? "]" : "}", separator: "" });
    } else if (typeof node === "string" && node.length > size) {
      yield '"';
      for (const chunk of chunksOf(node, size)) yield jsonString(chunk).slice(1, -1);
      yield '"';
    } else yield jsonbText(node);
    node = undefined;
  }
}
