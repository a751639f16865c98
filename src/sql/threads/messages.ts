/**
 * The messages between the main thread and a query thread, and the encoding of their keys and rows.
 *
 *     main thread                          query thread
 *     catalog …, query        ─────▶       plans the query and runs it
 *                             ◀─────       call: get, scan, first-pages, a temporary file, or result rows
 *     reply                   ─────▶
 *                             ◀─────       end
 *
 * Keys and rows travel in one buffer per message, because cloning a view copies all of its underlying buffer.
 */
import * as c from "../../base/codec.ts";
import { keyRange } from "../../keyspace/key-range.ts";
import type { RangeScans, RowPage } from "../../txn/transaction-service.ts";
import { rows } from "../../txn/wire-parts.ts";
import type { BudgetLimit } from "../budget/memory-pool.ts";
import type { CatalogChange } from "../catalog/catalog-version.ts";
import type { DatabaseStatistics, Oid } from "../catalog/relation.ts";
import type { RelationCounts } from "../catalog/relation-counters.ts";
import type { LoopOptions } from "../query/loops/loop-options.ts";
import type { SqlErrorFields } from "../sql-error.ts";
import type { BatchSizes } from "../storage/batch-sizes.ts";
import type { StatementScanOptions, StoredRow, StoredValues } from "../storage/statement-reads.ts";
import type { ValueSettings } from "../values/value-environment.ts";

/** All that a thread needs to plan and run a query, except for the catalog and the parameter values. */
export interface QueryRequest {
  /** The parse tree as JSON. */
  readonly tree: string;
  readonly text: string;
  readonly declaredTypes: readonly Oid[];
  /** The types in which the parameters are sent. */
  readonly parameterTypes: readonly Oid[];
  /** The types that the client has received. */
  readonly columnTypes: readonly Oid[];
  /** The wire format of each column. undefined: rows are returned in the format of spill files. */
  readonly formats: readonly number[] | undefined;
  readonly searchPath: readonly string[];
  /** The schemas on which the user lacks USAGE. */
  readonly closedSchemas: readonly Oid[];
  readonly user: string;
  readonly userNames: readonly string[];
  readonly database: { readonly oid: Oid; readonly name: string };
  /** Only those of the tables that the query reads. */
  readonly statistics: DatabaseStatistics;
  readonly settings: ValueSettings;
  readonly transactionTimestamp: bigint;
  readonly statementTimestamp: bigint;
  readonly workBytesMax: number;
  readonly batchSizes: BatchSizes | undefined;
  readonly loops: LoopOptions | undefined;
  /** As `Budget.account`. */
  readonly account: string;
  readonly hasTemporaryFiles: boolean;
  readonly chunkBytes: number;
  /** The node's memory limits. */
  readonly limits: { readonly bytesMax: number; readonly statementBytesMax: number };
  readonly stepMsMax: number;
}

type Buffers = readonly Uint8Array[];

/** `otherBytes`: the memory that the node's other statements hold. */
export type ToThread =
  /** Changes of the catalog for the following queries. They apply to an empty one if `isFirst`. */
  | { readonly type: "catalog"; readonly version: number; readonly changes: CatalogChange[]; readonly isFirst: boolean }
  /** The buffer has the parameters. */
  | { readonly type: "query"; readonly request: QueryRequest; readonly otherBytes: number; readonly buffers: Buffers }
  | {
      readonly type: "reply";
      readonly id: number;
      readonly otherBytes: number;
      readonly reply: Reply;
      readonly buffers: Buffers;
    }
  /** The thread stops at its next pause, and sends `end`. */
  | { readonly type: "abort" };

export type Call =
  | { readonly type: "get" }
  | { readonly type: "first-pages" }
  /** The first page of a scan. The buffer has the range. */
  | { readonly type: "scan"; readonly scan: number; readonly options: PlainScanOptions; readonly hasProgram: boolean }
  /** The next page. After `needs-program`, the buffer has the program, if there is one. */
  | { readonly type: "next-page"; readonly scan: number }
  | { readonly type: "close-scan"; readonly scan: number }
  | { readonly type: "append"; readonly file: number }
  | { readonly type: "read"; readonly file: number; readonly at: number; readonly length: number }
  | { readonly type: "remove"; readonly file: number }
  /** Result rows. The reply is sent when the client is ready for more. */
  | { readonly type: "rows" }
  /** One row in the format of spill files. The reply is sent when it is decoded. */
  | { readonly type: "long-row" }
  /** Reports the memory of a query that has made no other call for a while. */
  | { readonly type: "progress" };

export type PlainScanOptions = Omit<StatementScanOptions, "program">;

/** `done`: the call's result is in the buffer. A scan that has ended has no buffer. */
export type Reply = "done" | "needs-program";

export type Outcome =
  | { readonly type: "done"; readonly slices: number }
  /** The thread could not plan the query as the main thread did. It has not read anything. */
  | { readonly type: "declined" }
  | { readonly type: "aborted" }
  | {
      readonly type: "failed";
      readonly sqlState: string;
      readonly message: string;
      readonly fields: Omit<SqlErrorFields, "cause">;
      readonly rejections: Readonly<Record<BudgetLimit, number>>;
    }
  /** A bug. The thread is not used again. */
  | { readonly type: "crashed"; readonly message: string; readonly stack: string | undefined };

export type FromThread =
  | { readonly type: "ready" }
  /** `heldBytes`: the memory that the query holds. */
  | {
      readonly type: "call";
      readonly id: number;
      readonly call: Call;
      readonly heldBytes: number;
      readonly buffers: Buffers;
    }
  /** The buffer, if any, has the last result rows. `counts`: what the query's scans have read. */
  | {
      readonly type: "end";
      readonly outcome: Outcome;
      readonly counts: readonly RelationCounts[];
      readonly buffers: Buffers;
    };

export const storedValues: c.Codec<StoredValues> = c.repeated(c.optionalBytes);
export const storedRows: c.Codec<readonly StoredRow[]> = rows;

export const rangeScans: c.Codec<RangeScans> = c.struct({
  reverse: c.flag,
  rowsMax: c.f64,
  scans: c.repeated(c.struct({ limit: c.f64, range: keyRange })),
});

export const rowPages: c.Codec<readonly (RowPage | undefined)[]> = c.repeated(
  c.optional(c.struct<RowPage>({ rows: storedRows, rest: c.optional(keyRange) })),
);
