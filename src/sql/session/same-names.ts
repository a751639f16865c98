/**
 * inner-statement/same-names. The engine runs its own statements, such as the action of a foreign key, without checking
 *     privileges. So they are planned again in a newer catalog only if their names still mean the same objects.
 */
import type { Node, RangeVar } from "@pgsql/types";
import type { Catalog } from "../catalog/catalog.ts";
import type { Table } from "../catalog/relation.ts";
import { concurrentUpdate } from "../sql-error.ts";
import { nameOf, visit } from "../syntax/node-tag.ts";

/** The statement must qualify the names of its tables. Fails with 40001. */
export function checkSameNames(statement: Node, before: Catalog, after: Catalog): void {
  const names = new Set<string | undefined>();
  visit(statement, (node) => {
    if ("ColumnRef" in node) names.add(nameOf(node.ColumnRef.fields?.at(-1)));
    else if ("ResTarget" in node) names.add(node.ResTarget.name);
  });
  visit(statement, (node) => {
    const { schemaname = "", relname } = node as RangeVar; // the target of a change has no tag
    if (relname === undefined) return;
    const old = before.relation(relname, [schemaname]);
    if (old?.kind !== "table") return;
    const now = after.relation(relname, [schemaname]);
    const columnsOf = ({ columns }: Table): string =>
      JSON.stringify(columns.filter(({ name }) => names.has(name)).map(({ name, number }) => [name, number]));
    if (now?.kind === "table" && now.oid === old.oid && columnsOf(now) === columnsOf(old)) return;
    throw concurrentUpdate({
      detail: `Another transaction has renamed or dropped "${relname}", or one of its columns.`,
      hint: "The transaction might succeed if retried.",
    });
  });
}
