/** What EXPLAIN asks for, and where the rows of its tables are. */
import type { Node } from "@pgsql/types";
import type { Catalog } from "../catalog/catalog.ts";
import type { Oid } from "../catalog/relation.ts";
import { isChange } from "../dml/plan-change.ts";
import type { ExplainOptions, TablePlace } from "../query/explain.ts";
import { notSupported, SqlError } from "../sql-error.ts";
import { tableRange } from "../storage/row-keys.ts";
import { as } from "../syntax/node-tag.ts";
import { booleanOption, optionText } from "../syntax/option-value.ts";
import type { SqlServerOptions } from "../contract/sql-server-options.ts";

/** 0A000 for anything but queries, INSERT, UPDATE and DELETE. */
export function explained(node: Node): { readonly query: Node; readonly options: ExplainOptions } {
  const { query, options = [] } = "ExplainStmt" in node ? node.ExplainStmt : {};
  if (query === undefined || !("SelectStmt" in query || isChange(query)))
    throw notSupported("EXPLAIN of this statement");
  return { query, options: explainOptions(options) };
}

/** The last five add nothing here: there are no buffers, no WAL of a statement, and no settings of the planner. */
const knownOptions = ["analyze", "costs", "timing", "format", "verbose", "buffers", "wal", "settings", "summary"];

export function explainOptions(nodes: readonly Node[]): ExplainOptions {
  const given = new Map(nodes.map((node) => [as(node, "DefElem")?.defname ?? "", as(node, "DefElem")?.arg]));
  for (const name of given.keys())
    if (!knownOptions.includes(name)) throw new SqlError("42601", `unrecognized EXPLAIN option "${name}"`);
  const isOn = (name: string, fallback: boolean): boolean =>
    given.has(name) ? booleanOption(name, given.get(name)) : fallback;
  const format = optionText(given.get("format"))?.toLowerCase() ?? "text";
  if (format !== "text" && format !== "json") throw notSupported(`EXPLAIN in the format ${format}`);
  const isAnalyzed = isOn("analyze", false);
  const hasTiming = isOn("timing", isAnalyzed);
  if (hasTiming && !isAnalyzed) throw new SqlError("22023", "EXPLAIN option TIMING requires ANALYZE");
  return { isAnalyzed, hasCosts: isOn("costs", true), hasTiming, format };
}

/** Of the tables that a statement reads or writes. */
export function placesOf(
  reads: readonly Oid[],
  catalog: Catalog,
  placement: SqlServerOptions["placement"],
): readonly TablePlace[] {
  if (placement === undefined) return [];
  return [...new Set(reads)].flatMap((oid) => {
    const table = catalog.relationOf(oid);
    if (table?.kind !== "table") return [];
    const tablets = placement(tableRange(table.rows.storage));
    const nodes = [...new Set(tablets.flatMap((tablet) => tablet.nodes))].sort((a, b) => a - b);
    return [{ table: table.name, tablets: tablets.map(({ tablet }) => tablet), nodes }];
  });
}
