/**
 * The writes to a partitioned table. Each row goes to the writer of its partition, which is planned on first use and
 * locked before its first row. The callers only see rows with the columns of the partitioned table.
 * Source  PostgreSQL 15, sections 5.11 and 39.1 of its documentation, for row movement and the order of triggers.
 */

import { assert } from "../../base/assert.ts";
import { descendantsOf, leavesOf } from "../catalog/partitions.ts";
import type { Oid, Table } from "../catalog/relation.ts";
import type { RelationCounters } from "../catalog/relation-counters.ts";
import { andThen, awaited, type Coroutine, type MaybePromise, runCoroutine } from "../maybe-promise.ts";
import type { PlanContext } from "../query/query-plan.ts";
import { notSupported, SqlError } from "../sql-error.ts";
import { atOnce, stopProgram } from "../storage/point-reads.ts";
import { moveMarkerOf, storageOfKey } from "../storage/row-keys.ts";
import type { SqlRow } from "../values/sql-row.ts";
import type { SqlValue } from "../values/sql-value.ts";
import type { ChangeExecution } from "./change-execution.ts";
import { PartitionKey } from "./partition-keys.ts";
import type { RelationTriggers } from "./relation-triggers.ts";

type Written<T> = (values: SqlValue[], execution: ChangeExecution) => MaybePromise<T>;

/** The part of `TableWriter` that the router uses. */
export interface RowWriter {
  readonly table: Table;
  readonly triggers: RelationTriggers | undefined;
  readonly counters: RelationCounters;
  readonly isPointTarget: boolean;
  complete: Written<SqlRow>;
  beforeInsert: Written<SqlRow | undefined>;
  beforeDelete(key: Uint8Array, values: SqlRow, execution: ChangeExecution): MaybePromise<SqlRow | undefined>;
  insert(values: SqlRow, execution: ChangeExecution, moved?: Uint8Array): MaybePromise<Uint8Array>;
  update(
    key: Uint8Array,
    stored: Uint8Array,
    before: SqlRow,
    after: SqlRow,
    execution: ChangeExecution,
  ): MaybePromise<void>;
  remove(
    key: Uint8Array,
    stored: Uint8Array | undefined,
    values: SqlRow,
    execution: ChangeExecution,
    movedTo?: SqlRow,
  ): MaybePromise<void>;
}

/** A partition that stores rows. `toLeaf` and `fromLeaf` return a copy of a row with the other order of columns. */
export interface Leaf<Writer> {
  readonly writer: Writer;
  readonly toLeaf: (row: SqlRow) => SqlValue[];
  readonly fromLeaf: (row: SqlRow) => SqlValue[];
}

export function reordering(from: Table, to: Table): (row: SqlRow) => SqlValue[] {
  const positions = to.columns.map(({ name }) => from.columns.findIndex((column) => column.name === name));
  return (row) => positions.map((at) => row[at] ?? null);
}

export class PartitionRouter<Writer extends RowWriter> {
  /** A partition has a BEFORE ROW trigger. */
  readonly mayRunSql: boolean;
  readonly #context: PlanContext;
  readonly #root: Writer;
  readonly #newWriter: (context: PlanContext, table: Table) => Writer;
  readonly #keys = new Map<Oid, PartitionKey>();
  readonly #leaves = new Map<Oid, Leaf<Writer>>();
  #tablesByStorage: ReadonlyMap<number, Table> | undefined;

  constructor(context: PlanContext, root: Writer, newWriter: (context: PlanContext, table: Table) => Writer) {
    this.#context = context;
    this.#root = root;
    this.#newWriter = newWriter;
    this.mayRunSql = descendantsOf(context.catalog, root.table).some(({ triggers = [] }) =>
      triggers.some(({ timing, level }) => timing === "BEFORE" && level === "ROW"),
    );
  }

  /** Fails with 23514 if no partition accepts the row. */
  leafOf(row: SqlRow, execution: ChangeExecution, table: Table = this.#root.table): MaybePromise<Leaf<Writer>> {
    if (table.partitioning === undefined) return this.#leaf(table, execution);
    let key = this.#keys.get(table.oid);
    if (key === undefined)
      this.#keys.set(table.oid, (key = new PartitionKey(this.#contextOf(execution), table, this.#root.table)));
    return andThen(key.route(row, execution), (child) => this.leafOf(row, execution, child));
  }

