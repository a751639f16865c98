/** A system relation as the query engine reads it. */
import { columnsOf, type SystemRelation } from "../catalog/system-relations.ts";
import type { SessionExecution } from "../execution/session-context.ts";
import { andThen, type MaybePromise } from "../maybe-promise.ts";
import type { Execution, MemoryTable, VirtualKey } from "../query/query-plan.ts";
import { mapInOrder } from "../query/run/operator.ts";
import type { SqlRow } from "../values/sql-row.ts";
import type { SqlType } from "../values/sql-type.ts";
import { SqlArray, type SqlValue } from "../values/sql-value.ts";
import { vectorOf } from "../values/system-types.ts";
import { textType } from "../values/text-types.ts";
import { builtinTypes } from "../values/type-registry.ts";
import { type IndexedRows, joined } from "./row-cache.ts";
import type { SystemRow, Value } from "./system-part.ts";

export interface TableSource {
  /** The cached and the live rows, after the catalog version has been verified. */
  segments(execution: SessionExecution): MaybePromise<readonly IndexedRows[]>;
  /** Undefined if no part hides rows. */
  readonly isVisible: ((row: SystemRow, execution: SessionExecution) => boolean) | undefined;
}

interface Column {
  readonly name: string;
  readonly type: SqlType;
  readonly isHidden: boolean;
  /** The value in a row that does not name the column. */
  readonly absent: SqlValue;
}

/** A type that Althing lacks is shown as text. Such columns are null, except for the arrays of `pg_stats`. */
export const typeOfColumn = (name: string): SqlType =>
  builtinTypes.byName(name === "anyarray" ? "text[]" : name) ??
  builtinTypes.byName(name.endsWith("[]") ? "text[]" : "text") ??
  textType;

function zeroOf({ representation }: SqlType): SqlValue {
  if (representation === "boolean") return false;
  if (representation === "bigint") return 0n;
  if (representation === "array") return new SqlArray([]);
  if (representation === "bytes") return new Uint8Array(0);
  return representation === "text" ? "" : 0;
}

/**
 * Columns of PostgreSQL 15 that version 17 has renamed or removed. Stored views and applications may name them, so they
 * remain as hidden columns.
 */
const FORMER_COLUMNS: ReadonlyMap<string, string> = new Map(
  Object.entries({
    pg_database: "daticulocale text",
    pg_collation: "colliculocale text",
    pg_stat_bgwriter: `checkpoints_timed int8!, checkpoints_req int8!, checkpoint_write_time float8!,
      checkpoint_sync_time float8!, buffers_checkpoint int8!, buffers_backend int8!, buffers_backend_fsync int8!`,
    pg_stat_progress_vacuum: "max_dead_tuples int8, num_dead_tuples int8",
    pg_stat_statements: "blk_read_time float8!, blk_write_time float8!",
    element_types: "domain_default varchar",
  }),
);

export function cellValue(value: Value, type: SqlType, absent: SqlValue = null): SqlValue {
  if (value === undefined) return absent;
  if (typeof value === "number") return type.representation === "bigint" ? BigInt(Math.round(value)) : value;
  if (!Array.isArray(value)) return value as SqlValue; // `isArray` does not narrow a readonly list
  const items = value as readonly SqlValue[];
  return type.kind === "array" ? new SqlArray(items) : vectorOf(items);
}

export class SystemTable implements MemoryTable {
  readonly oid: number;
  readonly schema: string;
  readonly name: string;
  readonly columns: readonly Column[];
  readonly #source: TableSource;

  constructor(relation: SystemRelation, source: TableSource) {
    this.oid = relation.oid;
    this.schema = relation.schema;
    this.name = relation.name;
    this.#source = source;
    const parsed = (columns: string, isHidden: boolean): readonly Column[] =>
      columnsOf({ columns }).map(({ name, type: typeName, isNotNull }) => {
        const type = typeOfColumn(typeName);
        return { name, type, isHidden, absent: isNotNull ? zeroOf(type) : null };
      });
    const own = [...parsed(relation.columns, false), ...parsed(FORMER_COLUMNS.get(relation.name) ?? "", true)];
    const hidden: readonly Column[] = [
      { name: "tableoid", type: typeOfColumn("oid"), isHidden: true, absent: relation.oid },
      { name: "xmin", type: typeOfColumn("xid"), isHidden: true, absent: 1 },
    ];
    this.columns = relation.kind === "table" ? [...own, ...hidden] : own;
  }

  find(execution: Execution, keys: readonly VirtualKey[]): MaybePromise<readonly SystemRow[]> {
    // The cast is safe: the session creates every execution.
    return andThen(this.#source.segments(execution as SessionExecution), (segments) =>
      joined(segments.map((segment) => this.#fewest(segment, keys))),
    );
  }

  #fewest(segment: IndexedRows, keys: readonly VirtualKey[]): readonly SystemRow[] {
    let { rows } = segment;
    for (const { column, value } of keys) {
      if (value === null) return [];
      if (rows.length <= 1) break;
      const { name, absent } = this.columns[column] as Column; // the planner has found it
      const found = segment.where(name, value, absent);
      if (found !== undefined && found.length < rows.length) rows = found;
    }
    return rows;
  }

  read(given: Execution, found: readonly object[], positions: readonly number[]): MaybePromise<readonly SqlRow[]> {
    const execution = given as SessionExecution; // as in `find`
    const { isVisible } = this.#source;
    const all = found as readonly SystemRow[]; // from `find`
    const rows = isVisible === undefined ? all : all.filter((row) => isVisible(row, execution));
    const columns = positions.map((position) => this.columns[position] as Column);
    return mapInOrder(rows, (row) =>
      mapInOrder(columns, (column) => {
        const cell = row[column.name];
        if (typeof cell !== "function") return cellValue(cell, column.type, column.absent);
        return andThen(cell(execution), (value) => cellValue(value, column.type, column.absent));
      }),
    );
  }
}
