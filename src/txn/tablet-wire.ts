/**
 * The wire format of `tablet-protocol.ts` and of deadlock messages between nodes.
 * Owns    the version at the start of each message, and strict decoding: anything else is a `BytesError`, regardless of
 *         the sender.
 * Leaves  the choice of the tablet and the timeout to the connection; `request-check.ts` checks whether a request makes
 *         sense.
 * Source  RFC 4506, section 4 (no field names on the wire, because both ends know the version; a tag before each
 *         variant).
 *
 * Decoded keys and values are views of the message, which must not change while they are used. Durations lose their
 * fractions: a timeout is rounded up, a heartbeat age down.
 */
import { ByteReader, BytesError, ByteWriter } from "../base/bytes.ts";
import { userAccount } from "../base/ledger.ts";
import { TIMESTAMP_BYTES, TIMESTAMP_ZERO, type Timestamp } from "../base/timestamp.ts";
import { decodeRange, encodeRange } from "../keyspace/key-range.ts";
import type { DeadlockMessage } from "./deadlock.ts";
import { rankOf } from "./lock-strength.ts";
import {
  putFlushResponse,
  putPreparedRuns,
  putRunRequest,
  readFlush,
  readFlushResponse,
  readPreparedRuns,
  readSpanRequest,
} from "./runs/run-wire.ts";
import type {
  LockGrant,
  PartialUnlock,
  Receipt,
  TabletRequest,
  TabletResponse,
  VersionedValue,
  VersionPage,
} from "./tablet-protocol.ts";
import { isLocking, isRead } from "./tablet-protocol.ts";
import { decodeTransactionId, encodeTransactionId } from "./transaction-id.ts";
import {
  putKeys,
  putOptional,
  putRejection,
  putState,
  putTransaction,
  putTransactions,
  putWatchedEnd,
  putWatchedKeys,
  putWork,
  readCount,
  readDecision,
  readFlag,
  readKeys,
  readOptional,
  readRejection,
  readState,
  readStrength,
  readTag,
  readTimestamp,
  readTransaction,
  readTransactions,
  readWatchedKeys,
  readWork,
  withWatchedEnd,
} from "./wire-parts.ts";

const VERSION = 1;
/** In place of the version: the `wait` of the read that follows. */
const WAIT = 0x80;
/** The same for the `terms` of a request for locks. */
const TERMS = 0x81;

// A tag is an index in these lists, so new entries go to the end.

const requestTags = [
  "read",
  "scan",
  "lock",
  "unlock",
  "validate",
  "one-phase-commit",
  "prepare",
  "stage",
  "decide",
  "resolve",
  "forbid",
  "clear-range",
  "inquire",
  "heartbeat",
  "watch",
  "compute",
  "locked-read",
  "overtake",
  "scan-ranges",
  "try-locks",
  "flush",
  "discard",
  "seal-run",
  "resolve-run",
  "prepare-run",
  "mark-prepared",
  "find-prepared",
  "draw",
] as const satisfies readonly TabletRequest["type"][];

const responseTags = [
  "values",
  "rows",
  "locked",
  "lock-rejected",
  "yes",
  "write-too-old",
  "no",
  "decided",
  "prepared",
  "forbidden",
  "state",
  "done",
  "wrong-tablet",
  "unavailable",
  "unknown",
  "changed",
  "computed",
  "locked-values",
  "pages",
  "grants",
  "flushed",
  "exists",
  "prepared-runs",
  "tickets",
  "undecided",
] as const satisfies readonly TabletResponse["type"][];

const messageTags = ["blocked", "probe", "victim"] as const satisfies readonly DeadlockMessage["type"][];
const lockRejections = ["timeout", "exists"] as const;

// Requests

export function encodeRequest(request: TabletRequest): Uint8Array {
  return putRequest(new ByteWriter(requestBytes(request)), request).finish();
}

