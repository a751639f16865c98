/**
 * `FROM a.t, b.t` is valid only while neither table has an alias, and `t.x` is then ambiguous. But stored SQL keeps the
 * old name of a table as an alias, and qualifies the columns of a `*` with that name.
 */
import type { Node, SelectStmt } from "@pgsql/types";
import type { Catalog } from "../catalog/catalog.ts";
import { changedSince } from "../catalog/catalog-indexes.ts";
import { notSupported } from "../sql-error.ts";
import { as, visit } from "../syntax/node-tag.ts";
import { parseStatements } from "../syntax/parse-statement.ts";
import type { RewriteContext } from "./ddl-context.ts";
import { withOwnNames } from "./stored-references.ts";
import { bindSql, statementText, storedSqlOf } from "./stored-sql.ts";

function tableNamesIn(item: Node | undefined): readonly string[] {
  const [range, join] = [as(item, "RangeVar"), as(item, "JoinExpr")];
  if (join !== undefined) return [join.larg, join.rarg].flatMap(tableNamesIn);
  return range === undefined ? [] : [range.alias?.aliasname ?? range.relname ?? ""];
}

/** Fails with 0A000 if SQL that was stored or rewritten since `before` has such a FROM clause and is invalid. */
export function checkTableNames(ddl: RewriteContext, before: Catalog): void {
  const { plan } = ddl;
  for (const object of changedSince(before, plan.catalog)) {
    const old = before.objectOf(object.oid);
    const known = new Set(old && storedSqlOf(old).map(([{ sql }]) => sql));
    for (const [stored, owner] of storedSqlOf(object)) {
      if (known.has(stored.sql) || !/from/i.test(stored.sql)) continue;
      const repeated: string[] = [];
      visit(parseStatements(statementText(plan, stored, owner))[0]?.node, (node) => {
        // The operands of a UNION have no tag.
        const names = (node as Pick<SelectStmt, "fromClause">).fromClause?.flatMap(tableNamesIn) ?? [];
        repeated.push(...names.filter((name, i) => names.indexOf(name) < i));
      });
      if (repeated.length === 0 || bindSql(withOwnNames(plan), stored, owner) !== undefined) continue;
      throw notSupported(`this statement while ${object.name} reads two tables named ${repeated[0] ?? ""}`).with({
        hint: "Nothing was changed. Give one of the tables an alias in that definition.",
      });
    }
  }
}
