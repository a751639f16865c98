/**
 * inner-statement/same-names. The engine runs its own statements, such as the action of a foreign key, without checking
 *     privileges. So they are planned again in a newer catalog only if their names still mean the same objects.
 */
import type { Node, RangeVar } from "@pgsql/types";
import type { Catalog } from "../catalog/catalog.ts";
import { concurrentUpdate } from "../sql-error.ts";
import { visit } from "../syntax/node-tag.ts";

/** The statement must qualify the names of its tables. Fails with 40001. */
export function checkSameNames(statement: Node, before: Catalog, after: Catalog): void {
  visit(statement, (node) => {
    const { schemaname = "", relname } = node as RangeVar; // the target of a change has no tag
    if (relname === undefined) return;
    const old = before.relation(relname, [schemaname]);
    if (old?.kind !== "table") return;
    const now = after.relation(relname, [schemaname]);
    const numbers = new Map(old.columns.map(({ name, number }) => [name, number]));
    const isSame = now?.kind === "table" && now.oid === old.oid;
    if (isSame && now.columns.every(({ name, number }) => (numbers.get(name) ?? number) === number)) return;
    throw concurrentUpdate({
      detail: `Another transaction has renamed or dropped "${relname}", or one of its columns.`,
      hint: "The transaction might succeed if retried.",
    });
  });
}