/** Appends a request to a larger message. `takeRequest` reads it. */
export function putRequest(out: ByteWriter, request: TabletRequest): ByteWriter {
  if (isRead(request) && request.wait !== undefined)
    putTimestamps(out.u8(WAIT).varint(Math.ceil(request.wait.waitMs)), request.wait.ignored);
  if (isLocking(request) && request.terms !== undefined) {
    const { account = "", asOf = TIMESTAMP_ZERO } = request.terms;
    out.u8(TERMS).text(account).u53(asOf);
  }
  out.u8(VERSION).u8(requestTags.indexOf(request.type));
  switch (request.type) {
    case "read":
      putTransaction(out.u53(request.at), request.transaction);
      putKeys(out, request.keys);
      break;
    case "scan":
      putTransaction(out.u53(request.at), request.transaction);
      encodeRange(out, request.range);
      out.varint(request.limit).u8(request.reverse ? 1 : 0);
      break;
    case "scan-ranges":
      putTransaction(out.u53(request.at), request.transaction);
      out
        .varint(request.rowsMax)
        .u8(request.reverse ? 1 : 0)
        .varint(request.scans.length);
      for (const { range, limit } of request.scans) encodeRange(out.varint(limit), range);
      break;
    case "try-locks":
      encodeTransactionId(out, request.transaction);
      out.varint(request.epoch ?? 0).varint(request.locks.length);
      for (const { key, strength } of request.locks) out.bytes(key).u8(rankOf(strength));
      break;
    case "compute":
      putTransaction(out.u53(request.at), request.transaction);
      encodeRange(out, request.range);
      out.varint(request.limit).bytes(request.program);
      break;
    case "lock":
      encodeTransactionId(out, request.transaction);
      out.bytes(request.key).u8(rankOf(request.strength));
      // An infinite wait stays effectively infinite
      out.varint(Math.min(Math.ceil(request.waitMs), Number.MAX_SAFE_INTEGER));
      out.varint(request.epoch ?? 0).u8(request.isArbiter === true ? 1 : 0);
      out.varint(request.turnMs ?? 0);
      break;
    case "locked-read":
      encodeTransactionId(out, request.transaction);
      putOptional(out, request.guard?.key);
      if (request.guard !== undefined) out.bytes(request.guard.value);
      putOptional(out, request.shared);
      out.u8(rankOf(request.strength)).u8(request.needsProof ? 1 : 0);
      putKeys(out.varint(request.epoch ?? 0), request.keys);
      putOptional(out, request.witness?.key);
      if (request.witness !== undefined) out.u53(request.witness.grant);
      break;
    case "unlock":
      encodeTransactionId(out, request.transaction);
      putKeys(out, request.keys);
      putPartialUnlock(out, request.partial);
      break;
    case "overtake":
      encodeTransactionId(out, request.transaction);
      out.bytes(request.key);
      break;
    case "validate":
    case "one-phase-commit":
      encodeTransactionId(out, request.transaction);
      putWork(out.u53(request.at), request.work);
      break;
    case "prepare":
    case "stage":
      encodeTransactionId(out, request.transaction);
      out.varint(request.attempt).u53(request.at).bytes(request.anchor);
      if (request.type === "stage") putKeys(out, request.keys);
      putWork(out, request.work);
      break;
    case "decide":
      encodeTransactionId(out, request.transaction);
      putState(out.bytes(request.anchor), request.decision);
      out.varint(request.ifAttempt === undefined ? 0 : request.ifAttempt + 1);
      break;
    case "resolve":
      encodeTransactionId(out, request.transaction);
      putState(out, request.decision);
      putKeys(out, request.keys);
      break;
    case "clear-range":
      encodeRange(out, request.range);
      out.u53(request.horizon);
      break;
    case "forbid":
      encodeTransactionId(out, request.transaction);
      putKeys(out.varint(request.attempt).u53(request.at), request.keys);
      break;
    case "inquire":
    case "heartbeat":
      encodeTransactionId(out, request.transaction);
      out.bytes(request.anchor);
      break;
    case "watch":
      putWatchedKeys(out.varint(request.watcher), request.keys);
      for (const { to } of request.keys) putWatchedEnd(out, to);
      break;
    case "flush":
    case "discard":
    case "seal-run":
    case "prepare-run":
    case "mark-prepared":
    case "resolve-run":
      putRunRequest(out, request);
      break;
    case "find-prepared":
      encodeRange(out, request.range);
      break;
    case "draw": {
      const { key, count, unused } = request;
      out.bytes(key).varint(count);
      out.u8(unused === undefined ? 0 : 1);
      if (unused !== undefined) out.u53(unused.version).varint(unused.draw).varint(unused.from);
      break;
    }
  }
  if (isRead(request)) out.varint(request.sequence === undefined ? 0 : request.sequence + 1);
  if (request.type === "validate") out.u8(request.isSealed === true ? 1 : 0);
  return out;
}

