/**
 * The wire format of remote transaction calls, between a client in another process and the node that runs its
 * transactions.
 * Owns    the encoding of a call and of a response, each prefixed with the version. Decoding is strict: truncated,
 *         trailing or unknown bytes are a `BytesError`.
 * Leaves  the meaning of the calls to `txn/transaction-service.ts`, retries to `transaction-sessions.ts` and
 *         `remote-transactions.ts`.
 * Source  RFC 4506, section 4 (no field names on the wire, because both sides know the version; a tag before each
 *         variant).
 *
 * Decoded keys and values are views of the message, not copies.
 */
import * as c from "../../base/codec.ts";
import { AlthingError } from "../../base/errors.ts";
import { keyRange } from "../../keyspace/key-range.ts";
import type {
  KeyWatchCall,
  PlainTransactionOptions,
  PlainWrite,
  ReadBefore,
  StepResult,
  TransactionOutcome,
  TransactionStep,
  WriteStatement,
} from "../../txn/transaction-service.ts";
import { rows, strength, transactions, watchedKeys } from "../../txn/wire-parts.ts";

export type CallAction =
  | { readonly type: "run"; readonly writes: readonly PlainWrite[]; readonly step: TransactionStep }
  | { readonly type: "commit"; readonly writes: readonly PlainWrite[] }
  /** A whole transaction that writes nothing and takes no lock. */
  | { readonly type: "read"; readonly step: TransactionStep }
  /** `TransactionService.watch`, with the number 1. It belongs to no transaction. */
  | ({ readonly type: "watch" } & KeyWatchCall)
  /** The client is alive and still needs the transaction. */
  | { readonly type: "heartbeat" }
  | { readonly type: "abort" };

export interface TransactionCall {
  /** `HANDLE_BYTES` random bytes that the client chose for the transaction. */
  readonly handle: Uint8Array;
  /** The calls of a transaction are numbered from 1. `heartbeat` and `abort` have the number 0. */
  readonly number: number;
  /** The call was sent before, and may have been executed. */
  readonly isRetry: boolean;
  /** Identical in each call; the first one begins the transaction. `readBefore` is sent only with a commit. */
  readonly options: PlainTransactionOptions;
  readonly action: CallAction;
}

export type CallResponse =
  | { readonly type: "result"; readonly result: StepResult }
  | { readonly type: "outcome"; readonly outcome: TransactionOutcome }
  | { readonly type: "changed"; readonly keys: readonly Uint8Array[] | undefined }
  /** The response to `heartbeat` and `abort`. */
  | { readonly type: "acknowledged" };

export const HANDLE_BYTES = 16;
const VERSION = 1;
/** The limit on the values in one response: the upper bound of `limits.transactionBytesMax`, so any value fits. */
export const READ_BYTES_MAX: number = 30 * 1024 * 1024;
/** A key can be one byte on the wire, and takes about a hundred in memory. */
export const CALL_KEYS_MAX = 1_000_000;

type RunStep = c.Variant<TransactionStep, "ingest" | "undo-writes">;
export const isRunStep = (step: TransactionStep): step is RunStep =>
  step.type === "ingest" || step.type === "undo-writes";

function checkKeyCount(count: number): void {
  if (count <= CALL_KEYS_MAX) return;
  const why = `it has ${count} keys, and at most ${CALL_KEYS_MAX} are allowed; split it`;
  throw new AlthingError("REQUEST_TOO_LARGE", `Cannot execute the call: ${why}`);
}

const keys = c.list(c.bytes, checkKeyCount);
const writes = c.list(
  c.struct<PlainWrite>({ key: c.bytes, value: c.optionalBytes, ...c.unsent("strength", "isNew") }),
  checkKeyCount,
);
/** Rounded up to whole milliseconds. Infinity becomes the largest number. */
const waitMs = c.optionalVarint.map<number | undefined>(
  (ms) => (ms === undefined ? ms : Math.min(Math.ceil(ms), Number.MAX_SAFE_INTEGER - 1)),
  (ms) => ms,
);
const locking = c.spread(
  c.optionalStruct<Locking>({ lock: c.optional(strength), waitMs }).map<Locking>(
    (step) => (step.lock === undefined ? undefined : step),
    (found) => found ?? {},
  ),
  "lock",
  "waitMs",
);
type Locking = Pick<c.Variant<TransactionStep, "read">, "lock" | "waitMs">;

const writeStatement = c.struct<WriteStatement>({
  strength: c.oneOf([undefined, "update", "no-key-update"]),
  ...c.marks("locks", "ifAbsent"),
  key: c.bytes,
  value: c.optionalBytes,
  ...c.unsent("isNew"),
});

/** SQL runs in the process of its gateway, so its steps, their options and their results need no encoding. */
type SentStep =
  | c.Variant<TransactionStep, "read" | "scan" | "lock" | "write" | "savepoint" | "release" | "roll-back-to">
  | (Omit<c.Variant<TransactionStep, "read">, "type"> & { readonly type: "read-at" });
