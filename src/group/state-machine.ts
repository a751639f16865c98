/**
 * The state machine that a group replicates. It must be deterministic: `apply` may depend only on the state, the
 * command and the apply point. If a command cannot be executed, `apply` must return a *result* that says so. An
 * exception from `apply` stops the node.
 */
import type { LogIndex, SessionId, Term } from "../base/ids.ts";
import type { SliceMeter, Steps } from "../base/slices.ts";

export interface ApplyPoint {
  readonly index: LogIndex;
  readonly term: Term;
  /** The session that proposed the command, and the command's number in that session. */
  readonly session: SessionId;
  readonly sequence: number;
}

/** An exception of an application's machine during `apply`. It stops the node, but not the application's process. */
export class MachineError extends Error {
  override readonly name = "MachineError";
}

/** Encodes and decodes values: `decode(encode(v))` equals `v`. */
export interface Codec<T> {
  encode(value: T): Uint8Array;
  decode(bytes: Uint8Array): T;
  /** True only if `encode` would produce more than `bytes`. Lets a codec skip encoding very large values. */
  isOver?(value: T, bytes: number): boolean;
}

/** A frozen copy of the state. It is read chunk by chunk while the machine continues. */
export interface MachineSnapshot {
  /**
   * Chunks should have at most 256 KiB, and must have at most 32 MiB. `restore` receives the same chunks. Two
   * snapshots of equal states give equal bytes.
   */
  chunks(): AsyncIterable<Uint8Array>;
  close(): void;
}

export interface StateMachine<Result, Query, QueryResult> {
  /** Executes one committed command. Called in log order, once per command. */
  apply(command: Uint8Array, point: ApplyPoint): Result;
  /**
   * Like `apply`, in slices, for a long-running command; if it returns undefined, `apply` is called. Between slices
   * nothing else is applied, and no checkpoint or snapshot starts, but reads continue: they must see the state before
   * the command. If the state is replaced meanwhile, the remaining slices never run.
   */
  applyInSlices?(command: Uint8Array, point: ApplyPoint, meter: SliceMeter): Steps<Result> | undefined;
  /** Called after the last command of a log entry: the place to publish what the entry changed. */
  entryApplied?(index: LogIndex): void;
  /** Reads the current state. */
  query(query: Query): QueryResult;
  /** Encodes results. They are retained per session, and included in snapshots, until the client has them. */
  readonly results: Codec<Result>;
  snapshot(): MachineSnapshot;
  /** Replaces the whole state by a snapshot's chunks. A failure leaves the state undefined and stops the node. */
  restore(chunks: AsyncIterable<Uint8Array>): Promise<void>;
  /** For machines that keep their state on disk themselves. Without it the group writes `snapshot()` to a file. */
  readonly durable?: DurableState;
}

export interface DurableState {
  /** The `meta` of the last checkpoint, whose state is exactly what is on disk. Undefined: there is none. */
  load(): Promise<Uint8Array | undefined>;
  /**
   * Makes the state as of this call durable, together with `meta`, in one atomic write. Commands that are applied
   * during the write belong to the next checkpoint.
   */
  checkpoint(meta: Uint8Array): Promise<void>;
  /** Bytes that were changed since the last checkpoint and are only in memory. */
  dirtyBytes(): number;
  /**
   * How much new data fits into the machine's own files before they grow. Absent, or 0: new data always needs space on
   * the disk. Called often while the disk has little space.
   */
  reusableBytes?(): number;
  /** How much the files grow if all data is deleted, before space is reclaimed. It is kept free. Default 0. */
  deletionBytes?(): number;
}