/** Throws `BytesError`. */
export function decodeRequest(bytes: Uint8Array): TabletRequest {
  const input = new ByteReader(bytes);
  const request = takeRequest(input);
  input.end();
  return request;
}

export function takeRequest(input: ByteReader): TabletRequest {
  const first = input.u8();
  if (first === TERMS) return takeLockingRequest(input);
  if (first !== WAIT) return takePlainRequest(open(input, first));
  const wait = { waitMs: input.varint(), ignored: readList(input, TIMESTAMP_BYTES, readTimestamp) };
  const request = takePlainRequest(open(input));
  if (!isRead(request)) throw new BytesError("only a read has a wait");
  return { ...request, wait };
}

function takeLockingRequest(input: ByteReader): TabletRequest {
  const [name, at] = [input.text(), readTimestamp(input)];
  const terms = { account: name === "" ? undefined : userAccount(name), asOf: at === TIMESTAMP_ZERO ? undefined : at };
  const request = takePlainRequest(open(input));
  if (!isLocking(request)) throw new BytesError("only a request for locks has terms");
  return { ...request, terms };
}

function takePlainRequest(input: ByteReader): TabletRequest {
  const request = readRequest(input, readTag(input, requestTags));
  if (!isRead(request))
    return request.type === "validate" && readFlag(input) ? { ...request, isSealed: true } : request;
  const sequence = input.varint() - 1;
  return sequence < 0 ? request : { ...request, sequence };
}

