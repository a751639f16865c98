/**
 * PostgreSQL's own objects by name and by number, for `'now'::regproc` and its like. Users cannot make functions or operators, so the lists never change.
 * A list is text until somebody needs it. It names all that `pg_catalog` shows, also functions and types that Althing cannot run.
 */
import * as lists from "./builtin-list.ts";

export interface Builtin {
  readonly oid: number;
  readonly name: string;
  /** Of a function or an operator: the numbers of its argument types, with spaces. Of a type: its name in SQL. */
  readonly detail: string;
}

export interface Builtins {
  readonly byOid: ReadonlyMap<number, Builtin>;
  readonly byName: ReadonlyMap<string, readonly Builtin[]>;
}

export type BuiltinKind = keyof typeof lists;

const texts: Readonly<Record<BuiltinKind, string>> = lists;
const known = new Map<BuiltinKind, Builtins>();

export function builtins(kind: BuiltinKind): Builtins {
  let found = known.get(kind);
  if (found !== undefined) return found;
  const all = Array.from(texts[kind].matchAll(/(\d+),([^,;]+),?([^;]*);/g), ([, oid, name = "", detail = ""]) => ({
    oid: Number(oid),
    name,
    detail,
  }));
  found = { byOid: new Map(all.map((it) => [it.oid, it])), byName: Map.groupBy(all, ({ name }) => name) };
  known.set(kind, found);
  return found;
}
