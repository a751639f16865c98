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
import { assert } from "../../base/assert.ts";
import { ByteReader, BytesError, ByteWriter } from "../../base/bytes.ts";
import { AlthingError } from "../../base/errors.ts";
import { TIMESTAMP_ZERO } from "../../base/timestamp.ts";
import { decodeRange, encodeRange } from "../../keyspace/key-range.ts";
import { rankOf } from "../../txn/lock-strength.ts";
import type { LockStrength, Write } from "../../txn/tablet-protocol.ts";
import type {
  AbortReason,
  IsolationLevel,
  KeyWatchCall,
  PlainTransactionOptions,
  PlainWrite,
  RetryReason,
  StepResult,
  TransactionOutcome,
  TransactionStep,
  WriteStatement,
} from "../../txn/transaction-service.ts";
import {
  putKeys,
  putOptional,
  putTransactions,
  putWatchedKeys,
  readCount,
  readFlag,
  readKeys,
  readOptional,
  readStrength,
  readTag,
  readTimestamp,
  readTransactions,
  readWatchedKeys,
} from "../../txn/wire-parts.ts";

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

// A tag on the wire is an index into one of these lists, so new names must be appended.

const actions = [
  "run",
  "commit",
  "heartbeat",
  "abort",
  "read",
  "watch",
  "commit-read-before",
] as const satisfies readonly (CallAction["type"] | "commit-read-before")[];
const levels = ["serializable", "repeatable-read", "read-committed"] as const satisfies readonly IsolationLevel[];
const steps = [
  "read",
  "scan",
  "lock",
  "write",
  "savepoint",
  "release",
  "roll-back-to",
  "read-at",
] as const satisfies readonly (TransactionStep["type"] | "read-at")[];
/** SQL statements run in the same process as their gateway, and need no encoding. */
type LocalStep =
  | Extract<TransactionStep, { readonly type: "lease" | "lock-rows" | "locked-read" | "compute" | "scan-ranges" }>
  | RunStep;
type LocalResult = Extract<StepResult, { readonly type: "row-locks" | "computed" | "declined" | "ingested" | "pages" }>;
type RunStep = Extract<TransactionStep, { readonly type: "ingest" | "undo-writes" }>;
export const isRunStep = (step: TransactionStep): step is RunStep =>
  step.type === "ingest" || step.type === "undo-writes";
const responses = ["result", "outcome", "acknowledged", "changed"] as const satisfies readonly CallResponse["type"][];
const results = [
  "values",
  "rows",
  "locked",
  "written",
  "exists",
  "rejected",
  "failed",
  "done",
] as const satisfies readonly StepResult["type"][];
const outcomes = ["committed", "retry", "aborted", "unknown"] as const satisfies readonly TransactionOutcome["type"][];
const retries = [
  "changed",
  "intent",
  "forbidden",
  "contention",
  "unavailable",
  "disk-full",
] as const satisfies readonly RetryReason[];
const aborts = [
  "deadlock",
  "lock-timeout",
  "statement-timeout",
  "rollback",
] as const satisfies readonly AbortReason["type"][];
const writeStrengths = ["update", "no-key-update"] as const satisfies readonly Write["strength"][];

// Calls

export function encodeCall({ handle, number, isRetry, options, action }: TransactionCall): Uint8Array {
  const out = new ByteWriter()
    .u8(VERSION)
    .raw(handle)
    .varint(number)
    .u8(isRetry ? 1 : 0);
  putWait(out.u8(levels.indexOf(options.level)), options.lockMs);
  const { readBefore } = options;
  const hasRead = action.type === "commit" && readBefore !== undefined;
  out.u8(actions.indexOf(hasRead ? "commit-read-before" : action.type));
  if (action.type === "run" || action.type === "commit") putWrites(out, action.writes);
  if (action.type === "run" || action.type === "read") putStep(out, action.step);
  if (action.type === "watch") putWatchedKeys(out.varint(action.watcher), action.keys);
  if (hasRead) putKeys(out.u53(readBefore.at), readBefore.keys);
  return out.finish();
}