function readRequest(input: ByteReader, type: TabletRequest["type"]): TabletRequest {
  switch (type) {
    case "read": {
      const at = readTimestamp(input);
      const transaction = readTransaction(input);
      return { type, at, keys: readKeys(input), transaction };
    }
    case "scan": {
      const at = readTimestamp(input);
      const transaction = readTransaction(input);
      const range = decodeRange(input);
      const limit = input.varint();
      return { type, at, range, limit, reverse: readFlag(input), transaction };
    }
    case "scan-ranges": {
      const head = { type, at: readTimestamp(input), transaction: readTransaction(input), rowsMax: input.varint() };
      const reverse = readFlag(input);
      return {
        ...head,
        reverse,
        scans: readList(input, 3, () => ({ limit: input.varint(), range: decodeRange(input) })),
      };
    }
    case "try-locks": {
      const head = { type, transaction: decodeTransactionId(input), ...readEpoch(input) };
      return { ...head, locks: readList(input, 2, () => ({ key: input.bytes(), strength: readStrength(input) })) };
    }
    case "compute": {
      const at = readTimestamp(input);
      const transaction = readTransaction(input);
      const range = decodeRange(input);
      return { type, at, range, limit: input.varint(), program: input.bytes(), transaction };
    }
    case "lock": {
      const transaction = decodeTransactionId(input);
      const key = input.bytes();
      const strength = readStrength(input);
      const request = { type, transaction, key, strength, waitMs: input.varint(), ...readEpoch(input) };
      const [isArbiter, turnMs] = [readFlag(input), input.varint()];
      if (turnMs > 0) return { ...request, ...(isArbiter && { isArbiter }), turnMs };
      return isArbiter ? { ...request, isArbiter } : request;
    }
    case "locked-read": {
      const transaction = decodeTransactionId(input);
      const guarded = readOptional(input);
      const guard = guarded && { key: guarded, value: input.bytes() };
      const shared = readOptional(input);
      const strength = readStrength(input);
      const needsProof = readFlag(input);
      const epoch = readEpoch(input);
      const keys = readKeys(input);
      const key = readOptional(input);
      const witness = key && { key, grant: input.u53() };
      return { type, transaction, guard, shared, keys, strength, witness, needsProof, ...epoch };
    }
    case "unlock":
      return { type, transaction: decodeTransactionId(input), keys: readKeys(input), ...readPartialUnlock(input) };
    case "overtake":
      return { type, transaction: decodeTransactionId(input), key: input.bytes() };
    case "validate":
    case "one-phase-commit": {
      const transaction = decodeTransactionId(input);
      const at = readTimestamp(input);
      return { type, transaction, at, work: readWork(input) };
    }
    case "prepare":
    case "stage": {
      const transaction = decodeTransactionId(input);
      const attempt = input.varint();
      const at = readTimestamp(input);
      const anchor = input.bytes();
      if (type === "prepare") return { type, transaction, attempt, at, anchor, work: readWork(input) };
      const keys = readKeys(input);
      return { type, transaction, attempt, at, anchor, keys, work: readWork(input) };
    }
    case "decide": {
      const transaction = decodeTransactionId(input);
      const anchor = input.bytes();
      const decision = readDecision(input);
      const ifAttempt = input.varint();
      return { type, transaction, anchor, decision, ifAttempt: ifAttempt === 0 ? undefined : ifAttempt - 1 };
    }
    case "resolve": {
      const transaction = decodeTransactionId(input);
      const decision = readDecision(input);
      return { type, transaction, decision, keys: readKeys(input) };
    }
    case "clear-range":
      return { type, range: decodeRange(input), horizon: readTimestamp(input) };
    case "forbid": {
      const transaction = decodeTransactionId(input);
      const attempt = input.varint();
      const at = readTimestamp(input);
      return { type, transaction, attempt, at, keys: readKeys(input) };
    }
    case "inquire":
    case "heartbeat":
      return { type, transaction: decodeTransactionId(input), anchor: input.bytes() };
    case "watch":
      return { type, watcher: input.varint(), keys: readWatchedKeys(input).map((key) => withWatchedEnd(input, key)) };
    case "flush":
      return readFlush(input);
    case "discard":
    case "seal-run":
    case "prepare-run":
    case "mark-prepared":
    case "resolve-run":
      return readSpanRequest(input, type);
    case "find-prepared":
      return { type, range: decodeRange(input) };
    case "draw": {
      const head = { type, key: input.bytes(), count: input.varint() };
      return { ...head, unused: readFlag(input) ? { ...readReceipt(input), from: input.varint() } : undefined };
    }
  }
}

// Responses

/** `prefix`: an optional prefix byte for the transport. */
export function encodeResponse(response: TabletResponse, prefix?: number): Uint8Array {
  const tag = responseTags.indexOf(response.type);
  if (isShort(response))
    return prefix === undefined ? Uint8Array.of(VERSION, tag) : Uint8Array.of(prefix, VERSION, tag);
  const out = new ByteWriter(responseBytes(response));
  if (prefix !== undefined) out.u8(prefix);
  return putResponse(out, response).finish();
}

