/**
 * In-memory tables for query engine tests: a catalog, and rows in the storage format.
 * Definitions are data, so that the same tables can be created in PostgreSQL (`createSql`).
 */
import { compareBytes, concatBytes, EMPTY_BYTES } from "../../../base/bytes.ts";
import { partitionPoint } from "../../../base/partition-point.ts";
import { runToEnd, unlimited } from "../../../base/slices.ts";
import { timestamp } from "../../../base/timestamp.ts";
import { containsKey, type KeyRange, successor } from "../../../keyspace/key-range.ts";
import { EMPTY_MANIFEST } from "../../../keyspace/runs/manifest.ts";
import { scanBatches } from "../../../keyspace/runs/row-batch.ts";
import { computeRows } from "../../../txn/tablet/row-programs.ts";
import { VALUE_OFFSET } from "../../../txn/tablet/stored-value.ts";
import type { RangeScans, RowPage } from "../../../txn/transaction-service.ts";
import type { Catalog } from "../../catalog/catalog.ts";
import type {
  Column,
  Index,
  IndexPart,
  StoredExpression,
  Table,
  TableStatistics,
  View,
} from "../../catalog/relation.ts";
import { indexEntry, numberedRowKey, rowKey } from "../../catalog/table-entries.ts";
import type { StatementReads, StatementScanOptions, StoredRow } from "../../storage/statement-reads.ts";
import { encodeRow } from "../../values/row-codec.ts";
import type { SqlType } from "../../values/sql-type.ts";
import type { SqlValue } from "../../values/sql-value.ts";
import { testEnvironment } from "../../values/testing/test-environment.ts";
import { builtinTypes } from "../../values/type-registry.ts";
import { isPacked, packedRowCount } from "../loops/packed-page.ts";
import { openRowProgram } from "../programs/row-program.ts";
import type { Execution, TableExpression } from "../query-plan.ts";
import { planStoredExpression } from "../table-expressions.ts";

export interface TableDefinition {
  readonly name: string;
  /** `["id", "integer"]` */
  readonly columns: readonly (readonly [name: string, type: string])[];
  /** Names of columns. */
  readonly primaryKey?: readonly string[];
  /**
   * Each with its columns; `-x` is descending, `x NULLS FIRST` or `-x NULLS LAST` moves the nulls, `(x + 1)` is an
   * expression, and `WHERE …` at the end makes it a partial one.
   */
  readonly indexes?: readonly (readonly string[])[];
  /** Values as strings; null is NULL. */
  readonly rows: readonly (readonly (string | null)[])[];
  /** For the planner. They need not be true. */
  readonly statistics?: TableStatistics;
}

export interface ViewDefinition {
  readonly name: string;
  readonly sql: string;
  readonly columns: readonly (readonly [name: string, type: string])[];
}

const environment = testEnvironment();
const noReads = { get: () => Promise.resolve([]), scan: () => [][Symbol.iterator]() } as unknown as StatementReads;
const execution: Execution = { environment, parameters: [], reads: noReads, memoryBytesMax: 0 };
const quote = (text: string | null): string => (text === null ? "NULL" : `'${text.replaceAll("'", "''")}'`);

const whereOf = (keys: readonly string[]): string | undefined => keys.find((key) => key.startsWith("WHERE "));
const keysOf = (keys: readonly string[]): readonly string[] => keys.filter((key) => !key.startsWith("WHERE "));

/** Returns undefined if the program fails. `limit`: as in a request. */
function runProgram(program: Uint8Array, page: readonly StoredRow[], limit: number): readonly StoredRow[] | undefined {
  const at = timestamp(1);
  const output: StoredRow[] = [];
  for (let from: Uint8Array | undefined = EMPTY_BYTES; from !== undefined;) {
    const range: KeyRange = { from, to: undefined };
    const entries = page
      .filter(([key]) => containsKey(range, key))
      .map(
        ([key, value]) => [key, { timestamp: at, value: concatBytes([new Uint8Array(VALUE_OFFSET), value]) }] as const,
      );
    const run = openRowProgram(program, environment.kernels, limit); // a program that cannot be opened fails the test
    const response = runToEnd(
      computeRows(() => run, scanBatches(entries, EMPTY_MANIFEST, range, at), limit, unlimited),
    );
    if (response.type !== "computed") return undefined;
    output.push(...response.rows);
    from = response.more;
  }
  return output;
}

