/** Recognizes the statements about subscriptions, of which some share their nodes with DDL. */
import type { Node } from "@pgsql/types";
import { as } from "./node-tag.ts";

/** Returns the tag, or undefined for another kind of statement. */
export function subscriptionTag(node: Node): string | undefined {
  if ("CreateSubscriptionStmt" in node) return "CREATE SUBSCRIPTION";
  if ("DropSubscriptionStmt" in node) return "DROP SUBSCRIPTION";
  const type = as(node, "RenameStmt")?.renameType ?? as(node, "AlterOwnerStmt")?.objectType;
  return "AlterSubscriptionStmt" in node || type === "OBJECT_SUBSCRIPTION" ? "ALTER SUBSCRIPTION" : undefined;
}
