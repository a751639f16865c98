/**
 * The encoding of a tablet's log entries and their results.
 * Source  RFC 4506, section 4 (no field names in the bytes, a tag before each variant), as in `tablet-wire.ts`.
 *
 * Decoded keys and values are views of the entry's bytes. Tags are indexes in the lists below, so a new one goes to the
 * end of its list.
 */

import { ByteReader, BytesError, ByteWriter } from "../../base/bytes.ts";
import { term } from "../../base/ids.ts";
import { messageWriter } from "../../base/slab.ts";
import { TIMESTAMP_ZERO } from "../../base/timestamp.ts";
import { readGroupId } from "../../base/wire-ids.ts";
import { decodeRange, encodeRange, type KeyRange } from "../../keyspace/key-range.ts";
import { rankOf } from "../lock-strength.ts";
import { putFlushResponse, putRunRequest, readFlush, readFlushResponse, readSpanRequest } from "../runs/run-wire.ts";
import type { LockedKey, TabletWork, Write } from "../tablet-protocol.ts";
import { decodeTransactionId, encodeTransactionId } from "../transaction-id.ts";
import {
  putKeys,
  putOptional,
  putRejection,
  readCount,
  readKeys,
  readOptional,
  readRejection,
  readStrength,
  readTimestamp,
} from "../wire-parts.ts";
import { strengthByte, strengthOf } from "./stored-value.ts";
import {
  changeRejections,
  type MergeCommand,
  type MergeId,
  type StoredWrite,
  type TabletCommand,
  type TabletResult,
  type Work,
} from "./tablet-command.ts";
import { decodeDecision, encodeDecision } from "./transaction-records.ts";

const commandTags = [
  "one-phase-commit",
  "prepare",
  "decide",
  "resolve",
  "forbid",
  "collect",
  "clear-range",
  "split",
  "open-merge",
  "merge-part",
  "commit-merge",
  "abort-merge",
  "end-merge",
  "seal",
  "unseal",
  "retire",
  "flush",
  "discard",
  "seal-run",
  "resolve-run",
  "scrub",
  "prepare-run",
  "mark-prepared",
  "park",
  "unpark",
  "commit",
] as const;

const COMMIT_TAG = commandTags.indexOf("commit");

/** True for an encoded command of the type `commit`. */
export const isCheckedCommit = (bytes: Uint8Array): boolean => bytes[0] === COMMIT_TAG;

export function encodeCommand(command: TabletCommand<Write>): Uint8Array {
  const out = messageWriter(sizeOf(command));
  out.u8(command.type === "commit" ? COMMIT_TAG : commandTags.indexOf(command.type));
  switch (command.type) {
    case "commit":
      encodeWrites(out.varint(command.term).u53(command.at), command.writes);
      out.varint(command.predecessors.length);
      for (const { key, at } of command.predecessors) out.bytes(key).u53(at);
      break;
    case "one-phase-commit":
      out.varint(command.term);
      encodeTransactionId(out, command.transaction);
      out.u53(command.at);
      encodeWork(out, command.work);
      break;
    case "prepare":
      out.varint(command.term);
      encodeTransactionId(out, command.transaction);
      out.varint(command.attempt).u53(command.at).bytes(command.anchor);
      if (command.staged === undefined) out.u8(0);
      else putKeys(out.u8(1), command.staged);
      encodeWork(out, command.work);
      break;
    case "decide":
      encodeTransactionId(out, command.transaction);
      out.bytes(command.anchor);
      encodeDecision(out, command.decision);
      out.varint(command.ifAttempt === undefined ? 0 : command.ifAttempt + 1);
      break;
    case "resolve":
      encodeTransactionId(out, command.transaction);
      encodeDecision(out, command.decision);
      putKeys(out, command.keys);
      break;
    case "forbid":
      encodeTransactionId(out, command.transaction);
      putKeys(out.varint(command.attempt).u53(command.at), command.keys);
      break;
    case "flush":
      putOptional(out.varint(command.term), command.busy);
      putRunRequest(out, command);
      break;
    case "discard":
    case "seal-run":
    case "prepare-run":
    case "mark-prepared":
    case "resolve-run":
      putRunRequest(out, command);
      break;
    case "clear-range":
      encodeRange(out, command.range);
      out.u53(command.horizon);
      break;
    case "scrub":
      out.u32(command.check);
      break;
    case "park":
      out.varint(command.term).varint(command.rows.length);
      for (const [key, bytes] of command.rows) out.bytes(key).bytes(bytes);
      break;
    case "unpark":
      out.varint(command.term);
      break;
    case "collect":
      out.u53(command.horizon).u53(command.forget);
      break;
    case "split":
      out.bytes(command.at).varint(command.child).varint(command.epoch).bytes(command.meta);
      break;
    case "open-merge":
      out.u53(command.merge).varint(command.right).varint(command.epoch).u53(command.horizon);
      break;
    case "abort-merge":
      out.u53(command.merge).varint(command.right).varint(command.epoch);
      break;
    case "merge-part":
      out.u53(command.merge).varint(command.offset).bytes(command.bytes);
      break;
    case "commit-merge":
      out.u53(command.merge).u53(command.read);
      break;
    case "seal":
      out.u53(command.merge).bytes(command.from).u53(command.horizon).varint(command.bytesMax);
      break;
    case "end-merge":
    case "unseal":
    case "retire":
      out.u53(command.merge);
      break;
  }
  return out.finish();
}

