/**
 * The encoding of a tablet's log entries and their results.
 * Source  RFC 4506, section 4 (no field names in the bytes, a tag before each variant), as in `tablet-wire.ts`.
 *
 * Decoded keys and values are views of the entry's bytes. Writes and the commands of a commit are written by hand,
 * because every transaction passes through them.
 */

import { ByteReader, ByteWriter } from "../../base/bytes.ts";
import * as c from "../../base/codec.ts";
import { messageWriter } from "../../base/slab.ts";
import { TIMESTAMP_ZERO } from "../../base/timestamp.ts";
import { type KeyRange, keyRange } from "../../keyspace/key-range.ts";
import type { LockedKey, RequestOf, TabletWork, Write } from "../tablet-protocol.ts";
import { decodeTransactionId, encodeTransactionId } from "../transaction-id.ts";
import { keys, logged, results, rows, storedDecision, strength, transaction } from "../wire-parts.ts";
import { strengthByte, strengthOf } from "./stored-value.ts";
import {
  changeRejections,
  type CheckedCommit,
  type Prepare,
  type StoredWrite,
  type TabletCommand,
  type TabletResult,
  type Work,
} from "./tablet-command.ts";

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

function encodeCommit(out: ByteWriter, command: CheckedCommit<Write>): ByteWriter {
  encodeWrites(out.varint(command.term).u53(command.at), command.writes);
  out.varint(command.predecessors.length);
  for (const { key, at } of command.predecessors) out.bytes(key).u53(at);
  return out;
}

function decodeCommit(input: ByteReader): CheckedCommit<StoredWrite> {
  const [term, at, writes] = [c.term.read(input), c.timestamp.read(input), decodeWrites(input)];
  const predecessors = [];
  for (let left = input.varint(); left > 0; left--)
    predecessors.push({ key: input.bytes(), at: c.timestamp.read(input) });
  return { type: "commit", term, at, writes, predecessors };
}

const locks = c.list(c.struct<LockedKey>({ key: c.bytes, strength, seen: c.timestamp, ...c.unsent("grant") }));
const encodedAhead = new WeakMap<TabletWork, Uint8Array>();

/** The snapshot is between the count of the reads and their ranges, and only if there are any. */
const work = new c.Codec<TabletWork, Work<StoredWrite>>(
  (out, given) => {
    const ahead = encodedAhead.get(given);
    if (ahead !== undefined) return void out.raw(ahead);
    encodeWrites(out, given.writes);
    locks.write(out, given.locks);
    keys.write(out, given.absent);
    out.varint(given.reads.length);
    if (given.reads.length > 0) out.u53(given.snapshot);
    for (const range of given.reads) keyRange.write(out, range);
  },
  (input) => {
    const [writes, locked, absent, count] = [decodeWrites(input), locks.read(input), keys.read(input), input.varint()];
    const snapshot = count === 0 ? TIMESTAMP_ZERO : c.timestamp.read(input);
    const reads: KeyRange[] = [];
    while (reads.length < count) reads.push(keyRange.read(input));
    return { writes, locks: locked, absent, reads, snapshot };
  },
);

/** Pre-encodes large work, so that it is not checked and encoded in the same event-loop iteration. */
export function encodeAhead(large: TabletWork): void {
  const out = new ByteWriter(sizeOfWork(large));
  work.write(out, large);
  encodedAhead.set(large, out.finish());
}

const { term, timestamp: merge } = c;
const stagedKeys = c.optional(keys);

const prepare = new c.Codec<Prepare<Write>, Prepare<StoredWrite>>(
  (out, command) => {
    encodeTransactionId(out.varint(command.term), command.transaction);
    stagedKeys.write(out.varint(command.attempt).u53(command.at).bytes(command.anchor), command.staged);
    work.write(out, command.work);
  },
  (input) => ({
    type: "prepare",
    term: term.read(input),
    transaction: decodeTransactionId(input),
    attempt: input.varint(),
    at: c.timestamp.read(input),
    anchor: input.bytes(),
    staged: stagedKeys.read(input),
    work: work.read(input),
  }),
);

const resolve = new c.Codec<RequestOf<"resolve">>(
  (out, command) => {
    encodeTransactionId(out, command.transaction);
    storedDecision.write(out, command.decision);
    keys.write(out, command.keys);
  },
  (input) => ({
    type: "resolve",
    transaction: decodeTransactionId(input),
    decision: storedDecision.read(input),
    keys: keys.read(input),
  }),
);

