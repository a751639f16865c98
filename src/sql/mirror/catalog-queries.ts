/** Catalog queries: builds the requests to the schema mirror, and converts its responses to statement results. */
import type { CatalogVersion } from "../catalog/catalog-version.ts";
import type {
  MirrorColumn,
  MirrorQuery,
  MirrorResponse,
  MirrorStatistics,
  SchemaMirror,
} from "../contract/schema-mirror.ts";
import type { StatementDescription } from "../contract/sql-session.ts";
import type { SessionContext } from "../execution/session-context.ts";
import type { StatementSetup } from "../execution/statement-setup.ts";
import { knownSetting } from "../execution/transaction-settings.ts";
import { quotedName } from "../functions/quote.ts";
import { SIZE_PROGRAM, sizeOfPage, TABLE_SIZE_PROGRAM } from "../query/programs/size-program.ts";
import { SqlError } from "../sql-error.ts";
import { inMemoryRows, type StatementRun } from "../state/portal.ts";
import type { TransactionBlock } from "../state/transaction-block.ts";
import { tableRange } from "../storage/row-keys.ts";
import type { ParsedStatement } from "../syntax/parse-statement.ts";
import type { SqlEnvironment } from "../values/sql-environment.ts";
import type { ResultColumn } from "../values/sql-row.ts";
import type { SqlType, SqlTypes } from "../values/sql-type.ts";
import type { SqlValue } from "../values/sql-value.ts";
import { textType } from "../values/text-types.ts";
import { knownResponse } from "./known-queries.ts";
import { mirrorQueryText } from "./mirror-query.ts";
import { SchemaText } from "./schema-text.ts";

/** Catalog-only types (`oidvector`, `aclitem[]`, …) are passed through as PostgreSQL's text output. */
const typeOf = (oid: number, types: SqlTypes): SqlType => types.byOid(oid) ?? { ...textType, oid, arrayOid: 0 };

const columnOf = ({ name, typeOid }: MirrorColumn, types: SqlTypes): ResultColumn => ({
  name,
  type: typeOf(typeOid, types),
  typmod: -1,
  tableOid: 0,
  columnNumber: 0,
});

export type CatalogQuery = { readonly catalog: CatalogVersion } & (
  | { readonly request: MirrorQuery }
  | { readonly response: MirrorResponse }
);

export class CatalogQueries {
  readonly #session: SessionContext;
  readonly #setup: StatementSetup;

  constructor(session: SessionContext, setup: StatementSetup) {
    this.#session = session;
    this.#setup = setup;
  }