/** Appends a response to a larger message. `takeResponse` reads it. */
export function putResponse(out: ByteWriter, response: TabletResponse): ByteWriter {
  out.u8(VERSION).u8(responseTags.indexOf(response.type));
  if (isShort(response)) return out;
  switch (response.type) {
    case "values":
      out.varint(response.values.length);
      for (const found of response.values) {
        if (found === undefined) out.varint(0);
        else
          out
            .varint(found.value.length + 1)
            .u53(found.timestamp)
            .raw(found.value);
      }
      break;
    case "rows":
      putPage(out, response);
      break;
    case "pages":
      out.varint(response.pages.length);
      for (const page of response.pages) putPage(out, page);
      break;
    case "grants":
      out.varint(response.grants.length);
      for (const grant of response.grants) putGrant(out, grant);
      break;
    case "computed":
      out.varint(response.rows.length);
      for (const [key, value] of response.rows) out.bytes(key).bytes(value);
      putOptional(out, response.more);
      break;
    case "locked":
      putGrant(out, response);
      break;
    case "locked-values":
      out.u8(response.isProved ? 1 : 0).u8(response.shared === undefined ? 0 : 1);
      if (response.shared !== undefined) putGrant(out, response.shared);
      out.varint(response.rows.length);
      for (const row of response.rows) {
        out.u8(row === undefined ? 0 : 1);
        if (row !== undefined) putGrant(out, row);
      }
      break;
    case "lock-rejected":
      putTransactions(out.u8(lockRejections.indexOf(response.why)), response.holders);
      break;
    case "write-too-old":
      out.u53(response.after);
      break;
    case "no":
      putRejection(out, response.rejection);
      break;
    case "decided":
      putState(out, response.decision);
      break;
    case "state":
      putState(out, response.state);
      out.varint(Math.floor(response.heartbeatAgeMs));
      break;
    case "wrong-tablet":
      encodeRange(out, response.range);
      out.varint(response.epoch);
      break;
    case "unavailable":
      out.text(response.why);
      break;
    case "changed":
      putKeys(out, response.keys);
      break;
    case "flushed":
    case "exists":
      putFlushResponse(out, response);
      break;
    case "prepared-runs":
      putPreparedRuns(out, response.runs);
      break;
    case "undecided":
      putTimestamps(out, response.at);
      break;
    case "tickets":
      putOptional(out.varint((response.first ?? -1) + 1), response.value);
      out.u53(response.receipt.version).varint(response.receipt.draw);
      break;
  }
  return out;
}

type ShortResponse = Extract<TabletResponse, { readonly type: "yes" | "prepared" | "forbidden" | "done" | "unknown" }>;

/** True if the tag is the whole message, as for most commits. A `ByteWriter` would cost more than all the rest. */
function isShort(response: TabletResponse): response is ShortResponse {
  const { type } = response;
  return type === "yes" || type === "done" || type === "prepared" || type === "forbidden" || type === "unknown";
}

/** Throws `BytesError`. */
export function decodeResponse(bytes: Uint8Array): TabletResponse {
  const input = new ByteReader(bytes);
  const response = takeResponse(input);
  input.end();
  return response;
}

export const takeResponse = (input: ByteReader): TabletResponse =>
  readResponse(input, readTag(open(input), responseTags));

