/** Parses and edits the SQL text that the catalog stores. */
import type { Node } from "@pgsql/types";
import { SqlError } from "../sql-error.ts";
import { textOfNode } from "./deparse.ts";
import { firstTarget, visit } from "./node-tag.ts";
import { parseStatements } from "./parse-statement.ts";

/** Parses an expression. The locations in `node` refer to `text`. */
export function parseStored(sql: string): { readonly node: Node; readonly text: string } {
  const text = `SELECT ${sql}`;
  const node = firstTarget(parseStatements(text)[0]?.node);
  if (node === undefined) throw new SqlError("XX000", `the catalog has no expression in "${sql}"`);
  return { node, text };
}

/** Applies `change` to all nodes. It returns whether it has changed the node. */
export function rewrittenText(sql: string, kind: "expression" | "statement", change: (node: Node) => boolean): string {
  const node = kind === "expression" ? parseStored(sql).node : parseStatements(sql)[0]?.node;
  let changes = 0;
  visit(node, (inner) => {
    if (change(inner)) changes++;
  });
  return node === undefined || changes === 0 ? sql : textOfNode(node);
}
