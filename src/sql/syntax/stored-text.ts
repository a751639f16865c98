/** Parses and edits the SQL text that the catalog stores. */
import type { Node, TypeName } from "@pgsql/types";
import { SqlError } from "../sql-error.ts";
import { textOfNode } from "./deparse.ts";
import { as, firstTarget, visit } from "./node-tag.ts";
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

/** Fails with 42601. */
export function parseTypeName(text: string): TypeName {
  const [statement, other] = parseStatements(`PREPARE p (${text}) AS SELECT`);
  const [first, second] = as(statement?.node, "PrepareStmt")?.argtypes ?? [];
  const typeName = as(first, "TypeName");
  if (typeName !== undefined && second === undefined && other === undefined) return typeName;
  throw new SqlError("42601", `invalid type name "${text}"`);
}
