/**
 * A real PostgreSQL instance that has the schema but no rows. It serves queries on `pg_catalog` and
 * `information_schema`, so hundreds of catalog relations need no emulation and every column is correct.
 * Contract only: `host/schema-mirror.ts` runs it in a child process that starts on the first query.
 */

export interface MirrorColumn {
  readonly name: string;
  readonly typeOid: number;
}

export interface MirrorResponse {
  readonly columns: readonly MirrorColumn[];
  /** Each value in PostgreSQL's text format. */
  readonly rows: readonly (readonly (string | null)[])[];
  /**
   * Tables and indexes whose sizes the query needed, each as JSON of schema and name. If this is not empty, the rows
   * are invalid: repeat the request with these sizes.
   */
  readonly missingSizes: readonly string[];
}

/** For `pg_class.reltuples` and `pg_stat_user_tables`. Times are in milliseconds since 1970. */
export interface MirrorStatistics {
  readonly schema: string;
  readonly table: string;
  /** As of the last ANALYZE. */
  readonly rowCount: number | undefined;
  readonly changed: number;
  readonly grown: number;
  readonly manual: { readonly count: number; readonly lastAtMs: number } | undefined;
  readonly automatic: MirrorStatistics["manual"];
}

export interface MirrorQuery {
  /** Identifies the schema: equal strings mean the same schema. */
  readonly schema: string;
  /** Returns the DDL that creates the schema. Called only if the mirror has a different schema loaded. */
  readonly statements: () => readonly string[];
  /** Names of all databases of the cluster. The first one has this schema. */
  readonly databases: readonly string[];
  /** Users of the cluster, and owners of objects. */
  readonly roles: readonly string[];
  /** Sizes in bytes, keyed by the entries of `missingSizes`. */
  readonly sizes: Readonly<Record<string, number>>;
  /** Only for tables that were changed or analyzed. undefined: the query does not read them. */
  readonly statistics?: readonly MirrorStatistics[] | undefined;
  readonly searchPath: string;
  readonly text: string;
  /** On abort, the query fails immediately with 57014 and no longer delays the queries of other sessions. */
  readonly signal?: AbortSignal;
}

export interface SchemaMirror {
  /** Types of parameters and columns. Both methods fail with `SqlError`; 0A000 if the package is not installed. */
  describe(
    request: MirrorQuery,
  ): Promise<{ readonly parameterTypes: readonly number[]; readonly columns: readonly MirrorColumn[] }>;
  query(request: MirrorQuery, parameters: readonly (string | null)[]): Promise<MirrorResponse>;
  close(): Promise<void>;
}