const commands: c.Variants<TabletCommand<Write>, TabletCommand> = {
  "one-phase-commit": { term, transaction, at: c.timestamp, work },
  prepare,
  decide: { transaction, anchor: c.bytes, decision: storedDecision, ifAttempt: c.optionalVarint },
  resolve,
  forbid: logged.forbid,
  collect: { horizon: c.timestamp, forget: c.timestamp },
  "clear-range": logged["clear-range"],
  split: { at: c.bytes, child: c.groupId, epoch: c.varint, meta: c.bytes },
  "open-merge": { merge, right: c.groupId, epoch: c.varint, horizon: c.timestamp },
  "merge-part": { merge, offset: c.varint, bytes: c.bytes },
  "commit-merge": { merge, read: c.timestamp },
  "abort-merge": { merge, right: c.groupId, epoch: c.varint },
  "end-merge": { merge },
  seal: { merge, from: c.bytes, horizon: c.timestamp, bytesMax: c.varint },
  unseal: { merge },
  retire: { merge },
  flush: { term, busy: c.optionalBytes, ...logged.flush },
  discard: logged.discard,
  "seal-run": logged["seal-run"],
  "resolve-run": logged["resolve-run"],
  scrub: { check: c.u32 },
  "prepare-run": logged["prepare-run"],
  "mark-prepared": logged["mark-prepared"],
  park: { term, rows },
  unpark: { term },
  commit: new c.Codec(encodeCommit, decodeCommit),
};
export const tabletCommand: c.Codec<TabletCommand<Write>, TabletCommand> = c.union(commands);

const COMMIT_TAG = Object.keys(commands).indexOf("commit");

/** True for an encoded command of the type `commit`. */
export const isCheckedCommit = (bytes: Uint8Array): boolean => bytes[0] === COMMIT_TAG;

export function encodeCommand(command: TabletCommand<Write>): Uint8Array {
  if (command.type !== "commit") return tabletCommand.encodeSized(command, sizeOf(command));
  return encodeCommit(messageWriter(sizeOf(command)).u8(COMMIT_TAG), command).finish();
}

/** The result is a view of `bytes`. Throws `BytesError`. */
export function decodeCommand(bytes: Uint8Array): TabletCommand {
  if (!isCheckedCommit(bytes)) return tabletCommand.decode(bytes);
  const input = new ByteReader(bytes, 1);
  const command = decodeCommit(input);
  input.end();
  return command;
}

/** An initial buffer size that fits most commands, because growing a buffer copies it. */
function sizeOf(command: TabletCommand<Write>): number {
  if (command.type === "commit") return sizeOfWrites(command.writes) + 24 + 32 * command.predecessors.length;
  if (command.type === "split") return 64 + command.meta.length + command.at.length;
  if (command.type === "flush") return 128 + 2 * command.anchor.length + command.segment.length;
  if (command.type === "merge-part") return 32 + command.bytes.length;
  if (command.type !== "one-phase-commit" && command.type !== "prepare") return 128;
  return sizeOfWork(command.work) + (command.type === "prepare" ? 32 * (command.staged?.length ?? 0) : 0);
}

function sizeOfWork({ writes, locks, reads, absent }: TabletWork): number {
  return 80 + 64 * (locks.length + reads.length + absent.length) + sizeOfWrites(writes);
}

function sizeOfWrites(writes: readonly Write[]): number {
  let size = 0;
  for (const { key, value } of writes) size += key.length + 12 + (value?.length ?? 0);
  return size;
}

export const tabletResult: c.Codec<TabletResult> = c.union({
  yes: {},
  "write-too-old": results["write-too-old"],
  no: results.no,
  decided: { decision: storedDecision },
  undecided: {},
  prepared: {},
  forbidden: {},
  done: {},
  forgotten: {},
  "wrong-tablet": results["wrong-tablet"],
  "stale-term": {},
  collected: { range: keyRange, settled: c.timestamp, oldestRun: c.nonZero(c.timestamp) },
  rejected: { why: c.oneOf(changeRejections) },
  flushed: results.flushed,
  exists: results.exists,
});

export const encodeResult = (result: TabletResult): Uint8Array => tabletResult.encode(result);
/** The result is a copy, as it outlives `bytes`. Throws `BytesError`. */
export const decodeResult = (bytes: Uint8Array): TabletResult => tabletResult.decode(new Uint8Array(bytes));
