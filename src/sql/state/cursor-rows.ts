/**
 * The stored rows behind the rows of a cursor, for WHERE CURRENT OF. The cursor's query selects the `ctid` of its
 * tables in additional columns, which the client does not see.
 *
 * The query locks all its rows when the cursor opens. PostgreSQL locks a row at FETCH, and skips it if the transaction
 * has changed it meanwhile (TM_SelfModified in nodeLockRows.c). So FETCH compares the row with its version at opening.
 */
import type { Node, RangeVar } from "@pgsql/types";
import { equalBytes } from "../../base/bytes.ts";
import type { QueryRows } from "../query/query-plan.ts";
import { notSupported, SqlError } from "../sql-error.ts";
import type { SqlStatement } from "../storage/sql-statement.ts";
import type { SqlTransaction } from "../storage/sql-transaction.ts";
import { as, nodesOf } from "../syntax/node-tag.ts";
import type { ResultColumn, SqlRow } from "../values/sql-row.ts";
import type { SqlValue } from "../values/sql-value.ts";

const COMPARED_ROWS_MAX = 100;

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
  /** For each table. FOR KEY SHARE does not count, because it lets other transactions update a row. */
  readonly #isLocked: readonly boolean[];
  readonly #keys = new WeakMap<SqlRow, SqlRow>();

  private constructor(query: Node, tables: readonly number[], isLocked: readonly boolean[]) {
    this.#isLocked = isLocked;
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
    const lists = nodesOf(select.lockingClause, "LockingClause")
      .filter(({ strength }) => strength !== "LCS_FORKEYSHARE")
      .map((it) => nodesOf(it.lockedRels, "RangeVar"));
    const isLocked = ranges.map(({ alias, relname }) =>
      lists.some((list) => list.length === 0 || list.some((it) => it.relname === (alias?.aliasname ?? relname))),
    );
    return ranges.length === 0
      ? undefined
      : new CursorRows({ SelectStmt: { ...select, targetList } }, tables, isLocked);
  }

  /** The result of `query` without the additional columns, and without the rows that change before their FETCH. */
  async visible({ columns, rows }: Result, transaction: SqlTransaction): Promise<Result> {
    const opened = transaction.statement();
    await opened.timestamp();
    const width = columns.length - this.#tables.length;
    const split = (row: SqlRow): SqlRow => {
      const shown = row.slice(0, width);
      this.#keys.set(shown, row.slice(width));
      return shown;
    };
    let batch: readonly SqlRow[] | undefined = [];
    let at = 0;
    const next = async (rowsMax = COMPARED_ROWS_MAX): Promise<readonly SqlRow[] | undefined> => {
      for (;;) {
        if (at === batch?.length) [batch, at] = [await rows.next(rowsMax), 0];
        if (batch === undefined) return undefined;
        const taken = batch.slice(at, at + Math.min(rowsMax, COMPARED_ROWS_MAX)).map(split);
        at += taken.length;
        const unchanged = transaction.hasWritten ? await this.#unchanged(taken, opened) : taken;
        if (unchanged.length > 0) return unchanged;
      }
    };
    return { columns: columns.slice(0, width), rows: { next, close: () => rows.close() } };
  }

  /** Only this transaction can have changed the rows of the locked tables. */
  async #unchanged(rows: readonly SqlRow[], opened: SqlStatement): Promise<readonly SqlRow[]> {
    const keysOf = (row: SqlRow): readonly Uint8Array[] =>
      (this.#keys.get(row) ?? []).filter((_, i) => this.#isLocked[i] === true).filter((it) => it instanceof Uint8Array);
    const keys = rows.flatMap(keysOf);
    const [before, now] = [await opened.get(keys), await opened.getNewest(keys)];
    const same = new Set(
      keys.filter((_, i) => before[i] !== undefined && now[i] !== undefined && equalBytes(before[i], now[i])),
    );
    return rows.filter((row) => keysOf(row).every((key) => same.has(key)));
  }

  keysOf(row: SqlRow | undefined): SqlRow | undefined {
    return row && this.#keys.get(row);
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

/** The current rows of cursors whose primary key has changed, by the identity of the key that was fetched. */
export type MovedRows = ReadonlyMap<SqlValue, { readonly key: Uint8Array; readonly statement: object }>;

/** undefined: no cursor stands on that row. A statement moves a row once, even if another row then takes its key. */
export function withMove(
  moved: MovedRows | undefined,
  fetched: SqlRow,
  { from, ...move }: { readonly from: Uint8Array; readonly key: Uint8Array; readonly statement: object },
): MovedRows | undefined {
  const affected = fetched.filter((original) => {
    const { key = original, statement } = moved?.get(original) ?? {};
    return statement !== move.statement && key instanceof Uint8Array && equalBytes(key, from);
  });
  if (affected.length === 0) return undefined;
  const kept = [...(moved ?? [])].filter(([original]) => fetched.includes(original));
  return new Map([...kept, ...affected.map((original) => [original, move] as const)]);
}

export const notPositionable = (): SqlError =>
  notSupported("WHERE CURRENT OF with this cursor").with({
    hint: "Declare the cursor with FOR UPDATE, and name the table directly in a query without WITH.",
  });
