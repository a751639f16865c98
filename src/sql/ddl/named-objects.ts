/** COMMENT and ALTER … RENAME, SET SCHEMA and OWNER TO for the registered kinds of objects (`object-kinds.ts`). */

import type {
  AlterObjectSchemaStmt,
  AlterOwnerStmt,
  CommentStmt,
  Node,
  ObjectType,
  RangeVar,
  RenameStmt,
} from "@pgsql/types";
import { givenTo } from "../catalog/acl.ts";
import { notSupported, SqlError } from "../sql-error.ts";
import type { DdlContext } from "./ddl-context.ts";
import { keywordsOf, type NamedKind, type NameUse, type ObjectAddress } from "./object-kind.ts";
import { namedKinds } from "./object-kinds.ts";

export const isRegistered = (objectType: ObjectType | undefined): boolean =>
  objectType !== undefined && objectType in namedKinds;

interface NameFields {
  readonly object?: Node;
  readonly relation?: RangeVar;
  readonly subname?: string;
  readonly missing_ok?: boolean;
}

/** The parser has several forms for names. Returns that of DROP. */
export function nameNode({ object, relation, subname }: NameFields): Node {
  if (object !== undefined && subname === undefined) return object;
  const own = object !== undefined && "List" in object ? (object.List.items ?? []) : [];
  const names = [relation?.schemaname, relation?.relname, subname].filter((name) => name !== undefined);
  return { List: { items: [...own, ...names.map((sval) => ({ String: { sval } }))] } };
}

/** undefined: the object is missing, and the statement has IF EXISTS. */
export function findNamed(
  ddl: DdlContext,
  objectType: ObjectType | undefined,
  fields: NameFields,
  command: NameUse["command"],
): { readonly kind: NamedKind; readonly object: ObjectAddress } | undefined {
  const kind = objectType === undefined ? undefined : namedKinds[objectType];
  if (objectType === undefined || kind === undefined) {
    throw notSupported(`${command === "comment" ? "COMMENT ON" : command.toUpperCase()} ${keywordsOf(objectType)}`);
  }
  const isOptional = fields.missing_ok === true;
  const object = kind.find(ddl, nameNode(fields), { objectType, command, isOptional });
  return object instanceof SqlError ? ddl.skip(isOptional, object, "00000") : { kind, object };
}

export async function renameNamed(ddl: DdlContext, statement: RenameStmt): Promise<string> {
  const tag = `ALTER ${keywordsOf(statement.renameType)}`;
  const found = findNamed(ddl, statement.renameType, statement, "alter");
  if (found === undefined) return tag;
  if (found.kind.rename === undefined) throw notSupported(`${tag} … RENAME`);
  await found.kind.rename(ddl, found.object, statement.newname ?? "");
  return tag;
}

export async function setSchemaOfNamed(ddl: DdlContext, statement: AlterObjectSchemaStmt): Promise<string> {
  const tag = `ALTER ${keywordsOf(statement.objectType)}`;
  const found = findNamed(ddl, statement.objectType, statement, "alter");
  if (found === undefined) return tag;
  if (found.kind.setSchema === undefined) throw notSupported(`${tag} … SET SCHEMA`);
  await found.kind.setSchema(ddl, found.object, ddl.schemaFor(statement.newschema).oid);
  return tag;
}

export function changeOwnerOfNamed(ddl: DdlContext, statement: AlterOwnerStmt): string {
  const found = findNamed(ddl, statement.objectType, statement, "alter");
  const owned = found && givenTo(found.object, ddl.owner(statement.newowner));
  if (owned !== undefined) found?.kind.put(ddl, owned);
  return `ALTER ${keywordsOf(statement.objectType)}`;
}

export function commentOnNamed(ddl: DdlContext, statement: CommentStmt): string {
  const found = findNamed(ddl, statement.objtype, statement, "comment");
  const commented = found && { ...found.object, comment: statement.comment === "" ? undefined : statement.comment };
  if (commented !== undefined) found?.kind.put(ddl, commented);
  return "COMMENT";
}
