/** The reports that nodes exchange about their sessions (design/sql.md#activity). Types only, of plain JSON values. */
import type { RelationCounts } from "../catalog/relation-counters.ts";

/** The transport of a session. */
export interface ClientConnection {
  /** Undefined: the client is in the node's own process. */
  readonly address?: string | undefined;
  readonly port?: number | undefined;
  /** The end that the client has connected to. */
  readonly server?: { readonly address: string | undefined; readonly port: number | undefined } | undefined;
  readonly tls?: { readonly version: string; readonly cipher: string } | undefined;
}

/** One session at one moment. Times are milliseconds since 1970, by the clock of its node. */
export interface SessionReport {
  readonly processId: number;
  readonly database: { readonly oid: number; readonly name: string };
  /** The user who logged in. */
  readonly user: string;
  /** Its token allows neither writes nor DDL in its database. Absent in the reports of cluster version 2. */
  readonly hasReadOnlyToken?: boolean;
  readonly application: string;
  readonly client: ClientConnection;
  /** As in `pg_stat_activity`. */
  readonly state: "active" | "idle" | "idle in transaction" | "idle in transaction (aborted)";
  readonly query: string;
  readonly startedAtMs: number;
  readonly transactionAtMs: number | undefined;
  readonly queryAtMs: number | undefined;
  readonly stateAtMs: number;
  readonly reportedAtMs: number;
  /** The id of its open transaction, if that has one. */
  readonly transaction: string | undefined;
  /** The ids of all transactions that hold locks for it, including those of its advisory locks. */
  readonly holders: readonly string[];
  /** The ids of the transactions that it waits for. */
  readonly blockers: readonly string[];
  /** What it waits for. */
  readonly awaited: KeyName | undefined;
  /** The one that it waits for, and if the request has asked for them, those that it holds. */
  readonly locks: readonly LockReport[];
}

/** What a stored key means: `table public.seat`, with `(id)=(1)` unless it is the lock of the whole table. */
export interface KeyName {
  readonly object: string;
  readonly row?: string | undefined;
}

/** `mode` is as in `pg_locks`. A wait for a row is reported as a wait for the transaction that has locked it. */
export type LockReport = { readonly mode: string; readonly isGranted: boolean } & (
  | { readonly type: "relation"; readonly relation: number | undefined }
  | { readonly type: "transactionid"; readonly transaction: string }
  /** `key`: one number, or two with a comma. */
  | { readonly type: "advisory"; readonly key: string }
);

/** The sessions of one node, for metrics. */
export interface SessionCounts {
  readonly states: Readonly<Record<"active" | "idle" | "idle_in_transaction", number>>;
  readonly oldestTransactionMs: number;
  /** Since the node's start. */
  readonly opened: number;
  readonly slowStatements: number;
}

/** Counted by one node since its start. */
export interface DatabaseReport {
  readonly database: number;
  commits: number;
  rollbacks: number;
  sessions: number;
  terminated: number;
}

/** The executions of one normalized statement on one node. */
export interface StatementReport {
  readonly database: number;
  readonly databaseName: string;
  readonly user: string;
  /** A signed 64-bit integer in decimal. */
  readonly id: string;
  readonly query: string;
  calls: number;
  rows: number;
  totalMs: number;
  /** The sum of the squares of the durations. */
  squaresMs: number;
  minMs: number;
  maxMs: number;
}

/** An absent field matches everything. */
export type StatementFilter = { readonly [K in "database" | "user" | "id"]?: StatementReport[K] | undefined };

/** The response to each type of request is a list of these. */
export interface ActivityReports {
  readonly sessions: SessionReport;
  /** The ids of the sessions that were found. */
  readonly signal: number;
  readonly databases: DatabaseReport;
  readonly statements: StatementReport;
  readonly "reset-statements": never;
  readonly relations: RelationCounts;
  readonly "reset-relations": never;
  readonly "refresh-roles": never;
  /** Only the keys that the node can name. */
  readonly keys: { readonly key: string; readonly name: KeyName };
}

/** A request with a `processId` concerns only that session. The sender has checked the user's privileges. */
export type ActivityRequest = { readonly processId?: number | undefined } & (
  | { readonly type: "sessions"; readonly withLocks?: boolean }
  /** `startedAtMs` identifies the session whose owner was checked, because ids are reused. */
  | { readonly type: "signal"; readonly signal: "cancel" | "terminate"; readonly startedAtMs: number }
  | { readonly type: "databases" }
  /** The node responds when it has applied all earlier changes of roles. */
  | { readonly type: "refresh-roles" }
  /** `top`: only this many, with the highest total time. */
  | { readonly type: "statements"; readonly top?: number }
  /** Stored keys in base64. */
  | { readonly type: "keys"; readonly keys: readonly string[] }
  /** A node of cluster version 2 responds to these two with no reports. */
  | { readonly type: "relations"; readonly database: number }
  | { readonly type: "reset-relations"; readonly database: number; readonly relation?: number | undefined }
  | { readonly type: "reset-statements"; readonly filter: StatementFilter }
);

export interface PeerResponse {
  readonly node: number;
  /** Undefined: the node has not responded in time. */
  readonly reports: readonly unknown[] | undefined;
}

/** Sends the request to the other nodes that may have matching sessions. Never fails. */
export type QueryPeers = (request: ActivityRequest, signal: AbortSignal) => Promise<readonly PeerResponse[]>;