/** The result is a view of `bytes`. Throws `BytesError`. */
export function decodeCommand(bytes: Uint8Array): TabletCommand {
  const input = new ByteReader(bytes);
  const command = readCommand(input);
  input.end();
  return command;
}

function readCommand(input: ByteReader): TabletCommand {
  const type = commandTags[input.u8()];
  if (type === undefined) throw new BytesError("not a command of a tablet");
  switch (type) {
    case "commit": {
      const [leaderTerm, at, writes] = [term(input.varint()), readTimestamp(input), decodeWrites(input)];
      const predecessors = [];
      for (let left = input.varint(); left > 0; left--)
        predecessors.push({ key: input.bytes(), at: readTimestamp(input) });
      return { type, term: leaderTerm, at, writes, predecessors };
    }
    case "one-phase-commit": {
      const leaderTerm = term(input.varint());
      const transaction = decodeTransactionId(input);
      const at = readTimestamp(input);
      return { type, term: leaderTerm, transaction, at, work: decodeWork(input) };
    }
    case "prepare": {
      const leaderTerm = term(input.varint());
      const transaction = decodeTransactionId(input);
      const attempt = input.varint();
      const at = readTimestamp(input);
      const anchor = input.bytes();
      const staged = input.u8() === 0 ? undefined : readKeys(input);
      return { type, term: leaderTerm, transaction, attempt, at, anchor, staged, work: decodeWork(input) };
    }
    case "decide": {
      const transaction = decodeTransactionId(input);
      const anchor = input.bytes();
      const decision = decodeDecision(input);
      const ifAttempt = input.varint();
      return { type, transaction, anchor, decision, ifAttempt: ifAttempt === 0 ? undefined : ifAttempt - 1 };
    }
    case "resolve":
      return { type, transaction: decodeTransactionId(input), decision: decodeDecision(input), keys: readKeys(input) };
    case "forbid": {
      const transaction = decodeTransactionId(input);
      return { type, transaction, attempt: input.varint(), at: readTimestamp(input), keys: readKeys(input) };
    }
    case "flush":
      return { term: term(input.varint()), busy: readOptional(input), ...readFlush(input) };
    case "discard":
    case "seal-run":
    case "prepare-run":
    case "mark-prepared":
    case "resolve-run":
      return readSpanRequest(input, type);
    case "clear-range":
      return { type, range: decodeRange(input), horizon: readTimestamp(input) };
    case "scrub":
      return { type, check: input.u32() };
    case "park": {
      const leaderTerm = term(input.varint());
      const rows = Array.from({ length: readCount(input, 2) }, () => [input.bytes(), input.bytes()] as const);
      return { type, term: leaderTerm, rows };
    }
    case "unpark":
      return { type, term: term(input.varint()) };
    case "collect":
      return { type, horizon: readTimestamp(input), forget: readTimestamp(input) };
    case "split":
      return { type, at: input.bytes(), child: readGroupId(input), epoch: input.varint(), meta: input.bytes() };
    default:
      return readMergeCommand(input, type, readTimestamp(input));
  }
}