/** Throws `BytesError`, or AlthingError REQUEST_TOO_LARGE. */
export function decodeCall(bytes: Uint8Array): TransactionCall {
  const input = open(bytes);
  const handle = input.raw(HANDLE_BYTES);
  const number = input.varint();
  const isRetry = readFlag(input);
  const level = readTag(input, levels);
  const lockMs = readWait(input);
  const type = readTag(input, actions);
  const action = readAction(type, input);
  const readBefore =
    type === "commit-read-before" ? { readBefore: { at: readTimestamp(input), keys: readCallKeys(input) } } : {};
  const options = { level, ...(lockMs === undefined ? {} : { lockMs }), ...readBefore };
  input.end();
  const isNumbered = action.type !== "heartbeat" && action.type !== "abort";
  if (isNumbered !== number > 0) throw new BytesError("a call without its number, or a heartbeat with one");
  return { handle, number, isRetry, options, action };
}

function readAction(type: (typeof actions)[number], input: ByteReader): CallAction {
  switch (type) {
    case "run": {
      const writes = readWrites(input);
      return { type, writes, step: readStep(input) };
    }
    case "commit":
    case "commit-read-before":
      return { type: "commit", writes: readWrites(input) };
    case "read":
      return { type, step: readStep(input) };
    case "watch":
      return { type, watcher: input.varint(), keys: readWatchedKeys(input) };
    case "heartbeat":
    case "abort":
      return { type };
  }
}

function readKeyCount(input: ByteReader, bytesMin: number): number {
  const count = readCount(input, bytesMin);
  if (count <= CALL_KEYS_MAX) return count;
  const why = `it has ${count} keys, and at most ${CALL_KEYS_MAX} are allowed; split it`;
  throw new AlthingError("REQUEST_TOO_LARGE", `Cannot execute the call: ${why}`);
}

const readCallKeys = (input: ByteReader): readonly Uint8Array[] => readKeys(input, readKeyCount(input, 1));

function putWrites(out: ByteWriter, writes: readonly PlainWrite[]): void {
  out.varint(writes.length);
  for (const { key, value } of writes) putOptional(out.bytes(key), value);
}

function readWrites(input: ByteReader): readonly PlainWrite[] {
  const writes: PlainWrite[] = [];
  for (let left = readKeyCount(input, 2); left > 0; left--) {
    const key = input.bytes();
    writes.push({ key, value: readOptional(input) });
  }
  return writes;
}

function putStep(out: ByteWriter, step: TransactionStep): void {
  assert(!isLocal(step), "SQL's steps stay in the process of the gateway", { type: step.type });
  const isReadAt = step.type === "read" && step.at !== undefined;
  out.u8(steps.indexOf(isReadAt ? "read-at" : step.type));
  switch (step.type) {
    case "read":
      if (step.at !== undefined) out.u53(step.at);
      putLocking(out, step);
      putKeys(out, step.keys);
      break;
    case "scan":
      putLocking(out, step);
      encodeRange(out, step.range);
      out
        .u8(step.reverse ? 1 : 0)
        .varint(step.limit)
        .u53(step.at ?? TIMESTAMP_ZERO);
      break;
    case "lock":
      putWait(out.u8(rankOf(step.strength)), step.waitMs);
      putKeys(out, step.keys);
      break;
    case "write":
      out.varint(step.writes.length);
      for (const { key, value, strength, locks, ifAbsent } of step.writes) {
        out
          .u8(strength === undefined ? 0 : 1 + writeStrengths.indexOf(strength))
          .u8((locks === true ? 1 : 0) + (ifAbsent === true ? 2 : 0));
        putOptional(out.bytes(key), value);
      }
      break;
    case "savepoint":
    case "release":
    case "roll-back-to":
      out.varint(step.number);
      break;
  }
}

