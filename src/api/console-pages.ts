/** The data of the console's pages. */

import type { ObjectVersion } from "../fs/objects/object-store.ts";
import type { JobSummary, JobView } from "../mapreduce/cluster/job-rows.ts";
import type { StorageLocation } from "../mapreduce/job-storage.ts";
import type { RunView } from "../saga/journal.ts";
import type { TimelineRow } from "../saga/timeline.ts";
import type { RelationOutline } from "../sql/contract/outline.ts";

export interface KeyRow {
  /** A folder ends in `/`. */
  readonly name: string;
  readonly isFolder: boolean;
  /** Set for keys only: the last modification revision, the version, and the lease id ("0" for none). */
  readonly revision?: number;
  readonly version?: number;
  readonly lease?: string;
}

export interface KeyPage {
  readonly rows: readonly KeyRow[];
  readonly next: string | null;
  readonly revision: number;
  /** The key count of the whole store. Null unless the caller may read all keys. */
  readonly total: number | null;
}

export interface LeaseRow {
  readonly id: string;
  /** The time to live in seconds. */
  readonly ttl: number;
  readonly keyCount: number;
  readonly keys: readonly { readonly name: string; readonly created: number }[];
}

export interface LeasePage {
  readonly leases: readonly LeaseRow[];
  readonly total: number;
}

export interface VersionRow
  extends Pick<ObjectVersion, "byteCount" | "modifiedMs" | "etag" | "isLatest" | "isDeleteMarker"> {
  readonly version: string | null;
  readonly encryption?: "SSE-S3" | "SSE-C" | undefined;
  /** Omitted without the permission to read it. */
  readonly lock?: ObjectVersion["lock"];
}

export interface JobRow extends Pick<JobView["state"], "status" | "reason" | "counters" | "endedMs"> {
  readonly id: string;
  readonly name: string;
  readonly createdMs: number;
  readonly output: string;
  /** Where `output` is. */
  readonly outputType: StorageLocation["type"];
  readonly queue: string;
  readonly submitter: string | null;
  readonly network: boolean;
  readonly stages: readonly string[];
  readonly summary: JobSummary | null;
}

export interface SagaRun {
  readonly run: RunView;
  /** What the run has published with `ctx.setState`, as JSON. */
  readonly state?: string;
  readonly timeline: readonly TimelineRow[];
  /** What it waits for, as a sentence. Empty: nothing. */
  readonly waiting: string;
  /** Of the error for which it is parked. */
  readonly stack?: string | undefined;
  /** True if older steps were omitted. */
  readonly isTruncated: boolean;
}

export interface SqlOutline {
  readonly databases: readonly string[];
  /** The first `RELATIONS_MAX` of `total`. */
  readonly relations: readonly RelationOutline[];
  readonly total: number;
}

export interface SqlTable {
  readonly columns: readonly { readonly name: string; readonly type: string }[];
  readonly rows: readonly (readonly (string | null)[])[];
  /** True if the statement returned more rows than `rows` contains. */
  readonly isTruncated: boolean;
  /** The command tag, such as `UPDATE 5`. Empty if the result was not read to its end. */
  readonly tag: string;
  /** The values of which `rows` has only the start. Absent: none. */
  readonly clipped?: readonly (readonly [row: number, column: number])[];
}

/** The first rows of a file. */
export interface FileSample extends Pick<SqlTable, "columns" | "rows"> {
  readonly rowCount: number;
}

export interface SqlFailure {
  readonly sqlState: string;
  readonly message: string;
  readonly detail?: string | undefined;
  readonly hint?: string | undefined;
  /** The 1-based position in the SQL text, in code points. */
  readonly position?: number | undefined;
  /** The context, such as the line of a file or of a function. */
  readonly where?: string | undefined;
}

export interface SqlOutcome {
  /** One result for each statement that succeeded. */
  readonly results: readonly SqlTable[];
  readonly notices: readonly string[];
  readonly ms: number;
  readonly failure: SqlFailure | null;
  /** The index of the first result whose transaction has not committed. Absent: there is none. */
  readonly uncommittedFrom?: number;
}

export interface ImportOutcome {
  /** For a preview: the rows as they would be sent to the table. */
  readonly sample?: FileSample & { readonly isNew: boolean };
  /** The number of rows that were imported. */
  readonly rowCount?: number;
  readonly failure: SqlFailure | null;
}

/** The data of the events of an export. It is complete only after `end` without a failure. */
export type ExportEvent =
  | { readonly type: "columns"; readonly columns: SqlTable["columns"] }
  | { readonly type: "rows"; readonly rows: SqlTable["rows"] }
  | { readonly type: "end"; readonly failure: SqlFailure | null };
