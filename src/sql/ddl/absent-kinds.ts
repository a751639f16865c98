/**
 * Kinds of objects that cannot be created and have no built-in members. DROP finds none, so `DROP RULE IF EXISTS` in a
 * migration succeeds as it does in PostgreSQL.
 */
import type { Node, ObjectType } from "@pgsql/types";
import { SqlError } from "../sql-error.ts";
import { as, namesOf } from "../syntax/node-tag.ts";
import type { DdlContext } from "./ddl-context.ts";

const nouns: Readonly<Partial<Record<ObjectType, string>>> = {
  OBJECT_RULE: "rule",
  OBJECT_FDW: "foreign-data wrapper",
  OBJECT_FOREIGN_SERVER: "server",
};

/** The error for the missing object. Undefined: objects of this kind can exist. */
export function absentObject(
  ddl: DdlContext,
  objectType: ObjectType | undefined,
  object: Node,
  isOptional: boolean,
): SqlError | undefined {
  const noun = objectType === undefined ? undefined : nouns[objectType];
  if (noun === undefined) return undefined;
  const [name, relname, schemaname] = namesOf(as(object, "List")?.items ?? [object]).toReversed();
  if (relname === undefined) return new SqlError("42704", `${noun} "${name}" does not exist`);
  if (schemaname !== undefined && ddl.change.catalog.schema(schemaname) === undefined)
    return new SqlError("3F000", `schema "${schemaname}" does not exist`);
  const written = schemaname === undefined ? relname : `${schemaname}.${relname}`;
  const relation = ddl.find(schemaname === undefined ? { relname } : { relname, schemaname });
  if (relation === undefined) return new SqlError("42P01", `relation "${written}" does not exist`);
  return new SqlError("42704", `${noun} "${name}" for relation "${isOptional ? written : relname}" does not exist`);
}
