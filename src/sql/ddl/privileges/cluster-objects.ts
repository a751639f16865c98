/** The forms of ALTER … RENAME, OWNER TO and COMMENT that name a role or a database. These are in no catalog. */
import type { Node } from "@pgsql/types";
import { as, nameOf } from "../../syntax/node-tag.ts";
import type { DdlContext } from "../ddl-context.ts";
import { alterDatabaseOwner, commentOnDatabase } from "./databases.ts";
import { commentOnRole, renameRole } from "./role-statements.ts";

/** Returns the command tag. Undefined: the statement is about something else. */
export function alterClusterObject(ddl: DdlContext, node: Node): Promise<string> | string | undefined {
  const rename = as(node, "RenameStmt");
  if (rename?.renameType === "OBJECT_ROLE") return renameRole(ddl, rename.subname ?? "", rename.newname ?? "");
  const owner = as(node, "AlterOwnerStmt");
  if (owner?.objectType === "OBJECT_DATABASE") return alterDatabaseOwner(ddl, nameOf(owner.object), owner.newowner);
  const { objtype, object, comment } = as(node, "CommentStmt") ?? {};
  const text = comment === "" ? undefined : comment;
  if (objtype === "OBJECT_ROLE") return commentOnRole(ddl, nameOf(object), text);
  return objtype === "OBJECT_DATABASE" ? commentOnDatabase(ddl, nameOf(object), text) : undefined;
}