function readResponse(input: ByteReader, type: TabletResponse["type"]): TabletResponse {
  switch (type) {
    case "values": {
      const values: (VersionedValue | undefined)[] = [];
      for (let left = readCount(input, 1); left > 0; left--) {
        const length = input.varint();
        values.push(length === 0 ? undefined : { timestamp: readTimestamp(input), value: input.raw(length - 1) });
      }
      return { type, values };
    }
    case "rows":
      return { type, ...readPage(input) };
    case "pages":
      return { type, pages: readList(input, 2, readPage) };
    case "grants":
      return { type, grants: readList(input, TIMESTAMP_BYTES, readGrant) };
    case "computed": {
      const rows: (readonly [Uint8Array, Uint8Array])[] = [];
      for (let left = readCount(input, 2); left > 0; left--) rows.push([input.bytes(), input.bytes()]);
      return { type, rows, more: readOptional(input) };
    }
    case "locked":
      return { type, ...readGrant(input) };
    case "locked-values": {
      const isProved = readFlag(input);
      const shared = readFlag(input) ? readGrant(input) : undefined;
      const rows: (LockGrant | undefined)[] = [];
      for (let left = readCount(input, 1); left > 0; left--) rows.push(readFlag(input) ? readGrant(input) : undefined);
      return { type, shared, rows, isProved };
    }
    case "lock-rejected":
      return { type, why: readTag(input, lockRejections), holders: readTransactions(input) };
    case "write-too-old":
      return { type, after: readTimestamp(input) };
    case "no":
      return { type, rejection: readRejection(input) };
    case "decided":
      return { type, decision: readDecision(input) };
    case "state":
      return { type, state: readState(input), heartbeatAgeMs: input.varint() };
    case "wrong-tablet":
      return { type, range: decodeRange(input), epoch: input.varint() };
    case "unavailable":
      return { type, why: input.text() };
    case "changed":
      return { type, keys: readKeys(input) };
    case "flushed":
    case "exists":
      return readFlushResponse(input, type);
    case "prepared-runs":
      return { type, runs: readPreparedRuns(input) };
    case "undecided":
      return { type, at: readList(input, TIMESTAMP_BYTES, readTimestamp) };
    case "tickets": {
      const first = input.varint() - 1;
      return { type, first: first < 0 ? undefined : first, value: readOptional(input), receipt: readReceipt(input) };
    }
    case "yes":
    case "prepared":
    case "forbidden":
    case "done":
    case "unknown":
      return { type };
  }
}

/** `itemBytes`: the minimum size of an item. */
function readList<T>(input: ByteReader, itemBytes: number, read: (input: ByteReader) => T): readonly T[] {
  const items: T[] = [];
  for (let left = readCount(input, itemBytes); left > 0; left--) items.push(read(input));
  return items;
}

function putTimestamps(out: ByteWriter, timestamps: readonly Timestamp[]): void {
  out.varint(timestamps.length);
  for (const at of timestamps) out.u53(at);
}

function putPage(out: ByteWriter, { rows, more }: VersionPage): void {
  out.varint(rows.length);
  for (const [key, found] of rows) out.bytes(key).u53(found.timestamp).bytes(found.value);
  putOptional(out, more);
}

function readPage(input: ByteReader): VersionPage {
  const rows: (readonly [Uint8Array, VersionedValue])[] = [];
  for (let left = readCount(input, TIMESTAMP_BYTES + 2); left > 0; left--) {
    const key = input.bytes();
    rows.push([key, { timestamp: readTimestamp(input), value: input.bytes() }]);
  }
  return { rows, more: readOptional(input) };
}

function putGrant(out: ByteWriter, { seen, grant, value }: LockGrant): void {
  putOptional(out.u53(seen).u53(grant), value);
}

function readGrant(input: ByteReader): LockGrant {
  return { seen: readTimestamp(input), grant: input.u53(), value: readOptional(input) };
}

const readReceipt = (input: ByteReader): Receipt => ({ version: readTimestamp(input), draw: input.varint() });

function readEpoch(input: ByteReader): { readonly epoch?: number } {
  const epoch = input.varint();
  return epoch === 0 ? {} : { epoch };
}

/** The epoch of a partial unlock is at least 1. */
function putPartialUnlock(out: ByteWriter, partial: PartialUnlock | undefined): void {
  out.varint(partial?.epoch ?? 0);
  if (partial === undefined) return;
  out.u8(partial.keep === undefined ? 0 : 1);
  if (partial.keep !== undefined) out.u8(rankOf(partial.keep));
}

function readPartialUnlock(input: ByteReader): { readonly partial?: PartialUnlock } {
  const epoch = input.varint();
  return epoch === 0 ? {} : { partial: { epoch, keep: input.u8() === 0 ? undefined : readStrength(input) } };
}

// Deadlock probes