function readMergeCommand(input: ByteReader, type: MergeCommand["type"], merge: MergeId): MergeCommand {
  switch (type) {
    case "open-merge":
      return { type, merge, right: readGroupId(input), epoch: input.varint(), horizon: readTimestamp(input) };
    case "abort-merge":
      return { type, merge, right: readGroupId(input), epoch: input.varint() };
    case "merge-part":
      return { type, merge, offset: input.varint(), bytes: input.bytes() };
    case "commit-merge":
      return { type, merge, read: readTimestamp(input) };
    case "seal":
      return { type, merge, from: input.bytes(), horizon: readTimestamp(input), bytesMax: input.varint() };
    case "end-merge":
    case "unseal":
    case "retire":
      return { type, merge };
  }
}

const encodedAhead = new WeakMap<TabletWork, Uint8Array>();

/** Pre-encodes large work, so that it is not checked and encoded in the same event-loop iteration. */
export function encodeAhead(work: TabletWork): void {
  const out = new ByteWriter(sizeOfWork(work));
  encodeWork(out, work);
  encodedAhead.set(work, out.finish());
}

/** The strength of a write is the byte before its value, as in a version, so the log's bytes are stored unchanged. */
function encodeWrites(out: ByteWriter, writes: readonly Write[]): void {
  out.varint(writes.length);
  for (const write of writes) {
    out.bytes(write.key);
    if (write.value === undefined) out.varint(0);
    else
      out
        .varint(write.value.length + 1)
        .u8(strengthByte(write))
        .raw(write.value);
  }
}

function encodeWork(out: ByteWriter, work: TabletWork): void {
  const ahead = encodedAhead.get(work);
  if (ahead !== undefined) return void out.raw(ahead);
  const { writes, locks, absent, reads, snapshot } = work;
  encodeWrites(out, writes);
  out.varint(locks.length);
  for (const { key, strength, seen } of locks) out.bytes(key).u8(rankOf(strength)).u53(seen);
  putKeys(out, absent);
  out.varint(reads.length);
  if (reads.length === 0) return;
  out.u53(snapshot);
  for (const range of reads) encodeRange(out, range);
}

function decodeWrites(input: ByteReader): readonly StoredWrite[] {
  const writes: StoredWrite[] = [];
  for (let left = input.varint(); left > 0; left--) {
    const key = input.bytes();
    const length = input.varint();
    const stored = length === 0 ? undefined : input.raw(length);
    writes.push({ key, strength: strengthOf(stored), stored });
  }
  return writes;
}

function decodeWork(input: ByteReader): Work<StoredWrite> {
  const writes = decodeWrites(input);
  const lockCount = input.varint();
  const locks: readonly LockedKey[] = lockCount === 0 ? NO_LOCKS : decodeLocks(input, lockCount);
  const absent = readKeys(input);
  const rangeCount = input.varint();
  if (rangeCount === 0) return { writes, locks, absent, reads: NO_READS, snapshot: TIMESTAMP_ZERO };
  const snapshot = readTimestamp(input);
  const reads: KeyRange[] = [];
  for (let left = rangeCount; left > 0; left--) reads.push(decodeRange(input));
  return { writes, locks, absent, reads, snapshot };
}

