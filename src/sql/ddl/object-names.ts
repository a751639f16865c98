/**
 * PostgreSQL's default names for constraints, indexes and sequences: `users_email_key`.
 * Source  PostgreSQL 15, makeObjectName() and ChooseRelationName() in src/backend/commands/indexcmds.c.
 */
import type { Node } from "@pgsql/types";
import { fromUtf8, utf8 } from "../../base/bytes.ts";
import { NAME_BYTES_MAX } from "../name-limit.ts";
import { columnName } from "../query/bind/column-names.ts";

/** Both parts are shortened, the longer one first, until the whole fits. */
function objectName(first: string, second: string, label: string): string {
  const parts = [utf8(first), utf8(second)] as const;
  const lengths = [parts[0].length, parts[1].length] as [number, number];
  const overhead = (second === "" ? 0 : 1) + label.length + 1;
  while (lengths[0] + lengths[1] + overhead > NAME_BYTES_MAX) lengths[lengths[0] > lengths[1] ? 0 : 1]--;
  const [start, middle] = parts.map((part, i) => truncate(part, lengths[i] as number));
  return `${start ?? ""}${second === "" ? "" : `_${middle ?? ""}`}_${label}`;
}

/** The first of `name`, `name1`, `name2`, … that is free. */
export function uniqueName(first: string, second: string, label: string, isTaken: (name: string) => boolean): string {
  for (let pass = 0; ; pass++) {
    const name = objectName(first, second, pass === 0 ? label : `${label}${pass}`);
    if (!isTaken(name)) return name;
  }
}

/** sql-budget/time-slice: the estimated work to add one more to these objects. `uniqueName` may try all their names. */
export const namingWork = (objects: readonly unknown[]): number => (objects.length + 1) * 5_000;

/** Joins column names for an index name (`a_b_c`), truncated to the maximum name length. */
export function columnNames(names: readonly string[]): string {
  let text = "";
  for (const name of names) {
    if (text !== "") text += "_";
    text += name;
    if (utf8(text).length >= NAME_BYTES_MAX) return truncate(utf8(text), NAME_BYTES_MAX);
  }
  return text;
}

/** Truncates at a character boundary. */
function truncate(bytes: Uint8Array, length: number): string {
  let end = Math.min(length, bytes.length);
  while (end > 0 && end < bytes.length && ((bytes[end] as number) & 0xc0) === 0x80) end--;
  return fromUtf8(bytes.subarray(0, end));
}

/** The name that the expression would have in a select list, or `expr`. */
export function columnNameOf(node: Node | undefined): string {
  const name = node === undefined ? "?column?" : columnName(node);
  return name === "?column?" ? "expr" : name;
}

/** `a, a` becomes `a, a1`. */
export function distinctNames(names: readonly string[]): readonly string[] {
  const seen = new Set<string>();
  const suffixes = new Map<string, number>();
  return names.map((name) => {
    let [unique, suffix] = [name, suffixes.get(name) ?? 0];
    while (seen.has(unique)) unique = `${name}${++suffix}`;
    suffixes.set(name, suffix);
    seen.add(unique);
    return unique;
  });
}