  get #mirror(): SchemaMirror {
    const { mirror } = this.#session.services;
    if (mirror !== undefined) return mirror;
    throw new SqlError("0A000", "a catalog query is not supported on this node");
  }

  #describe(request: MirrorQuery): ReturnType<SchemaMirror["describe"]> {
    return this.#session.abortable((signal) => this.#mirror.describe({ ...request, signal }));
  }

  isCatalogQuery({ node }: ParsedStatement, catalog: CatalogVersion): boolean {
    const { user, settings } = this.#session;
    const sessionValues = { user, setting: (name: string) => knownSetting(this.#session, name) };
    return mirrorQueryText(node, catalog, settings.path, sessionValues) !== undefined;
  }

  /**
   * Builds the request from the current catalog, because applications query it to see whether another client has
   * already created their tables. Returns undefined for a statement on user tables.
   */
  async request(
    { node }: ParsedStatement,
    block: TransactionBlock,
    known: CatalogVersion,
  ): Promise<CatalogQuery | undefined> {
    const { services, database, user, settings, processId } = this.#session;
    const { path } = settings;
    const sessionValues = { user, setting: (name: string) => knownSetting(this.#session, name) };
    if (mirrorQueryText(node, known, path, sessionValues) === undefined) return undefined;
    const catalog = await this.#setup.current(block);
    const text = mirrorQueryText(node, catalog, path, sessionValues);
    if (text === undefined) return undefined;
    const response = knownResponse(text, catalog, path);
    if (response !== undefined) return { response, catalog };
    const others = (await services.store.databases()).map(({ name }) => name).filter((name) => name !== database.name);
    const owners = Array.from(catalog.objects(), ({ owner }) => owner);
    const request: MirrorQuery = {
      schema: `${database.oid} ${catalog.version}${catalog.version < 0 ? ` ${processId} ${this.#setup.now()}` : ""}`,
      statements: () => new SchemaText(catalog).statements(),
      databases: [database.name, ...others],
      roles: [...new Set([user, ...owners, ...services.userNames().filter((name) => !name.startsWith("pg_"))])].sort(),
      sizes: {},
      statistics: await this.#statistics(text, catalog),
      searchPath: path
        .filter((name) => catalog.schema(name) !== undefined)
        .map(quotedName)
        .join(", "),
      text,
    };
    return { request, catalog };
  }

  /** A query that names them gets the stored statistics, and one with `*` those of the node's cache. */
  async #statistics(text: string, catalog: CatalogVersion): Promise<readonly MirrorStatistics[] | undefined> {
    const isNamed = /reltuples|pg_stat_(all|user)_tables/.test(text);
    if (!isNamed && !(text.includes("pg_class") && text.includes("*"))) return undefined;
    const { services, database } = this.#session;
    const all = await services.analyzer.activity(database.oid, isNamed);
    return [...catalog.objects()].flatMap((table) => {
      const activity = table.kind === "table" ? all.get(table.rows.storage) : undefined;
      if (table.kind !== "table" || activity === undefined) return [];
      const { analyzed, changed, grown, manual, automatic } = activity;
      const schema = catalog.schemaOf(table.schema)?.name ?? "public";
      return { schema, table: table.name, rowCount: analyzed?.rowCount, changed, grown, manual, automatic };
    });
  }

  async describe(catalogQuery: CatalogQuery): Promise<StatementDescription> {
    const { types } = catalogQuery.catalog;
    const { parameterTypes, columns } =
      "response" in catalogQuery
        ? { ...catalogQuery.response, parameterTypes: [] }
        : await this.#describe(catalogQuery.request);
    return {
      parameterTypes: parameterTypes.map((oid) => typeOf(oid, types)),
      columns: columns.map((column) => columnOf(column, types)),
    };
  }

  async run(
    catalogQuery: CatalogQuery,
    parameters: readonly SqlValue[],
    block: TransactionBlock,
  ): Promise<StatementRun> {
    const environment = this.#setup.environment(block, catalogQuery.catalog);
    if ("response" in catalogQuery) return resultOf(catalogQuery.response, environment);
    const { request, catalog } = catalogQuery;
    let textParameters: readonly (string | null)[] = [];
    if (parameters.length > 0) {
      const { parameterTypes } = await this.#describe(request);
      textParameters = parameters.map((value, i) =>
        value === null ? null : typeOf(parameterTypes[i] ?? 0, environment.types).textOf(value, environment),
      );
    }
    // Measuring reads a whole table, so it is done only for the tables that the query turns out to need.
    const sizes: Record<string, number> = {};
    for (;;) {
      const response = await this.#session.abortable((signal) =>
        this.#mirror.query({ ...request, sizes, signal }, textParameters),
      );
      if (response.missingSizes.length === 0) return resultOf(response, environment);
      for (const name of response.missingSizes) sizes[name] = await this.#sizeOf(name, catalog, block);
    }
  }

  /** The bytes of the keys and values that the transaction sees. 0 for a primary key that stores the rows. */
  async #sizeOf(key: string, catalog: CatalogVersion, block: TransactionBlock): Promise<number> {
    const [schema = "", name = ""] = JSON.parse(key) as readonly string[];
    const relation = catalog.relation(name, [schema]);
    const found = catalog.index(name, [schema]);
    const own = found?.index.storage === found?.table.rows.storage ? undefined : found?.index;
    const stored = relation?.kind === "table" ? relation.rows : own;
    if (stored === undefined) return 0;
    let sum = 0;
    const isTable = relation?.kind === "table";
    const options = { program: () => (isTable ? TABLE_SIZE_PROGRAM : SIZE_PROGRAM) };
    for await (const page of block.transaction.statement().scan(tableRange(stored.storage), options)) {
      sum += sizeOfPage(page, isTable);
      await this.#session.services.pause?.();
    }
    return sum;
  }
}

function resultOf(response: MirrorResponse, environment: SqlEnvironment): StatementRun {
  const columns = response.columns.map((column) => columnOf(column, environment.types));
  // Only the mirror can resolve names such as the regclass value `users`, so they stay text.
  const resultColumns = columns.map((column) =>
    column.type.name.startsWith("reg")
      ? { ...column, type: { ...typeOf(0, environment.types), oid: column.type.oid } }
      : column,
  );
  const rows = response.rows.map((row) =>
    row.map((value, i) => (value === null ? null : (resultColumns[i]?.type.parse(value, -1, environment) ?? null))),
  );
  return { type: "rows", columns: resultColumns, rows: inMemoryRows(rows), tag: "SELECT" };
}
