/**
 * UPDATE and DELETE of a table with heirs. Each row goes to the writer of the table that stores it. The callers only
 * see the columns of the parent, so the others are decoded from the stored row. INSERT writes only the parent.
 */
import { assert } from "../../base/assert.ts";
import type { Table } from "../catalog/relation.ts";
import { andThen, type MaybePromise } from "../maybe-promise.ts";
import type { PlanContext } from "../query/query-plan.ts";
import { storageOfKey } from "../storage/row-keys.ts";
import type { SqlRow } from "../values/sql-row.ts";
import type { SqlValue } from "../values/sql-value.ts";
import type { ChangeExecution } from "./change-execution.ts";
import { type RowWriter, reordering } from "./partition-router.ts";

interface MemberWriter extends RowWriter {
  loader(use: "all"): { values(stored: Uint8Array, execution: ChangeExecution): MaybePromise<SqlValue[]> };
  beforeUpdate(
    key: Uint8Array,
    before: SqlRow,
    after: SqlValue[],
    execution: ChangeExecution,
    mayMove: boolean,
  ): MaybePromise<SqlRow | undefined>;
}

interface Member<Writer extends MemberWriter> {
  readonly writer: Writer;
  readonly loader: ReturnType<MemberWriter["loader"]>;
  /** For each of its columns, the position in the parent, or −1. */
  readonly positions: readonly number[];
  readonly toParent: (row: SqlRow) => SqlValue[];
}

/** A target row with all columns of its own table. */
interface WholeRow<Writer extends MemberWriter> {
  readonly member: Member<Writer>;
  readonly before: SqlRow;
  after?: SqlRow;
}

export class HeirRouter<Writer extends MemberWriter> {
  /** One of the tables has a BEFORE ROW trigger. */
  readonly mayRunSql: boolean;
  readonly #context: PlanContext;
  readonly #parent: Table;
  readonly #newWriter: (context: PlanContext, table: Table) => Writer;
  /** By the storage of their rows. */
  readonly #members = new Map<number, Member<Writer>>();
  /** By the row that was passed to `load`. */
  readonly #rows = new WeakMap<SqlRow, WholeRow<Writer>>();

  constructor(context: PlanContext, parent: Table, newWriter: (context: PlanContext, table: Table) => Writer) {
    this.#context = context;
    this.#parent = parent;
    this.#newWriter = newWriter;
    this.mayRunSql = (parent.members ?? []).some(({ triggers = [] }) =>
      triggers.some(({ timing, level }) => timing === "BEFORE" && level === "ROW"),
    );
  }

  /** Call it first for each target row. The other methods take the same array `before`. */
  load(key: Uint8Array, stored: Uint8Array, before: SqlRow, execution: ChangeExecution): MaybePromise<void> {
    const parent = this.#parent;
    const member = this.#members.getOrInsertComputed(storageOfKey(key), (storage) => {
      const table = parent.members?.find(({ rows }) => rows.storage === storage);
      assert(table !== undefined, "a target row is stored in its table or in an heir");
      // The plan may come from another session.
      const writer = this.#newWriter({ ...this.#context, environment: execution.environment }, table);
      const positions = table.columns.map(({ name }) => parent.columns.findIndex((it) => it.name === name));
      return { writer, loader: writer.loader("all"), positions, toParent: reordering(table, parent) };
    });
    return andThen(
      member.loader.values(stored, execution),
      (all) => void this.#rows.set(before, { member, before: all }),
    );
  }

  #whole(before: SqlRow): WholeRow<Writer> {
    const row = this.#rows.get(before);
    assert(row !== undefined, "a target row is loaded before it is changed");
    return row;
  }

  /** The writer of the table with this index, if it has been used. */
  writerOfStorage(storage: number): Writer | undefined {
    const writers = Array.from(this.#members.values(), ({ writer }) => writer);
    return writers.find(({ table }) => table.indexes.some((index) => index.storage === storage));
  }

  beforeUpdate(
    key: Uint8Array,
    before: SqlRow,
    after: SqlRow,
    execution: ChangeExecution,
  ): MaybePromise<SqlRow | undefined> {
    const row = this.#whole(before);
    const { writer, positions, toParent } = row.member;
    const assigned = positions.map((at, i) => (at < 0 ? row.before[i] : after[at]) ?? null);
    return andThen(
      writer.beforeUpdate(key, row.before, assigned, execution, false),
      (result) => result && toParent((row.after = result)),
    );
  }

  beforeDelete(key: Uint8Array, before: SqlRow, execution: ChangeExecution): MaybePromise<SqlRow | undefined> {
    const row = this.#whole(before);
    return andThen(row.member.writer.beforeDelete(key, row.before, execution), (result) => result && before);
  }

  /** Writes the result of `beforeUpdate`. */
  update(key: Uint8Array, stored: Uint8Array, before: SqlRow, execution: ChangeExecution): MaybePromise<void> {
    const { member, before: old, after = old } = this.#whole(before);
    this.#count(member, 0, execution);
    return member.writer.update(key, stored, old, after, execution);
  }

  remove(
    key: Uint8Array,
    stored: Uint8Array | undefined,
    before: SqlRow,
    execution: ChangeExecution,
  ): MaybePromise<void> {
    const { member, before: old } = this.#whole(before);
    this.#count(member, -1, execution);
    return member.writer.remove(key, stored, old, execution);
  }

  /** The statement counts the rows for the parent. */
  #count({ writer: { table } }: Member<Writer>, growth: number, { session }: ChangeExecution): void {
    if (table.oid !== this.#parent.oid) session.countChanges(table, 1, growth);
  }
}