function decodeLocks(input: ByteReader, count: number): readonly LockedKey[] {
  const locks: LockedKey[] = [];
  for (let left = count; left > 0; left--) {
    locks.push({ key: input.bytes(), strength: readStrength(input), seen: readTimestamp(input) });
  }
  return locks;
}

const NO_LOCKS: readonly LockedKey[] = [];
const NO_READS: readonly KeyRange[] = [];

/** An initial buffer size that fits most commands, because growing a buffer copies it. */
function sizeOf(command: TabletCommand<Write>): number {
  if (command.type === "commit") return sizeOfWrites(command.writes) + 24 + 32 * command.predecessors.length;
  if (command.type === "split") return 64 + command.meta.length + command.at.length;
  if (command.type === "flush") return 128 + 2 * command.anchor.length + command.segment.length;
  if (command.type === "merge-part") return 32 + command.bytes.length;
  if (command.type !== "one-phase-commit" && command.type !== "prepare") return 128;
  return sizeOfWork(command.work);
}

function sizeOfWork({ writes, locks, reads, absent }: TabletWork): number {
  return 80 + 64 * (locks.length + reads.length + absent.length) + sizeOfWrites(writes);
}

function sizeOfWrites(writes: readonly Write[]): number {
  let size = 0;
  for (const { key, value } of writes) size += key.length + 12 + (value?.length ?? 0);
  return size;
}

const resultTags = [
  "yes",
  "write-too-old",
  "no",
  "decided",
  "undecided",
  "prepared",
  "forbidden",
  "done",
  "forgotten",
  "wrong-tablet",
  "stale-term",
  "collected",
  "rejected",
  "flushed",
  "exists",
] as const;

export function encodeResult(result: TabletResult): Uint8Array {
  const out = new ByteWriter(16).u8(resultTags.indexOf(result.type));
  switch (result.type) {
    case "write-too-old":
      out.u53(result.after);
      break;
    case "no":
      putRejection(out, result.rejection);
      break;
    case "decided":
      encodeDecision(out, result.decision);
      break;
    case "wrong-tablet":
      encodeRange(out, result.range);
      out.varint(result.epoch);
      break;
    case "collected":
      encodeRange(out, result.range);
      out.u53(result.settled).u53(result.oldestRun ?? TIMESTAMP_ZERO);
      break;
    case "flushed":
    case "exists":
      putFlushResponse(out, result);
      break;
    case "rejected":
      out.u8(changeRejections.indexOf(result.why));
      break;
    case "yes":
    case "undecided":
    case "prepared":
    case "forbidden":
    case "done":
    case "forgotten":
    case "stale-term":
      break;
  }
  return out.finish();
}

/** Throws `BytesError`. */
export function decodeResult(bytes: Uint8Array): TabletResult {
  const input = new ByteReader(bytes);
  const type = resultTags[input.u8()];
  if (type === undefined) throw new BytesError("not a result of a tablet");
  switch (type) {
    case "write-too-old":
      return { type, after: readTimestamp(input) };
    case "no":
      return { type, rejection: readRejection(new ByteReader(bytes.slice(1))) }; // copied, as it outlives `bytes`
    case "decided":
      return { type, decision: decodeDecision(input) };
    case "wrong-tablet":
      return { type, range: decodeRange(input), epoch: input.varint() };
    case "collected": {
      const collected = { type, range: decodeRange(input), settled: readTimestamp(input) };
      const oldestRun = readTimestamp(input);
      return oldestRun === TIMESTAMP_ZERO ? collected : { ...collected, oldestRun };
    }
    case "flushed":
    case "exists":
      return readFlushResponse(new ByteReader(bytes.slice(1)), type); // copied, as above
    case "rejected": {
      const why = changeRejections[input.u8()];
      if (why === undefined) throw new BytesError("unknown reason for rejecting a change");
      return { type, why };
    }
    case "yes":
    case "undecided":
    case "prepared":
    case "forbidden":
    case "done":
    case "forgotten":
    case "stale-term":
      return { type };
  }
}
