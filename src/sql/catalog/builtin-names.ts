/**
 * PostgreSQL's built-in objects by name and by OID, for `'now'::regproc` and similar casts.
 * Each list is parsed on first use. It covers everything in `pg_catalog`, including functions and types that Althing
 * does not implement.
 */
import * as lists from "./builtin-list.ts";

export interface Builtin {
  readonly oid: number;
  readonly name: string;
  /** For a function or operator: the space-separated OIDs of its argument types. For a type: its SQL name. */
  readonly detail: string;
}

export interface Builtins {
  readonly byOid: ReadonlyMap<number, Builtin>;
  readonly byName: ReadonlyMap<string, readonly Builtin[]>;
}

export type BuiltinKind = keyof typeof lists;

const sources: Readonly<Record<BuiltinKind, string>> = lists;
const cache = new Map<BuiltinKind, Builtins>();

export function builtins(kind: BuiltinKind): Builtins {
  let found = cache.get(kind);
  if (found !== undefined) return found;
  const all = Array.from(sources[kind].matchAll(/(\d+),([^,;]+),?([^;]*);/g), ([, oid, name = "", detail = ""]) => ({
    oid: Number(oid),
    name,
    detail,
  }));
  found = { byOid: new Map(all.map((it) => [it.oid, it])), byName: Map.groupBy(all, ({ name }) => name) };
  cache.set(kind, found);
  return found;
}

/** Of the first function with this name. */
export const builtinFunctionOid = (name: string): number | undefined =>
  builtins("functions").byName.get(name)?.[0]?.oid;
