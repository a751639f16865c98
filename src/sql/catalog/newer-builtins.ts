/** The gate of the feature `builtins`: the types, extensions and fields that a node of cluster version 2 lacks. */
import { newerVersionRequired } from "../values/value-environment.ts";
import { storesMaintain } from "./maintain-privilege.ts";
import type { CatalogObject } from "./relation.ts";

const EXTENSIONS: ReadonlySet<string> = new Set(["fuzzystrmatch", "ltree"]);
/** Including their array types. */
const TYPES: ReadonlyMap<unknown, string> = new Map([
  [5069, "xid8"],
  [271, "xid8"],
  [5038, "pg_snapshot"],
  [5039, "pg_snapshot"],
  [15_840, "gtrgm"],
  [15_841, "gtrgm"],
]);

/** Fields are found by their names, as in `descriptor-parts.ts`. */
function newerPartOf(descriptor: object): string | undefined {
  for (const [field, value] of Object.entries(descriptor) as readonly (readonly [string, unknown])[]) {
    if (TYPES.has(value) && /type$|^base$/i.test(field)) return `the type ${TYPES.get(value)}`;
    if (field === "statisticsTarget" && "isDescending" in descriptor) return "the statistics target of an index";
    if ((field === "privileges" || field === "grantable") && typeof value === "string" && storesMaintain(value))
      return "the privilege MAINTAIN";
    const found = typeof value === "object" && value !== null ? newerPartOf(value) : undefined;
    if (found !== undefined) return found;
  }
  return undefined;
}

/** Describes what makes the object depend on the feature. */
export const newerBuiltinIn = (object: CatalogObject): string | undefined =>
  object.kind === "extension" && EXTENSIONS.has(object.name) ? `the extension ${object.name}` : newerPartOf(object);

export function checkNewerBuiltins(store: { readonly hasNewerBuiltins: boolean }, used: string | undefined): void {
  if (used === undefined || store.hasNewerBuiltins) return;
  throw newerVersionRequired(used);
}
