/** The values in lists of options: `EXPLAIN (COSTS off)`, `COPY … (HEADER 1)`, `WITH (fillfactor = 70)`. */
import type { Node } from "@pgsql/types";
import { SqlError } from "../sql-error.ts";
import { as, namesOf, nodesOf } from "./node-tag.ts";
import { positionOf } from "./parse-statement.ts";

/** An option's value as a string, whatever its syntax. Undefined if it has no value. */
export function optionText(node: Node | undefined): string | undefined {
  if (node === undefined) return undefined;
  if ("Integer" in node) return String(node.Integer.ival ?? 0);
  if ("Boolean" in node) return String(node.Boolean.boolval === true);
  return as(node, "String")?.sval ?? as(node, "Float")?.fval ?? namesOf(as(node, "TypeName")?.names).join(".");
}

/** Rejects an option that is given twice. With the statement's `text`, the error has a position. */
export function checkDistinctOptions(options: readonly Node[], text?: string): void {
  const seen = new Set<string>();
  for (const { defname = "", location = 0 } of nodesOf(options, "DefElem")) {
    if (seen.has(defname)) {
      const fields = text === undefined ? {} : { position: positionOf(text, location) };
      throw new SqlError("42601", "conflicting or redundant options", fields);
    }
    seen.add(defname);
  }
}

/** An option without a value is on. */
export function booleanOption(name: string, node: Node | undefined): boolean {
  const text = optionText(node)?.toLowerCase() ?? "on";
  if (["on", "true", "1"].includes(text)) return true;
  if (["off", "false", "0"].includes(text)) return false;
  throw new SqlError("42601", `${name} requires a Boolean value`);
}
