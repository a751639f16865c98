/**
 * Turns the rows that a statement changes into entries of change logs. The entries are ordinary writes of the
 * statement, so they share its retries, its savepoints and its commit.
 * Source  design/sql.md#the-change-feed.
 *
 * feed/statement-order. The entries of a statement follow those of earlier statements. A statement's entries are
 *     complete before a nested statement runs, because its writes are sent then.
 * feed/applicable-order. A subscriber can apply the changes one at a time without a duplicate primary key, although a
 *     statement checks its keys only at its end. Deletions come first, then updates of keys, then all other changes.
 *     Updates of keys that might depend on each other become a deletion and an insertion. So do those that
 *     vacate a key of another unique index for an earlier change (`unique-keys.ts`).
 *
 * Without feed/applicable-order: `UPDATE t SET id = 3 - id` swaps the keys 1 and 2. A subscriber that applies
 * "1 becomes 2" fails, or overwrites the other row.
 */

import { entryRows } from "../../database/changes/log-rows.ts";
import { encodeTuple } from "../../keyspace/tuple.ts";
import type { Catalog } from "../catalog/catalog.ts";
import { ancestorsOf } from "../catalog/partitions.ts";
import type { TableCapture } from "../catalog/publications.ts";
import type { Table } from "../catalog/relation.ts";
import {
  type ChangedColumn,
  type ChangedTable,
  encodeTableChanges,
  type RowChange,
  type TableName,
  type TextRow,
} from "../contract/table-changes.ts";
import type { RowRecorder } from "../dml/change-execution.ts";
import { SqlError } from "../sql-error.ts";
import type { PendingWrites, WriteSet } from "../storage/write-set.ts";
import type { SqlEnvironment } from "../values/sql-environment.ts";
import type { SqlRow } from "../values/sql-row.ts";
import { requireType, type SqlType } from "../values/sql-type.ts";
import { defaultValueSettings, type ValueEnvironment } from "../values/value-environment.ts";
import { sizeOf } from "../values/value-size.ts";
import { type UniqueKey, UniqueKeyChanges, uniqueKeyOf } from "./unique-keys.ts";

/** The size of an entry, and the most that a statement buffers. */
const ENTRY_CHANGES = 256;
const ENTRY_BYTES = 64 * 1024;
/** A row is encoded and decoded in one step. */
const CAPTURED_ROW_BYTES_MAX = 16 * 1024 * 1024;
/** Subscribers need the names of types from here on. */
const FIRST_USER_TYPE = 10_000;

/** feed/applicable-order: the part of an entry's id after that of its statement. */
const PHASE = { deletions: 0, moves: 1, others: 2 } as const;

interface Described {
  readonly table: ChangedTable;
  readonly types: readonly SqlType[];
  readonly logs: readonly string[];
  /** The positions of the columns that identify a row, if they are unique. */
  readonly keyPositions: readonly number[];
  readonly otherKeys: readonly UniqueKey[];
  readonly hasWholeOldRows: boolean;
}

type Move = Extract<RowChange, { readonly type: "update" }>;

interface TableBuffer {
  readonly deletions: RowChange[];
  readonly moves: Move[];
  readonly others: RowChange[];
}

export class CapturedChanges implements PendingWrites, RowRecorder {
  readonly #writes: WriteSet;
  readonly #catalog: Catalog;
  readonly #environment: ValueEnvironment;
  /** feed/statement-order */
  readonly #id: string;
  readonly #origin: string | undefined;
  readonly #buffers = new Map<Described, TableBuffer>();
  readonly #otherKeys = new UniqueKeyChanges();
  #entries = 0;
  #changes = 0;
  #bytes = 0;
  /** Updates of keys depend on each other, or are too many to find out. */
  #splitsMoves = false;

  constructor(
    writes: WriteSet,
    catalog: Catalog,
    environment: SqlEnvironment,
    { id, origin }: { readonly id: string; readonly origin: string | undefined },
  ) {
    this.#writes = writes;
    this.#catalog = catalog;
    this.#environment = { ...environment, settings: defaultValueSettings };
    this.#id = id;
    this.#origin = origin;
  }

