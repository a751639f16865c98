/**
 * The stored rows behind the rows of a cursor, for WHERE CURRENT OF. The cursor's query selects the `ctid` of its
 * tables in additional columns, which the client does not see.
 */
import type { Node, RangeVar } from "@pgsql/types";
import { andThen } from "../maybe-promise.ts";
import type { QueryRows } from "../query/query-plan.ts";
import { notSupported, SqlError } from "../sql-error.ts";
import { as } from "../syntax/node-tag.ts";
import type { ResultColumn, SqlRow } from "../values/sql-row.ts";
import type { SqlValue } from "../values/sql-value.ts";

interface Result {
  readonly columns: readonly ResultColumn[];
  readonly rows: QueryRows;
}

function rangesIn(node: Node | undefined): readonly RangeVar[] {
  const [range, join] = [as(node, "RangeVar"), as(node, "JoinExpr")];
  if (range !== undefined) return [range];
  return join === undefined || join.alias !== undefined ? [] : [...rangesIn(join.larg), ...rangesIn(join.rarg)];
}

const ctidOf = ({ alias, schemaname, relname }: RangeVar): Node => {
  const names = [...(alias === undefined ? [schemaname, relname] : [alias.aliasname]), "ctid"];
  const fields = names.filter((name) => name !== undefined).map((sval) => ({ String: { sval } }));
  return { ResTarget: { val: { ColumnRef: { fields } } } };
};

export class CursorRows {
  /** The query to run. */
  readonly query: Node;
  readonly #tables: readonly number[];
  readonly #keys = new WeakMap<SqlRow, SqlRow>();

  private constructor(query: Node, tables: readonly number[]) {
    this.query = query;
    this.#tables = tables;
  }

  /** undefined unless the query has a locking clause. `tableOf` returns undefined for a view or a system table. */
  static of(query: Node, tableOf: (range: RangeVar) => number | undefined): CursorRows | undefined {
    const select = as(query, "SelectStmt");
    if (select?.lockingClause === undefined || select.withClause !== undefined) return undefined;
    const ranges = (select.fromClause ?? []).flatMap(rangesIn).filter((range) => tableOf(range) !== undefined);
    const targetList = [...(select.targetList ?? []), ...ranges.map(ctidOf)];
    const tables = ranges.flatMap((range) => tableOf(range) ?? []);
    return ranges.length === 0 ? undefined : new CursorRows({ SelectStmt: { ...select, targetList } }, tables);
  }

  /** The result of `query` without the additional columns. */
  visible({ columns, rows }: Result): Result {
    const width = columns.length - this.#tables.length;
    const split = (row: SqlRow): SqlRow => {
      const shown = row.slice(0, width);
      this.#keys.set(shown, row.slice(width));
      return shown;
    };
    return {
      columns: columns.slice(0, width),
      rows: { next: (rowsMax) => andThen(rows.next(rowsMax), (batch) => batch?.map(split)), close: () => rows.close() },
    };
  }

  /** `row`: the current row of the cursor, if it has one. Fails with 24000. */
  keyOf(cursor: string, row: SqlRow | undefined, table: { readonly oid: number; readonly name: string }): SqlValue {
    const at = this.#tables.indexOf(table.oid);
    const problem = (text: string): SqlError => new SqlError("24000", `cursor "${cursor}" ${text}`);
    if (at < 0) throw problem(`does not have a FOR UPDATE/SHARE reference to table "${table.name}"`);
    if (this.#tables.lastIndexOf(table.oid) > at)
      throw problem(`has multiple FOR UPDATE/SHARE references to table "${table.name}"`);
    if (row === undefined) throw problem("is not positioned on a row");
    return this.#keys.get(row)?.[at] ?? null;
  }
}

export const notPositionable = (): SqlError =>
  notSupported("WHERE CURRENT OF with this cursor").with({
    hint: "Declare the cursor with FOR UPDATE, and name the table directly in a query without WITH.",
  });