const isLocal = (step: TransactionStep): step is LocalStep =>
  isRunStep(step) ||
  step.type === "lease" ||
  step.type === "lock-rows" ||
  step.type === "locked-read" ||
  step.type === "compute" ||
  step.type === "scan-ranges";

function readStep(input: ByteReader): TransactionStep {
  const type = readTag(input, steps);
  switch (type) {
    case "read":
    case "read-at": {
      const snapshot = type === "read" ? {} : { at: readTimestamp(input) };
      const locking = readLocking(input);
      return { type: "read", keys: readCallKeys(input), ...locking, ...snapshot };
    }
    case "scan": {
      const locking = readLocking(input);
      const range = decodeRange(input);
      const reverse = readFlag(input);
      const limit = input.varint();
      const at = readTimestamp(input);
      return { type, range, reverse, limit, ...(at === TIMESTAMP_ZERO ? {} : { at }), ...locking };
    }
    case "lock": {
      const strength = readStrength(input);
      const waitMs = readWait(input);
      return { type, keys: readCallKeys(input), strength, ...(waitMs === undefined ? {} : { waitMs }) };
    }
    case "write": {
      const writes: WriteStatement[] = [];
      for (let left = readKeyCount(input, 4); left > 0; left--) writes.push(readWrite(input));
      return { type, writes };
    }
    case "savepoint":
    case "release":
    case "roll-back-to":
      return { type, number: input.varint() };
  }
}

function readWrite(input: ByteReader): WriteStatement {
  const tag = input.u8();
  const strength = writeStrengths[tag - 1];
  if (tag > writeStrengths.length) throw new BytesError("an unknown strength of a write");
  const flags = input.u8();
  if (flags > 3) throw new BytesError("a write with unknown flags");
  const key = input.bytes();
  const value = readOptional(input);
  return {
    key,
    value,
    ...(strength === undefined ? {} : { strength }),
    ...((flags & 1) === 0 ? {} : { locks: true }),
    ...((flags & 2) === 0 ? {} : { ifAbsent: true }),
  };
}

interface Locking {
  readonly lock?: LockStrength;
  readonly waitMs?: number;
}

function putLocking(out: ByteWriter, { lock, waitMs }: Locking): void {
  if (lock === undefined) out.u8(0);
  else putWait(out.u8(1).u8(rankOf(lock)), waitMs);
}

function readLocking(input: ByteReader): Locking {
  if (!readFlag(input)) return {};
  const lock = readStrength(input);
  const waitMs = readWait(input);
  return waitMs === undefined ? { lock } : { lock, waitMs };
}

/** Rounds up to whole milliseconds. 0 encodes undefined. Infinity becomes the largest number. */
function putWait(out: ByteWriter, waitMs: number | undefined): void {
  out.varint(waitMs === undefined ? 0 : Math.min(Math.ceil(waitMs) + 1, Number.MAX_SAFE_INTEGER));
}

function readWait(input: ByteReader): number | undefined {
  const coded = input.varint();
  return coded === 0 ? undefined : coded - 1;
}

// Responses

export function encodeCallResponse(response: CallResponse): Uint8Array {
  const out = new ByteWriter().u8(VERSION).u8(responses.indexOf(response.type));
  if (response.type === "result") putResult(out, response.result);
  if (response.type === "outcome") putOutcome(out, response.outcome);
  if (response.type === "changed") {
    out.u8(response.keys === undefined ? 0 : 1);
    if (response.keys !== undefined) putKeys(out, response.keys);
  }
  return out.finish();
}

/** Throws `BytesError`. */
export function decodeCallResponse(bytes: Uint8Array): CallResponse {
  const input = open(bytes);
  const response = readResponse(input);
  input.end();
  return response;
}