  /** Fails with 54000. */
  add(capture: TableCapture, before: SqlRow | undefined, after: SqlRow | undefined): void {
    const described = describe(this.#catalog, capture);
    const { keyPositions, otherKeys, hasWholeOldRows } = described;
    const old = before && this.#textOf(described, before, hasWholeOldRows);
    const row = after && this.#textOf(described, after, true);
    let buffer = this.#buffers.get(described);
    if (buffer === undefined) this.#buffers.set(described, (buffer = { deletions: [], moves: [], others: [] }));
    const isMove = old !== undefined && row !== undefined && keyPositions.some((at) => old[at] !== row[at]);
    const isSplit =
      otherKeys.length > 0 &&
      row !== undefined &&
      this.#otherKeys.add(otherKeys, before && this.#keysOf(described, before), row, isMove);
    if (old !== undefined && row !== undefined && !isSplit)
      (isMove ? buffer.moves : buffer.others).push({ type: "update", old, new: row });
    else {
      const isUpdate = isSplit || undefined;
      if (old !== undefined) buffer.deletions.push({ type: "delete", old, isUpdate });
      if (row !== undefined) buffer.others.push({ type: "insert", new: row, isUpdate });
    }
    if (++this.#changes < ENTRY_CHANGES && this.#bytes < ENTRY_BYTES) return;
    this.#splitsMoves ||= [...this.#buffers.values()].flatMap(({ moves }) => moves).length > 1;
    this.#writeBuffers();
  }

  /** As in PostgreSQL, a publication via the root has the truncation of that root, and not those of its partitions. */
  truncate(capture: TableCapture, options: Parameters<RowRecorder["truncate"]>[1]): void {
    const change = { type: "truncate", ...options } as const;
    const { table, memberships, slotLogs, tableLogs } = capture;
    const isLeaf = table.partitioning === undefined;
    const own = memberships.filter((it) => it.publishedAs === table && (isLeaf || it.publication.isViaRoot));
    const narrowed = { ...capture, memberships: own, slotLogs: own.length > 0 ? slotLogs : [] };
    this.#append(describe(this.#catalog, { ...narrowed, tableLogs: isLeaf ? tableLogs : [] }), PHASE.others, [change]);
  }

  #textOf({ table, types }: Described, row: SqlRow, isWhole: boolean): TextRow {
    let bytes = 0;
    const texts = types.map((type, i) => {
      const value = isWhole || table.columns[i]?.isKey === true ? (row[i] ?? null) : null;
      if (value === null) return null;
      bytes += sizeOf(value);
      if (bytes > CAPTURED_ROW_BYTES_MAX) throw rowTooLarge(table);
      const text = type.textOf(value, this.#environment);
      this.#bytes += text.length;
      return text;
    });
    this.#bytes += 4 * texts.length;
    return texts;
  }

  #keysOf({ types, otherKeys }: Described, row: SqlRow): TextRow {
    return types.map((type, i) => {
      const value = otherKeys.some(({ watched }) => watched.includes(i)) ? (row[i] ?? null) : null;
      return value === null ? null : type.textOf(value, this.#environment);
    });
  }

  write(): void {
    this.#splitsMoves ||= this.#hasDependentMoves();
    this.#writeBuffers();
    for (const [described, { moves }] of this.#buffers) this.#append(described, PHASE.moves, moves.splice(0));
  }

  /** Keeps the updates of keys, unless they are split. */
  #writeBuffers(): void {
    for (const [described, { deletions, moves, others }] of this.#buffers) {
      for (const move of this.#splitsMoves ? moves.splice(0) : []) {
        deletions.push({ type: "delete", old: move.old, isUpdate: true });
        others.push({ type: "insert", new: move.new, isUpdate: true });
      }
      this.#append(described, PHASE.deletions, deletions.splice(0));
      this.#append(described, PHASE.others, others.splice(0));
      if (moves.length === 0) this.#buffers.delete(described);
    }
    [this.#changes, this.#bytes] = [0, 0];
  }

  /** Whether a row takes a key that another one vacates. Keys with different texts may be equal, as 1.0 and 1.00. */
  #hasDependentMoves(): boolean {
    for (const [{ keyPositions, types }, { moves }] of this.#buffers) {
      if (moves.length < 2) continue;
      const keyOf = (row: TextRow): string =>
        JSON.stringify(keyPositions.map((at) => (hasExactText(types[at]) ? row[at] : 0)));
      const vacated = new Set(moves.map(({ old }) => keyOf(old)));
      if (moves.some((move) => vacated.has(keyOf(move.new)))) return true;
    }
    return false;
  }

  #append({ table, logs }: Described, phase: number, changes: readonly RowChange[]): void {
    if (changes.length === 0) return;
    const id = `${this.#id}${phase}${(this.#entries++).toString(36).padStart(7, "0")}`;
    const entry = encodeTableChanges({ table, changes, origin: this.#origin });
    this.#environment.budget.checkCapacity(entry.length * logs.length); // all copies are made in one step
    for (const log of logs)
      for (const [key, part] of entryRows(log, id, entry)) this.#writes.add(encodeTuple(key), part);
  }
}

const hasExactText = (type: SqlType | undefined): boolean =>
  /^(int[248]|text|varchar|uuid|date)$/.test(type?.name ?? "");

const rowTooLarge = ({ name }: TableName): SqlError =>
  new SqlError("54000", `a row of table "${name}" is too large for its subscribers`, {
    detail: `A row in a change feed can have at most ${CAPTURED_ROW_BYTES_MAX} bytes.`,
    hint: "Store large values in a table without subscribers, or in a bucket.",
  });

export const tableNameOf = (catalog: Catalog, { oid, schema, name }: Table): TableName => ({
  oid,
  schema: catalog.schemaOf(schema)?.name ?? "",
  name,
});

const descriptions = new WeakMap<TableCapture, Described>();

function describe(catalog: Catalog, capture: TableCapture): Described {
  const known = descriptions.get(capture);
  if (known !== undefined) return known;
  const { table, memberships, identity, slotLogs, tableLogs } = capture;
  const positionsOf = (numbers: readonly number[]): readonly number[] =>
    table.columns.flatMap(({ number }, i) => (numbers.includes(number) ? i : []));
  const types = table.columns.map(({ type }) => requireType(catalog.types, type));
  const primary = table.indexes.find(({ isPrimary }) => isPrimary)?.key.flatMap(({ column }) => column ?? []) ?? [];
  const columns = table.columns.map(({ name, number, typmod, generated }, i): ChangedColumn => {
    const declared = types[i] as SqlType; // one for each column
    const type = declared.base ?? declared;
    return {
      ...{ name, type: type.oid, typmod: declared.baseTypmod ?? typmod },
      element: type.element && (type.element.base ?? type.element).oid,
      typeName: type.oid < FIRST_USER_TYPE ? undefined : [type.schema, type.name],
      isKey: identity.includes(number) || undefined,
      isGenerated: generated !== undefined || undefined,
    };
  });
  const publications = memberships.map(({ publication, publishedAs, columns: listed }) => ({
    ...{ oid: publication.oid, publication: publication.name, actions: publication.actions },
    columns: listed && positionsOf(listed),
    root: publishedAs === table ? undefined : tableNameOf(catalog, publishedAs),
  }));
  const { replicaIdentity: kind } = table;
  const hasRowSecurity = [table, ...ancestorsOf(catalog, table)].some((it) => it.hasRowSecurity === true) || undefined;
  const letter = kind === undefined ? "d" : kind === "full" ? "f" : kind === "nothing" ? "n" : "i";
  const primaryKey = primary.flatMap((number) => positionsOf([number]));
  const keyPositions = kind === "full" ? primaryKey : positionsOf(identity);
  // Subscriptions to tables have no indexes, and start work for each insertion.
  const otherKeys = table.indexes
    .filter(({ isUnique }) => isUnique && tableLogs.length === 0)
    .map((index) => uniqueKeyOf(table, index))
    .filter(
      ({ watched }) => watched.length !== keyPositions.length || watched.some((at) => !keyPositions.includes(at)),
    );
  const described: Described = {
    table: { ...tableNameOf(catalog, table), columns, identity: letter, primaryKey, publications, hasRowSecurity },
    types,
    logs: [...slotLogs, ...tableLogs],
    keyPositions,
    otherKeys,
    hasWholeOldRows: tableLogs.length > 0,
  };
  descriptions.set(capture, described);
  return described;
}