type SentResult = Exclude<StepResult, { readonly type: "row-locks" | "computed" | "declined" | "ingested" | "pages" }>;
const limits = c.unsent("bytesMax", "undecidedMs", "skipsUndecided");
const read = { ...locking, keys, ...limits, ...c.unsent("written", "isLatest", "unlocksIfFound", "isIfFree") };
const at = c.nonZero(c.timestamp);

const step = c
  .union<SentStep>({
    read: { ...read, ...c.unsent("at") },
    scan: {
      ...locking,
      range: keyRange,
      reverse: c.flag,
      limit: c.varint,
      at,
      ...limits,
      ...c.unsent("written", "isLatest", "withTimestamps"),
    },
    lock: { strength, waitMs, keys, ...limits, ...c.unsent("isIfFree", "turnMs") },
    write: { writes: c.list(writeStatement, checkKeyCount), ...limits, ...c.unsent("waitMs") },
    savepoint: { number: c.varint },
    release: { number: c.varint },
    "roll-back-to": { number: c.varint },
    "read-at": { at: c.timestamp as typeof at, ...read }, // it has this tag only with a timestamp
  })
  .map<TransactionStep>(
    // `union` asserts that a step is one of these.
    (given) => (given.type === "read" && given.at !== undefined ? { ...given, type: "read-at" } : (given as SentStep)),
    (sent) => (sent.type === "read-at" ? { ...sent, type: "read" } : sent),
  );

/** A call as it is sent: the option `readBefore` is part of a commit. */
interface SentCall extends Omit<TransactionCall, "action"> {
  readonly action:
    | CallAction
    | { readonly type: "commit-read-before"; readonly writes: readonly PlainWrite[]; readonly readBefore: ReadBefore };
}

const sentCall = c.struct<SentCall>({
  handle: c.fixed(HANDLE_BYTES),
  number: c.varint,
  isRetry: c.flag,
  options: c.struct({
    level: c.oneOf(["serializable", "repeatable-read", "read-committed"]),
    lockMs: waitMs,
    ...c.unsent("isSingleRead", "commitMs", "hasOwnTimestamp", "readBefore"),
  }),
  action: c.union({
    run: { writes, step },
    commit: { writes },
    heartbeat: {},
    abort: {},
    read: { step },
    watch: { watcher: c.varint, keys: watchedKeys },
    "commit-read-before": { writes, readBefore: c.struct({ at: c.timestamp, keys }) },
  }),
});
const transactionCall = c
  .versioned(VERSION, sentCall)
  .check(
    ({ action, number }) => (action.type === "heartbeat" || action.type === "abort") === (number === 0),
    "a call without its number, or a heartbeat with one",
  );

export function encodeCall(call: TransactionCall): Uint8Array {
  const [{ action }, { readBefore }] = [call, call.options];
  if (action.type !== "commit" || readBefore === undefined) return transactionCall.encode(call);
  return transactionCall.encode({ ...call, action: { ...action, type: "commit-read-before", readBefore } });
}

/** Throws `BytesError`, or AlthingError REQUEST_TOO_LARGE. */
export function decodeCall(bytes: Uint8Array): TransactionCall {
  const { handle, number, isRetry, options, action } = transactionCall.decode(bytes);
  if (action.type !== "commit-read-before") return { handle, number, isRetry, options, action };
  const { writes, readBefore } = action;
  return { handle, number, isRetry, options: { ...options, readBefore }, action: { type: "commit", writes } };
}

const outcome = c.union<TransactionOutcome>({
  committed: { at: c.timestamp },
  retry: {
    why: c.oneOf(["changed", "intent", "forbidden", "contention", "unavailable", "disk-full"]),
    ...c.unsent("isDuplicate"),
  },
  aborted: {
    why: c.union({
      deadlock: { with: transactions },
      "lock-timeout": { holders: transactions },
      "statement-timeout": {},
      rollback: {},
    }),
  },
  unknown: {},
});

const result = c.union<SentResult>({
  values: { at, values: c.list(c.optionalBytes), ...c.unsent("written") },
  rows: { at: c.timestamp, isTruncated: c.mark, rows, ...c.unsent("written", "timestamps") },
  locked: {},
  written: {},
  exists: { key: c.bytes },
  rejected: { why: c.text },
  failed: { isRecoverable: c.flag, outcome },
  done: {},
}) as c.Codec<StepResult>; // `union` asserts that a result is one of these

const callResponse = c.versioned(
  VERSION,
  c.union<CallResponse>({
    result: { result },
    outcome: { outcome },
    acknowledged: {},
    changed: { keys: c.optional(c.list(c.bytes)) },
  }),
);

export const encodeCallResponse = (response: CallResponse): Uint8Array => callResponse.encode(response);
/** Throws `BytesError`. */
export const decodeCallResponse = (bytes: Uint8Array): CallResponse => callResponse.decode(bytes);