function readResponse(input: ByteReader): CallResponse {
  const type = readTag(input, responses);
  switch (type) {
    case "result":
      return { type, result: readResult(input) };
    case "outcome":
      return { type, outcome: readOutcome(input) };
    case "changed":
      return { type, keys: readFlag(input) ? readKeys(input) : undefined };
    case "acknowledged":
      return { type };
  }
}

function putResult(out: ByteWriter, result: StepResult): void {
  assert(!isLocalResult(result), "only SQL's steps have this result");
  out.u8(results.indexOf(result.type));
  switch (result.type) {
    case "values":
      out.u53(result.at ?? TIMESTAMP_ZERO).varint(result.values.length);
      for (const value of result.values) putOptional(out, value);
      break;
    case "rows":
      out
        .u53(result.at)
        .u8(result.isTruncated === true ? 1 : 0)
        .varint(result.rows.length);
      for (const [key, value] of result.rows) out.bytes(key).bytes(value);
      break;
    case "exists":
      out.bytes(result.key);
      break;
    case "rejected":
      out.text(result.why);
      break;
    case "failed":
      putOutcome(out.u8(result.isRecoverable ? 1 : 0), result.outcome);
      break;
    case "locked":
    case "written":
    case "done":
      break;
  }
}

const isLocalResult = (result: StepResult): result is LocalResult =>
  result.type === "row-locks" ||
  result.type === "computed" ||
  result.type === "declined" ||
  result.type === "ingested" ||
  result.type === "pages";

function readResult(input: ByteReader): StepResult {
  const type = readTag(input, results);
  switch (type) {
    case "values": {
      const at = readTimestamp(input);
      const values: (Uint8Array | undefined)[] = [];
      for (let left = readCount(input, 1); left > 0; left--) values.push(readOptional(input));
      return at === TIMESTAMP_ZERO ? { type, values } : { type, values, at };
    }
    case "rows": {
      const at = readTimestamp(input);
      const isTruncated = readFlag(input);
      const rows: (readonly [Uint8Array, Uint8Array])[] = [];
      for (let left = readCount(input, 2); left > 0; left--) rows.push([input.bytes(), input.bytes()]);
      return isTruncated ? { type, rows, at, isTruncated } : { type, rows, at };
    }
    case "exists":
      return { type, key: input.bytes() };
    case "rejected":
      return { type, why: input.text() };
    case "failed": {
      const isRecoverable = readFlag(input);
      return { type, outcome: readOutcome(input), isRecoverable };
    }
    case "locked":
    case "written":
    case "done":
      return { type };
  }
}

function putOutcome(out: ByteWriter, outcome: TransactionOutcome): void {
  out.u8(outcomes.indexOf(outcome.type));
  switch (outcome.type) {
    case "committed":
      out.u53(outcome.at);
      break;
    case "retry":
      out.u8(retries.indexOf(outcome.why));
      break;
    case "aborted":
      out.u8(aborts.indexOf(outcome.why.type));
      if (outcome.why.type === "deadlock") putTransactions(out, outcome.why.with);
      if (outcome.why.type === "lock-timeout") putTransactions(out, outcome.why.holders);
      break;
    case "unknown":
      break;
  }
}

function readOutcome(input: ByteReader): TransactionOutcome {
  const type = readTag(input, outcomes);
  switch (type) {
    case "committed":
      return { type, at: readTimestamp(input) };
    case "retry":
      return { type, why: readTag(input, retries) };
    case "aborted":
      return { type, why: readAbort(input) };
    case "unknown":
      return { type };
  }
}

function readAbort(input: ByteReader): AbortReason {
  const type = readTag(input, aborts);
  if (type === "deadlock") return { type, with: readTransactions(input) };
  return type === "lock-timeout" ? { type, holders: readTransactions(input) } : { type };
}

function open(bytes: Uint8Array): ByteReader {
  const input = new ByteReader(bytes);
  const version = input.u8();
  if (version !== VERSION)
    throw new BytesError(`version ${version} of the transaction calls, and this node supports version ${VERSION}`);
  return input;
}
