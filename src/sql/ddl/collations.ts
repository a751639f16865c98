/** CREATE COLLATION, and collations as a kind of object (`object-kind.ts`). */

import type { DefineStmt, Node } from "@pgsql/types";
import {
  DEFAULT_COLLATION,
  findCollation,
  localeOfName,
  requireCollations,
  userCollations,
} from "../catalog/collations.ts";
import type { Oid, UserCollation } from "../catalog/relation.ts";
import { SqlError } from "../sql-error.ts";
import { as, namesOf, nodesOf } from "../syntax/node-tag.ts";
import { optionText } from "../syntax/option-value.ts";
import { type Locale, orderNameOf } from "../values/collation/locales.ts";
import type { DdlContext } from "./ddl-context.ts";
import { type NamedKind, type ObjectKind, visibleName } from "./object-kind.ts";

const OPTIONS = ["from", "locale", "lc_collate", "lc_ctype", "provider", "deterministic", "version"];

type Definition = Pick<UserCollation, "provider" | "locale" | "ctype" | "isNondeterministic">;

const namesIn = (node: Node | undefined): readonly string[] =>
  namesOf(as(node, "List")?.items ?? as(node, "TypeName")?.names ?? (node && [node]));

const missing = (names: readonly string[]): SqlError =>
  new SqlError("42704", `collation "${names.join(".")}" for encoding "UTF8" does not exist`);

/** Older nodes know only C and POSIX, and such a collation has no `ctype` (catalog/known-formats). */
function withCtype(own: Locale, ctype: string = own.locale): Definition {
  const isOld = own.provider === "icu" || [own.locale, ctype].every((it) => it === "C" || it === "POSIX");
  return isOld ? own : { ...own, ctype };
}

function copied(ddl: DdlContext, names: readonly string[]): Definition {
  const id = findCollation(ddl.change.catalog, names, ddl.pathFor(names.at(-2)));
  const object = typeof id === "number" ? ddl.change.catalog.objectOf(id) : undefined;
  if (object?.kind === "collation") {
    const { provider, locale, ctype, isNondeterministic } = object;
    return { provider, locale, ctype, isNondeterministic };
  }
  if (typeof id !== "string") throw missing(names);
  if (id === "default") throw new SqlError("42P17", 'collation "default" cannot be copied');
  return withCtype(localeOfName(id));
}

function defined(options: ReadonlyMap<string, Node | undefined>): Definition {
  const text = (name: string): string | undefined => optionText(options.get(name));
  const provider = text("provider")?.toLowerCase() ?? "libc";
  if (provider !== "icu" && provider !== "libc")
    throw new SqlError("42P17", `unrecognized collation provider: ${text("provider")}`);
  const required = (name: string): string => {
    const value = text("locale") ?? (name === "locale" ? undefined : text(name));
    if (value === undefined) throw new SqlError("42P17", `parameter "${name}" must be specified`);
    return value;
  };
  const locales = (provider === "icu" ? ["locale"] : ["lc_collate", "lc_ctype"]).map(required);
  const isNondeterministic = /^(f|false|off|n|no|0)$/i.test(text("deterministic") ?? "");
  if (isNondeterministic && provider === "libc")
    throw new SqlError("0A000", "nondeterministic collations not supported with this provider");
  for (const locale of locales) orderNameOf({ provider, locale }); // checks it
  const [locale = "", ctype] = locales;
  return withCtype({ provider, locale, ...(isNondeterministic ? { isNondeterministic } : {}) }, ctype);
}

const isTaken = (ddl: DdlContext, schema: Oid, name: string): boolean =>
  userCollations(ddl.change.catalog).some((it) => it.schema === schema && it.name === name);

export function createCollation(
  ddl: DdlContext,
  { defnames, definition, if_not_exists: isOptional }: DefineStmt,
): string {
  const [name = "", schemaName] = namesOf(defnames).toReversed();
  const schema = ddl.schemaFor(schemaName).oid;
  const options = new Map<string, Node | undefined>();
  for (const { defname = "", arg, location } of nodesOf(definition, "DefElem")) {
    if (!OPTIONS.includes(defname))
      throw ddl.error("42601", `collation attribute "${defname}" not recognized`, location);
    if (options.has(defname)) throw ddl.error("42601", "conflicting or redundant options", location);
    options.set(defname, arg);
  }
  if (
    options.has("from")
      ? options.size > 1
      : options.has("locale") && (options.has("lc_collate") || options.has("lc_ctype"))
  )
    throw new SqlError("42601", "conflicting or redundant options");
  const own = options.has("from") ? copied(ddl, namesIn(options.get("from"))) : defined(options);
  if ((own.ctype ?? own.isNondeterministic) !== undefined) requireCollations(ddl.change.store, "this collation");
  if (isTaken(ddl, schema, name)) ddl.skip(isOptional, new SqlError("42710", `collation "${name}" already exists`));
  else ddl.change.put({ oid: ddl.change.newOid(), kind: "collation", schema, name, owner: ddl.user, ...own });
  return "CREATE COLLATION";
}

function move(ddl: DdlContext, collation: UserCollation): void {
  const { schema, name, provider } = collation;
  const encoding = provider === "icu" ? "" : ' for encoding "UTF8"';
  if (isTaken(ddl, schema, name))
    throw new SqlError("42710", `collation "${name}"${encoding} already exists in schema "${ddl.schemaName(schema)}"`);
  ddl.change.put(collation);
}

export const collationKind: ObjectKind<UserCollation> & NamedKind<UserCollation> = {
  catalog: "pg_collation",
  within: (holder) => (holder.kind === "collation" && holder.oid !== DEFAULT_COLLATION ? [holder] : []),
  describe: (collation, context) => `collation ${visibleName(context, collation)}`,
  dependencies: ({ schema }) => [{ oid: schema }],
  find(ddl, node, { isOptional }) {
    const names = namesIn(node);
    const id = findCollation(ddl.change.catalog, names, ddl.pathFor(names.at(-2)));
    if (typeof id === "string") throw new SqlError("42501", `must be owner of collation ${id}`);
    const found = ddl.change.catalog.objectOf(id ?? 0);
    if (found?.kind === "collation") return found;
    return isOptional ? new SqlError("42704", `collation "${names.join(".")}" does not exist`) : missing(names);
  },
  put: (ddl, collation) => ddl.change.put(collation),
  rename: (ddl, collation, name) => move(ddl, { ...collation, name }),
  setSchema: (ddl, collation, schema) =>
    schema === collation.schema ? undefined : move(ddl, { ...collation, schema }),
};