/** The SQL that creates the same tables in PostgreSQL. */
export function createSql(tables: readonly TableDefinition[], views: readonly ViewDefinition[] = []): string {
  const statements = tables.flatMap(({ name, columns, primaryKey, indexes = [], rows }) => [
    `CREATE TABLE ${name} (${[
      ...columns.map(([column, type]) => `${column} ${type}`),
      ...(primaryKey === undefined ? [] : [`PRIMARY KEY (${primaryKey.join(", ")})`]),
    ].join(", ")})`,
    ...indexes.map(
      (keys) =>
        `CREATE INDEX ON ${name} (${keysOf(keys)
          .map((key) => key.replace(/^-(\w+)/, "$1 DESC"))
          .join(", ")}) ${whereOf(keys) ?? ""}`,
    ),
    ...(rows.length === 0
      ? []
      : [`INSERT INTO ${name} VALUES ${rows.map((row) => `(${row.map(quote).join(", ")})`).join(", ")}`]),
  ]);
  return [...statements, ...views.map(({ name, sql }) => `CREATE VIEW ${name} AS ${sql}`)]
    .map((sql) => `${sql};\n`)
    .join("");
}

function typeOf(name: string): { readonly type: SqlType; readonly typmod: number } {
  const match = /^([^(]+?)(?:\((.+)\))?(\[\])?$/.exec(name);
  const type = builtinTypes.byName(`${match?.[1] ?? name}${match?.[3] ?? ""}`);
  if (type === undefined) throw new Error(`unknown type ${name}`);
  return { type, typmod: match?.[2] === undefined ? -1 : type.typmodOf(match[2].split(",")) };
}

export class MemoryTables implements StatementReads {
  readonly catalog: Catalog;
  /** By storage id. */
  readonly statistics: Map<number, TableStatistics> = new Map();
  #rows: StoredRow[] = [];
  readonly #relations = new Map<string, Table | View>();
  /** How many keys and pages were read: a plan that uses an index reads few. */
  readonly counts = { gets: 0, scanned: 0 };
  /** Small, so that tests go through several pages. */
  pageRows = 3;
  /** The `limit` of row programs. Undefined: none runs. */
  programRows: number | undefined = 3;
  /** Pages for which a program has run, pages for which it has failed, and the rows that it has returned. */
  readonly programs = { computed: 0, failed: 0, rows: 0 };

  constructor(tables: readonly TableDefinition[], views: readonly ViewDefinition[] = []) {
    this.catalog = this.#makeCatalog();
    let oid = 16_384;
    for (const definition of tables) {
      const table = this.#table(definition, oid);
      oid += 100;
      this.#relations.set(definition.name, table);
      if (definition.statistics !== undefined) this.statistics.set(table.rows.storage, definition.statistics);
    }
    for (const { name, sql, columns } of views) {
      const view: View = {
        oid: oid++,
        kind: "view",
        rowType: oid++,
        rowArrayType: oid++,
        schema: 2200,
        name,
        owner: "test",
        query: { sql, searchPath: ["public"] },
        columns: columns.map(([column, type], i) => ({
          number: i + 1,
          name: column,
          type: typeOf(type).type.oid,
          typmod: typeOf(type).typmod,
        })),
        reads: [],
      };
      this.#relations.set(name, view);
    }
    this.#rows.sort(([a], [b]) => compareBytes(a, b));
  }

  #makeCatalog(): Catalog {
    const relations = this.#relations;
    const schema = { oid: 2200, kind: "schema", name: "public", owner: "test" } as const;
    const relationOf = (oid: number): Table | View | undefined =>
      [...relations.values()].find((relation) => relation.oid === oid);
    const tables = (): readonly Table[] => [...relations.values()].filter((relation) => relation.kind === "table");
    return {
      version: 1,
      baseVersion: 1,
      types: builtinTypes,
      schema: (name: string) => (name === "public" ? schema : undefined),
      schemaOf: (oid: number) => (oid === 2200 ? schema : undefined),
      relation: (name: string, path: readonly string[]) => (path.includes("public") ? relations.get(name) : undefined),
      relationOf,
      index: () => undefined,
      objectOf: relationOf,
      objects: () => relations.values(),
      find: (index, term) => [...relations.values()].filter((relation) => index(relation).includes(term)),
      changesSince: () => [],
      userType: () => undefined,
      routines: () => [],
      tableOf: (oid: number) => tables().find((table) => table.oid === oid),
      tables,
    };
  }

  #table({ name, columns, primaryKey, indexes = [], rows }: TableDefinition, oid: number): Table {
    const typed = columns.map(([column, type]) => ({ name: column, ...typeOf(type) }));
    const stored = (sql: string): StoredExpression => ({ sql, searchPath: ["public"] });
    const expressionOf = (sql: string): TableExpression =>
      planStoredExpression(
        { catalog: this.catalog, searchPath: ["public"], environment, parameterTypes: [] },
        plain,
        stored(sql),
        { clause: "index expressions" },
      );
    const part = (key: string): IndexPart => {
      const isDescending = key.startsWith("-");
      if (key.startsWith("(")) {
        return { expression: stored(key), type: expressionOf(key).type.oid, isDescending, nullsFirst: isDescending };
      }
      const column = typed.findIndex((other) => other.name === key.replaceAll(/^-| NULLS \w+$/g, ""));
      return {
        column: column + 1,
        type: (typed[column] as (typeof typed)[number]).type.oid,
        isDescending,
        nullsFirst: key.includes(" NULLS ") ? key.endsWith("FIRST") : isDescending,
      };
    };
    const indexOf = (keys: readonly string[], number: number, isPrimary: boolean): Index => ({
      storage: oid + number,
      key: keysOf(keys).map(part),
      oid: oid + number,
      name: isPrimary ? `${name}_pkey` : `${name}_${keys.map((key) => key.replace(/^-/, "")).join("_")}_idx`,
      isUnique: isPrimary,
      isPrimary,
      nullsAreEqual: false,
      included: [],
      state: "public",
      ...(whereOf(keys) === undefined ? {} : { where: stored((whereOf(keys) as string).slice("WHERE ".length)) }),
    });
    const plain = this.#plainTable(name, typed, primaryKey, oid);
    const primary = primaryKey && indexOf(primaryKey, 1, true);
    const others = indexes.map((keys, i) => indexOf(keys, i + 2, false));
    const table: Table = {
      ...plain,
      rows: primary ?? plain.rows,
      indexes: primary === undefined ? others : [primary, ...others],
    };
    const storedColumns = typed.map(({ type }, i) => ({ id: i + 1, type, missing: null }));
    for (const [number, row] of rows.entries()) {
      const values = row.map((text, i): SqlValue => {
        const { type, typmod } = typed[i] as (typeof typed)[number];
        return text === null ? null : type.coerce(type.parse(text, typmod, environment), typmod, true);
      });
      // It never waits
      const compute = (sql: string): SqlValue => expressionOf(sql).evaluate(values, execution) as SqlValue;
      const of = (parts: readonly IndexPart[]): readonly SqlValue[] =>
        parts.map(({ column = 0, expression }) =>
          expression === undefined ? (values[column - 1] as SqlValue) : compute(expression.sql),
        );
      const key =
        primary === undefined
          ? numberedRowKey(table.rows, BigInt(number))
          : rowKey(primary, of(primary.key), builtinTypes);
      this.#rows.push([key, encodeRow(values, storedColumns, builtinTypes)]);
      for (const index of others) {
        if (index.where !== undefined && compute(index.where.sql) !== true) continue;
        const entry = indexEntry(index, of(index.key), key, builtinTypes);
        this.#rows.push([entry.key, entry.value]);
      }
    }
    return table;
  }

  #plainTable(
    name: string,
    columns: readonly { readonly name: string; readonly type: SqlType; readonly typmod: number }[],
    primaryKey: readonly string[] | undefined,
    oid: number,
  ): Table {
    return {
      oid,
      kind: "table",
      schema: 2200,
      name,
      owner: "test",
      rowType: 0,
      rowArrayType: 0,
      columns: columns.map(
        (column, i): Column => ({
          number: i + 1,
          name: column.name,
          type: column.type.oid,
          typmod: column.typmod,
          isNotNull: primaryKey?.includes(column.name) === true,
        }),
      ),
      columnNumberNext: columns.length + 1,
      rows: { storage: oid + 1, key: [] },
      indexes: [],
      constraints: [],
    } as Table;
  }

  async get(keys: readonly Uint8Array[]): Promise<readonly (Uint8Array | undefined)[]> {
    this.counts.gets += keys.length;
    return keys.map((key) => {
      const [at] = this.#range({ from: key, to: undefined });
      const found = this.#rows[at];
      return found !== undefined && compareBytes(found[0], key) === 0 ? found[1] : undefined;
    });
  }

  async *scan(
    range: KeyRange,
    { isReversed = false, limit = Number.POSITIVE_INFINITY, program }: StatementScanOptions = {},
  ): AsyncGenerator<readonly StoredRow[]> {
    const [start, end] = this.#range(range);
    let rows = this.#rows.slice(start, end);
    if (isReversed) rows = rows.toReversed();
    rows = rows.slice(0, limit);
    for (let at = 0; at < rows.length; at += this.pageRows) {
      const page = rows.slice(at, at + this.pageRows);
      this.counts.scanned += page.length;
      if (!page.every(([key]) => containsKey(range, key))) throw new Error("a row outside of the range");
      // Alternates between pages of both kinds, as when a program did not run.
      const isPlain = at % (3 * this.pageRows) === 0 || isReversed || this.programRows === undefined;
      const bytes = isPlain ? undefined : await program?.();
      const computed = bytes && runProgram(bytes, page, this.programRows ?? 1);
      if (bytes !== undefined) this.programs[computed === undefined ? "failed" : "computed"]++;
      for (const row of computed ?? []) this.programs.rows += isPacked(row) ? packedRowCount(row[1]) : 1;
      yield computed ?? page;
    }
  }

  /** Pages of at most three rows. Every seventh range after the first gets none, as when its tablet has moved. */
  async firstPages({ scans, reverse }: RangeScans): Promise<readonly (RowPage | undefined)[]> {
    return scans.map(({ range, limit }, i) => {
      if (i % 7 === 6) return undefined;
      const all = this.#rows.slice(...this.#range(range));
      const rows = (reverse ? all.toReversed() : all).slice(0, Math.min(3, limit));
      this.counts.scanned += rows.length;
      const last = rows.at(-1)?.[0];
      if (last === undefined || rows.length === all.length) return { rows, rest: undefined };
      return { rows, rest: reverse ? { from: range.from, to: last } : { from: successor(last), to: range.to } };
    });
  }

  #range({ from, to }: KeyRange): readonly [number, number] {
    const position = (key: Uint8Array): number =>
      partitionPoint(0, this.#rows.length, (i) => compareBytes((this.#rows[i] as StoredRow)[0], key) < 0);
    return [position(from), to === undefined ? this.#rows.length : position(to)];
  }
}
