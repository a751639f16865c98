/**
 * What the functions and views of the schema `althing` need from sagas (design/sagas.md#sagas-and-sql). Types only: the
 * node implements `SqlSagas`, and SQL gives it access to the rows of a transaction.
 */
import type { Principal } from "../../access/principal.ts";
import type { KeyRange } from "../../keyspace/key-range.ts";
import type { StatementReads, StoredRow, StoredValues } from "../storage/statement-reads.ts";

/** Methods fail with AlthingError, or with the SqlError of a read. */
export interface SqlSagas {
  /** Resolves with the id of the run. */
  start(call: SagaCall, request: StartRequest): Promise<string>;
  /** Resolves with the reason if the run cannot receive the message. */
  send(call: SagaCall, request: MessageRequest): Promise<string | undefined>;
  /** Resolves with the record of a step that has committed. Otherwise `endStep` has to precede the commit. */
  beginStep(call: SagaCall, step: StepRequest): Promise<string | undefined>;
  endStep(call: SagaCall, step: StepRequest, record: string, row?: EntryRow): void;
  /** For one statement. */
  views(client: SagaClient, reads: Pick<StatementReads, "get" | "scan">, warn: (message: string) => void): RunViews;
}

export interface SagaClient {
  /** Undefined: the node itself. */
  readonly principal: Principal | undefined;
  /** The current user, if it is another one and not a superuser. It needs each permission too. */
  readonly role: string | undefined;
}

/** The transaction in which a function is called. */
export interface SagaCall extends SagaClient {
  /** The current user. */
  readonly user: string;
  /** Identifies the run, if the transaction is one of its steps. */
  readonly origin: string | undefined;
  /** The names of the sagas that the user of the call may start by GRANT. Later results reflect a REVOKE. */
  grantedSagas(): readonly string[];
  /** Reads the newest values, and locks nothing. */
  read(keys: readonly Uint8Array[]): Promise<StoredValues>;
  /** Waits for transactions that write these keys, and reads them. They stay locked if none has a value. */
  reserve(keys: readonly Uint8Array[]): Promise<StoredValues>;
  /** Locks the keys for update, existing or not, and reads their newest values. `onTrust`: as in `CommitRows.lock`. */
  lock(keys: readonly Uint8Array[], onTrust?: boolean): Promise<StoredValues>;
  /** A write that `defer` has added, unless it was rolled back. */
  deferred(name: string): DeferredWrite | undefined;
  defer(write: DeferredWrite): void;
}

/** A change of the journal that is made when the transaction commits. */
export interface DeferredWrite {
  /** Unique in its transaction. */
  readonly name: string;
  /** Writes are applied in the order of this string, and otherwise in call order. So they lock rows in one order. */
  readonly order: string;
  /** The approximate memory that it holds. */
  readonly bytes: number;
  apply(rows: CommitRows): Promise<void>;
}

/** The rows of a transaction that is about to commit. Reads return the newest values, including its own writes. */
export interface CommitRows {
  /** `onTrust`: only the commit confirms the values. They may decide what is written, but must cause no error. */
  lock(keys: readonly Uint8Array[], strength: "update" | "share", onTrust?: boolean): Promise<StoredValues>;
  scan(range: KeyRange, isReversed: boolean, limit: number): AsyncIterable<readonly StoredRow[]>;
  /** `isShared`: other transactions may write the key too, so it is locked first. */
  write(key: Uint8Array, value: Uint8Array | undefined, isShared: boolean): void;
  afterCommit(callback: () => void): void;
}

interface InNamespace {
  readonly namespace: string | undefined;
}

export interface StartRequest extends InNamespace {
  readonly saga: string;
  readonly version: number | undefined;
  /** JSON. */
  readonly input: string | undefined;
  /** The input comes from an engine, which has validated it and encoded it for the journal. */
  readonly isEncoded: boolean;
  /** The W3C trace context of the caller. */
  readonly traceparent: string | undefined;
  readonly id: string | undefined;
  readonly queue: string | undefined;
  readonly key: string | undefined;
  readonly priority: number | undefined;
  readonly delayMs: number | undefined;
  /** In milliseconds since 1970. */
  readonly startAt: number | undefined;
}

export interface MessageRequest extends InNamespace {
  readonly type: "signal" | "cancel";
  readonly run: string;
  /** The name of the signal, or the reason. */
  readonly name: string;
  /** JSON. */
  readonly data: string | undefined;
  readonly id: string | undefined;
}

export interface StepRequest extends InNamespace {
  readonly worker: string;
  readonly run: string;
  readonly path: string;
}

/** Journal entries that commit with a step. `from`: the number of the first. */
export interface EntryRow {
  readonly from: number;
  readonly entries: string;
}

/** By column name. A `jsonb` column has JSON, and a `timestamptz` column has milliseconds since 1970. */
export type ViewRow = Readonly<Record<string, string | number | undefined>>;

export interface ViewRequest extends InNamespace {
  readonly run: string | undefined;
  /** The columns that the statement reads. Others may be missing. */
  readonly columns: ReadonlySet<string>;
}

/** Each method yields pages of a bounded size, without the runs that the client may not read. */
export interface RunViews {
  runs(request: ViewRequest): AsyncIterable<readonly ViewRow[]>;
  steps(request: ViewRequest): AsyncIterable<readonly ViewRow[]>;
}
