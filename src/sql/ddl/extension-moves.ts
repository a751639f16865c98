/** Adjusts stored SQL after ALTER EXTENSION … SET SCHEMA, or after the schema of an extension has been renamed. */
import type { Node } from "@pgsql/types";
import type { Catalog } from "../catalog/catalog.ts";
import { installedExtensions } from "../catalog/extensions.ts";
import type { LoadedExtension } from "../extensions/loaded-extension.ts";
import { functionsNamed, operatorsNamed } from "../functions/function-catalog.ts";
import { as, namesOf } from "../syntax/node-tag.ts";

/** `from` and `to` are the names of its schema. */
export interface ExtensionMove {
  readonly from: string;
  readonly to: string;
  readonly contents: LoadedExtension;
  /** Whether its former schema has a routine with this name. */
  readonly isShared: (name: string) => boolean;
}

export function extensionMoves(before: Catalog, after: Catalog): readonly ExtensionMove[] {
  return installedExtensions(after).flatMap(({ object, schemaName: to, contents }) => {
    const from = installedExtensions(before).find((it) => it.object.oid === object.oid)?.schemaName;
    if (from === undefined || from === to) return [];
    const isShared = (name: string): boolean =>
      before.routines(name).some(({ schema }) => schema === before.schema(from)?.oid);
    return { from, to, contents, isShared };
  });
}

/** Corrects the schema in a qualified name of a moved object. `typeNames`: the name, if the node is a type name. */
export function followMoves(moves: readonly ExtensionMove[], node: Node, typeNames: Node[] | undefined): boolean {
  const range = as(node, "RangeVar");
  const view = moves.find(({ from, contents }) => from === range?.schemaname && contents.view?.name === range.relname);
  if (range !== undefined && view !== undefined) range.schemaname = view.to;
  if (view !== undefined) return true;
  const names = typeNames ?? as(node, "FuncCall")?.funcname ?? as(node, "A_Expr")?.name ?? [];
  const [name = "", schema] = moves.length === 0 ? [] : namesOf(names).toReversed();
  const has = (contents: LoadedExtension): boolean =>
    (typeNames === undefined && contents.named(name).length > 0) || contents.types.some((type) => type.name === name);
  const move = moves.find(({ from, contents }) => from === schema && has(contents));
  // Only binding tells whose call it is (routines/stored-calls-stable).
  if (move === undefined || ("FuncCall" in node && move.isShared(name))) return false;
  // The same holds for a built-in name. `checkSameObjects` rejects the move if the call is one of the extension.
  if (schema === "pg_catalog" && functionsNamed(name).length + operatorsNamed(name).length > 0) return false;
  names.splice(-2, 1, { String: { sval: move.to } });
  return true;
}
