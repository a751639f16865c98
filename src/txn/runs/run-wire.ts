/**
 * The encoding of `RunRequest` and `FlushResponse`, for messages and log entries. The callers write the type.
 * Source  RFC 4506, section 4, as in `tablet-wire.ts`. Decoded bytes are views. Reading throws `BytesError`.
 */
import type { ByteReader, ByteWriter } from "../../base/bytes.ts";
import { decodeRange, encodeRange } from "../../keyspace/key-range.ts";
import type { Discard, FlushRequest, FlushResponse, PreparedRun, RunRequest } from "../tablet-protocol.ts";
import { decodeTransactionId, encodeTransactionId, TRANSACTION_ID_BYTES } from "../transaction-id.ts";
import {
  putKeys,
  putOptional,
  putPrepared,
  putRanges,
  putState,
  readCount,
  readDecision,
  readFlag,
  readKeys,
  readOptional,
  readPrepared,
  readRanges,
  readTimestamp,
} from "../wire-parts.ts";

export function putRunRequest(out: ByteWriter, request: RunRequest): void {
  encodeTransactionId(out, request.transaction);
  if (request.type === "flush") {
    out.varint(request.attempt).bytes(request.anchor).varint(request.firstSequence).u53(request.since);
    out.u8(Number(request.reportsChanged)).u8(Number(request.addsData)).bytes(request.segment);
    return;
  }
  encodeRange(out, request.range);
  if (request.type === "resolve-run") return putState(out, request.decision);
  if (request.type === "mark-prepared") return putPrepared(out, request.record);
  out.varint(request.attempt);
  if (request.type === "seal-run") return;
  if (request.type === "prepare-run") {
    const { anchor, snapshot, protects, reads } = request;
    putRanges(out.bytes(anchor).u53(snapshot), protects);
    return putRanges(out, reads);
  }
  out.varint(request.discards.length);
  for (const { from, to, keepsLocks } of request.discards) out.varint(from).varint(to).u8(Number(keepsLocks));
}

export function readFlush(input: ByteReader): FlushRequest {
  return {
    type: "flush",
    transaction: decodeTransactionId(input),
    attempt: input.varint(),
    anchor: input.bytes(),
    firstSequence: input.varint(),
    since: readTimestamp(input),
    reportsChanged: readFlag(input),
    addsData: readFlag(input),
    segment: input.bytes(),
  };
}

export function readSpanRequest(
  input: ByteReader,
  type: Exclude<RunRequest["type"], "flush">,
): Exclude<RunRequest, FlushRequest> {
  const transaction = decodeTransactionId(input);
  const range = decodeRange(input);
  if (type === "resolve-run") return { type, transaction, range, decision: readDecision(input) };
  if (type === "mark-prepared") return { type, transaction, range, record: readPrepared(input) };
  const attempt = input.varint();
  if (type === "prepare-run") {
    const [anchor, snapshot] = [input.bytes(), readTimestamp(input)];
    const protects = readRanges(input);
    return { type, transaction, range, attempt, anchor, snapshot, protects, reads: readRanges(input) };
  }
  if (type === "seal-run") return { type, transaction, range, attempt };
  const discards: Discard[] = [];
  for (let left = readCount(input, 3); left > 0; left--)
    discards.push({ from: input.varint(), to: input.varint(), keepsLocks: readFlag(input) });
  return { type, transaction, range, attempt, discards };
}

export function putPreparedRuns(out: ByteWriter, runs: readonly PreparedRun[]): void {
  out.varint(runs.length);
  for (const { transaction, anchor, key } of runs) {
    encodeTransactionId(out, transaction);
    out.bytes(anchor).bytes(key);
  }
}

export function readPreparedRuns(input: ByteReader): readonly PreparedRun[] {
  const runs: PreparedRun[] = [];
  for (let left = readCount(input, TRANSACTION_ID_BYTES + 2); left > 0; left--)
    runs.push({ transaction: decodeTransactionId(input), anchor: input.bytes(), key: input.bytes() });
  return runs;
}

export function putFlushResponse(out: ByteWriter, response: FlushResponse): void {
  if (response.type === "exists") return void out.bytes(response.key);
  putKeys(out, response.changed);
  putOptional(out, response.busy);
}

export function readFlushResponse(input: ByteReader, type: FlushResponse["type"]): FlushResponse {
  return type === "exists"
    ? { type, key: input.bytes() }
    : { type, changed: readKeys(input), busy: readOptional(input) };
}
