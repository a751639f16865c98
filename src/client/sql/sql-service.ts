/** SQL of a node, as its application calls it: text in, text out, so that every call can cross a thread. */
import type { ColumnType } from "./sql-values.ts";

export interface SqlRequest {
  /** Of `open`. Without one the statement is a transaction of its own. */
  readonly session?: number | undefined;
  readonly text: string;
  readonly parameters: readonly (string | null)[];
}

export interface SqlAnswer {
  readonly columns: readonly (ColumnType & { readonly name: string })[];
  readonly rows: readonly (readonly (string | null)[])[];
  /** `UPDATE 5` */
  readonly tag: string;
}

/** All of it fails with `SqlError`. */
export interface SqlService {
  /** A session of its own, for a transaction. */
  open(): Promise<number>;
  /** The transaction in it is rolled back, if it is still open. */
  close(session: number): Promise<void>;
  run(request: SqlRequest): Promise<SqlAnswer>;
}