  /** The partition that stores a row. A function in the partition key might now select another one. */
  #leafOfKey(key: Uint8Array, execution: ChangeExecution): Leaf<Writer> {
    this.#tablesByStorage ??= new Map(
      leavesOf(this.#context.catalog, this.#root.table).map((table) => [table.rows.storage, table]),
    );
    const table = this.#tablesByStorage.get(storageOfKey(key));
    assert(table !== undefined, "a target row is stored in a partition of its table");
    return this.#leaf(table, execution);
  }

  #leaf(table: Table, execution: ChangeExecution): Leaf<Writer> {
    const root = this.#root.table;
    let leaf = this.#leaves.get(table.oid);
    if (leaf === undefined) {
      const writer = this.#newWriter(this.#contextOf(execution), table);
      leaf = { writer, toLeaf: reordering(root, table), fromLeaf: reordering(table, root) };
      this.#leaves.set(table.oid, leaf);
    }
    const { point, session } = execution;
    if (point === undefined) return leaf;
    if (!leaf.writer.isPointTarget) stopProgram();
    atOnce(session.lockForWrites(table)); // a program locks rows without their partitions
    point.willCount(leaf.writer.counters);
    return leaf;
  }

  /** The plan may come from another session. */
  #contextOf({ environment }: ChangeExecution): PlanContext {
    return { ...this.#context, environment };
  }

  /** The writer of the partition with this index, if it has been used. */
  writerOfStorage(storage: number): Writer | undefined {
    const writers = Array.from(this.#leaves.values(), ({ writer }) => writer);
    return writers.find(({ table }) => table.indexes.some((index) => index.storage === storage));
  }

  /** The checks of the partitioned table come last, so that errors name the partition. */
  #completed(
    leaf: Leaf<Writer>,
    result: MaybePromise<SqlRow | undefined>,
    execution: ChangeExecution,
  ): MaybePromise<SqlRow | undefined> {
    return andThen(result, (row) => row && this.#root.complete(leaf.fromLeaf(row), execution));
  }

  beforeInsert(values: SqlRow, execution: ChangeExecution): MaybePromise<SqlRow | undefined> {
    return andThen(this.leafOf(values, execution), (leaf) =>
      andThen(execution.session.lockForWrites(leaf.writer.table), () =>
        this.#completed(leaf, leaf.writer.beforeInsert(leaf.toLeaf(values), execution), execution),
      ),
    );
  }

  /** A row that moves to another partition also fires the triggers of a DELETE and of an INSERT. Fails with 0A000. */
  beforeUpdate(
    key: Uint8Array,
    before: SqlRow,
    after: SqlRow,
    execution: ChangeExecution,
    mayMove: boolean,
  ): MaybePromise<SqlRow | undefined> {
    return runCoroutine(this.#beforeUpdate(key, before, after, execution, mayMove));
  }

  *#beforeUpdate(
    key: Uint8Array,
    before: SqlRow,
    after: SqlRow,
    execution: ChangeExecution,
    mayMove: boolean,
  ): Coroutine<SqlRow | undefined> {
    const leaf = this.#leafOfKey(key, execution);
    const { writer, toLeaf, fromLeaf } = leaf;
    const { triggers } = writer;
    const row =
      triggers === undefined
        ? toLeaf(after)
        : yield* awaited(triggers.beforeRow("UPDATE", toLeaf(before), toLeaf(after), execution));
    if (row === undefined) return undefined;
    if ((yield* awaited(this.leafOf(fromLeaf(row), execution))) === leaf)
      return yield* awaited(this.#completed(leaf, writer.complete([...row], execution), execution));
    if (!mayMove) {
      throw new SqlError("0A000", "invalid ON UPDATE specification", {
        detail: "The result tuple would appear in a different partition than the original tuple.",
      });
    }
    if ((yield* awaited(writer.beforeDelete(key, toLeaf(before), execution))) === undefined) return undefined;
    const moved = yield* awaited(this.beforeInsert(fromLeaf(row), execution));
    if (moved !== undefined) return moved;
    throw notSupported("a BEFORE INSERT trigger that returns NULL for a row that moves to another partition").with({
      hint: "Delete the row and insert it again, or skip it in a BEFORE UPDATE trigger.",
    });
  }

  beforeDelete(key: Uint8Array, values: SqlRow, execution: ChangeExecution): MaybePromise<SqlRow | undefined> {
    const { writer, toLeaf } = this.#leafOfKey(key, execution);
    return andThen(writer.beforeDelete(key, toLeaf(values), execution), (row) => row && values);
  }

  insert(values: SqlRow, execution: ChangeExecution, moved?: Uint8Array): MaybePromise<Uint8Array> {
    return andThen(this.leafOf(values, execution), ({ writer, toLeaf }) => {
      execution.session.countChanges(writer.table, 1, 1);
      return writer.insert(toLeaf(values), execution, moved);
    });
  }

  update(
    key: Uint8Array,
    stored: Uint8Array,
    before: SqlRow,
    after: SqlRow,
    execution: ChangeExecution,
  ): MaybePromise<void> {
    const leaf = this.#leafOfKey(key, execution);
    const { writer, toLeaf } = leaf;
    const move = async (): Promise<void> => {
      await execution.session.lockRows(writer.table, [key], "update");
      execution.writes.remove(moveMarkerOf(key), true); // target-stream/moved-row
      await writer.remove(key, stored, toLeaf(before), execution, toLeaf(after));
      await this.insert(after, execution, stored);
      this.#root.triggers?.capture("UPDATE", before, after, execution);
    };
    return andThen(this.leafOf(after, execution), (target) => {
      execution.session.countChanges(writer.table, 1, target === leaf ? 0 : -1);
      if (target === leaf) return writer.update(key, stored, toLeaf(before), toLeaf(after), execution);
      return execution.point === undefined ? move() : stopProgram();
    });
  }

  remove(
    key: Uint8Array,
    stored: Uint8Array | undefined,
    values: SqlRow,
    execution: ChangeExecution,
  ): MaybePromise<void> {
    const { writer, toLeaf } = this.#leafOfKey(key, execution);
    execution.session.countChanges(writer.table, 1, -1);
    return writer.remove(key, stored, toLeaf(values), execution);
  }
}