export function encodeDeadlockMessage(message: DeadlockMessage): Uint8Array {
  const out = new ByteWriter(128).u8(VERSION).u8(messageTags.indexOf(message.type));
  switch (message.type) {
    case "blocked":
      encodeTransactionId(out, message.transaction);
      putTransactions(out.bytes(message.key).u8(message.isQueued === true ? 1 : 0), message.holders);
      break;
    case "probe":
      putTransactions(out.varint(message.round), message.path);
      encodeTransactionId(out, message.holder);
      putOptional(out.bytes(message.key).u8(rankOf(message.strength)), message.queued?.key);
      if (message.queued !== undefined) encodeTransactionId(out, message.queued.transaction);
      break;
    case "victim":
      encodeTransactionId(out, message.transaction);
      putTransactions(out, message.cycle);
      break;
  }
  return out.finish();
}

/** Throws `BytesError`. */
export function decodeDeadlockMessage(bytes: Uint8Array): DeadlockMessage {
  const input = open(new ByteReader(bytes));
  const message = readMessage(input, readTag(input, messageTags));
  input.end();
  return message;
}

function readMessage(input: ByteReader, type: DeadlockMessage["type"]): DeadlockMessage {
  switch (type) {
    case "blocked": {
      const transaction = decodeTransactionId(input);
      const key = input.bytes();
      const queued = input.u8() === 0 ? {} : { isQueued: true };
      return { type, transaction, key, holders: readTransactions(input), ...queued };
    }
    case "probe": {
      const round = input.varint();
      const path = readTransactions(input);
      const holder = decodeTransactionId(input);
      const probe = { type, round, path, holder, key: input.bytes(), strength: readStrength(input) };
      const key = readOptional(input);
      return key === undefined ? probe : { ...probe, queued: { key, transaction: decodeTransactionId(input) } };
    }
    case "victim":
      return { type, transaction: decodeTransactionId(input), cycle: readTransactions(input) };
  }
}

function open(input: ByteReader, version: number = input.u8()): ByteReader {
  if (version !== VERSION) throw new BytesError("the message has another version");
  return input;
}

// Initial buffer sizes that fit most messages, because growing a buffer copies it

function requestBytes(request: TabletRequest): number {
  let size = 64;
  if ("anchor" in request) size += request.anchor.length;
  if (request.type === "watch") for (const { key, to } of request.keys) size += key.length + (to?.length ?? 0) + 12;
  else if ("keys" in request) for (const key of request.keys) size += key.length + 2;
  if (request.type === "locked-read") size += 64 + (request.guard?.value.length ?? 0);
  if (request.type === "scan-ranges") size += 48 * request.scans.length;
  if (request.type === "flush") size += request.segment.length;
  if (request.type === "try-locks") size += 24 * request.locks.length;
  if (!("work" in request)) return size;
  const { writes, locks, absent, reads } = request.work;
  size += 64 * (locks.length + absent.length + reads.length);
  for (const { key, value } of writes) size += key.length + 8 + (value?.length ?? 0);
  return size;
}

function responseBytes(response: TabletResponse): number {
  let size = 32;
  if (response.type === "values") for (const found of response.values) size += 16 + (found?.value.length ?? 0);
  if (response.type === "rows") size += pageBytes(response);
  if (response.type === "pages") for (const page of response.pages) size += pageBytes(page);
  if (response.type === "grants") for (const { value } of response.grants) size += 20 + (value?.length ?? 0);
  if (response.type === "computed") for (const [key, value] of response.rows) size += 8 + key.length + value.length;
  if (response.type === "locked") size += response.value?.length ?? 0;
  if (response.type === "locked-values") for (const row of response.rows) size += 20 + (row?.value?.length ?? 0);
  return size;
}

function pageBytes({ rows }: VersionPage): number {
  let size = 4;
  for (const [key, { value }] of rows) size += 20 + key.length + value.length;
  return size;
}
