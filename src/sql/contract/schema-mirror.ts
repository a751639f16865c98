/**
 * Real PostgreSQL that knows the schema and has no rows. It answers questions about `pg_catalog` and `information_schema`, so nobody had to write
 * hundreds of imitations, and they are right in every column.
 * Contract only: `host/schema-mirror.ts` runs it in a process of its own, which starts with the first question.
 */

export interface MirrorColumn {
  readonly name: string;
  readonly typeOid: number;
}

export interface MirrorAnswer {
  readonly columns: readonly MirrorColumn[];
  /** PostgreSQL's text of each value. */
  readonly rows: readonly (readonly (string | null)[])[];
  /** Tables and indexes whose sizes the query has needed, each as JSON of schema and name. If there are any, the rows are wrong: ask again with them. */
  readonly wantedSizes: readonly string[];
}

export interface MirrorQuestion {
  /** Which schema: the same text stands for the same one. */
  readonly schema: string;
  /** The statements that make it, asked for only if the mirror has another one. */
  readonly statements: () => readonly string[];
  /** Names of all databases of the cluster. The first one has this schema. */
  readonly databases: readonly string[];
  /** Users of the cluster, and owners of objects. */
  readonly roles: readonly string[];
  /** Bytes, by what `wantedSizes` has named. */
  readonly sizes: Readonly<Record<string, number>>;
  readonly searchPath: string;
  readonly text: string;
  /** When it aborts, the question fails with 57014 at once, and no longer delays those of other sessions. */
  readonly signal?: AbortSignal;
}

export interface SchemaMirror {
  /** Types of parameters and columns. Both methods fail with `SqlError`; 0A000 if the package is not installed. */
  describe(
    question: MirrorQuestion,
  ): Promise<{ readonly parameterTypes: readonly number[]; readonly columns: readonly MirrorColumn[] }>;
  query(question: MirrorQuestion, parameters: readonly (string | null)[]): Promise<MirrorAnswer>;
  close(): Promise<void>;
}
