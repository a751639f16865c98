/** The bytes of commands, results and rows: decoding returns what was encoded, and other bytes are rejected. */
import * as fc from "fast-check";
import { describe, expect, test } from "vitest";
import { ByteReader, BytesError, ByteWriter } from "../../base/bytes.ts";
import { groupId, term } from "../../base/ids.ts";
import { TIMESTAMP_ZERO, type Timestamp, timestamp } from "../../base/timestamp.ts";
import type { KeyRange } from "../../keyspace/key-range.ts";
import { NaiveTablet } from "../../keyspace/testing/naive-tablet.ts";
import {
  type Decision,
  type LockedKey,
  lockStrengths,
  type Rejection,
  type TabletWork,
  type TransactionId,
  type Write,
} from "../tablet-protocol.ts";
import {
  compareAges,
  decodeTransactionId,
  encodeTransactionId,
  parseTransactionId,
  processOf,
  startOf,
  transactionId,
  transactionRow,
} from "../transaction-id.ts";
import { strengthOfWrite, valueOf } from "./stored-value.ts";
import { changeRejections, type StoredWrite, type TabletCommand, type TabletResult } from "./tablet-command.ts";
import { decodeCommand, decodeResult, encodeCommand, encodeResult } from "./tablet-command-codec.ts";
import {
  decodeIntent,
  encodeIntent,
  type Intent,
  recordOf,
  setRecord,
  sideOf,
  type TransactionRecord,
} from "./transaction-records.ts";

const key: fc.Arbitrary<Uint8Array> = fc.uint8Array({ maxLength: 12 });
const keys = fc.array(key, { maxLength: 4 });
const at: fc.Arbitrary<Timestamp> = fc.maxSafeNat().map(timestamp);
const attempt = fc.integer({ min: 1, max: 300 });
const id: fc.Arbitrary<TransactionId> = fc
  .record({ start: at, process: fc.nat(2 ** 31 - 1).map((n) => n * 512), counter: fc.nat(2 ** 24 - 1) })
  .map(transactionId);
const value = fc.option(fc.uint8Array({ maxLength: 40 }), { nil: undefined });
const write: fc.Arbitrary<Write> = fc.record({ key, value, strength: fc.constantFrom("update", "no-key-update") });
const lock: fc.Arbitrary<LockedKey> = fc.record({ key, strength: fc.constantFrom(...lockStrengths), seen: at });
const range: fc.Arbitrary<KeyRange> = fc.record({ from: key, to: fc.option(key, { nil: undefined }) });
const work: fc.Arbitrary<TabletWork> = fc.record({
  writes: fc.array(write, { maxLength: 4 }),
  locks: fc.array(lock, { maxLength: 3 }),
  absent: keys,
  reads: fc.array(range, { maxLength: 3 }),
  snapshot: at,
});
const decision: fc.Arbitrary<Decision> = fc.oneof(
  fc.constant<Decision>({ type: "aborted" }),
  fc.record({ type: fc.constant("committed" as const), attempt, at }),
);
const group = fc.integer({ min: 1 }).map(groupId);
const someTerm = fc.maxSafeNat().map(term);
const command: fc.Arbitrary<TabletCommand<Write>> = fc.oneof(
  fc.record({
    type: fc.constant("commit" as const),
    term: someTerm,
    at,
    writes: fc.array(write, { maxLength: 4 }),
    predecessors: fc.array(fc.record({ key, at }), { maxLength: 3 }),
  }),
  fc.record({ type: fc.constant("one-phase-commit" as const), term: someTerm, transaction: id, at, work }),
  fc.record({
    type: fc.constant("prepare" as const),
    term: someTerm,
    transaction: id,
    attempt,
    at,
    anchor: key,
    staged: fc.option(keys, { nil: undefined }),
    work,
  }),
  fc.record({
    type: fc.constant("decide" as const),
    transaction: id,
    anchor: key,
    decision,
    ifAttempt: fc.option(fc.nat(9), { nil: undefined }),
  }),
  fc.record({ type: fc.constant("resolve" as const), transaction: id, decision, keys }),
  fc.record({ type: fc.constant("forbid" as const), transaction: id, attempt, at, keys }),
  fc.record({ type: fc.constant("collect" as const), horizon: at, forget: at }),
  fc.record({ type: fc.constant("park" as const), term: attempt.map(term), rows: fc.array(fc.tuple(key, key)) }),
  fc.record({ type: fc.constant("unpark" as const), term: attempt.map(term) }),
  fc.record({
    type: fc.constant("split" as const),
    at: key,
    child: group,
    epoch: fc.nat(),
    meta: key,
  }),
  fc.record({ type: fc.constant("open-merge" as const), merge: at, right: group, epoch: fc.nat(), horizon: at }),
  fc.record({ type: fc.constant("merge-part" as const), merge: at, offset: fc.nat(), bytes: key }),
  fc.record({ type: fc.constant("commit-merge" as const), merge: at, read: at }),
  fc.record({ type: fc.constant("seal" as const), merge: at, from: key, horizon: at, bytesMax: fc.nat() }),
  fc.record({ type: fc.constant("abort-merge" as const), merge: at, right: group, epoch: fc.nat() }),
  fc.record({ type: fc.constantFrom("end-merge", "unseal", "retire"), merge: at }),
);
const rejection: fc.Arbitrary<Rejection> = fc.oneof(
  fc.constant<Rejection>({ type: "forbidden" }),
  fc.record({ type: fc.constant("changed" as const), key }),
  fc.record({ type: fc.constant("intent" as const), key, holder: id }),
);
const result: fc.Arbitrary<TabletResult> = fc.oneof(
  fc.constantFrom<TabletResult>(
    { type: "yes" },
    { type: "undecided" },
    { type: "prepared" },
    { type: "forbidden" },
    { type: "done" },
    { type: "forgotten" },
    { type: "stale-term" },
  ),
  fc.record({ type: fc.constant("write-too-old" as const), after: at }),
  fc.record({ type: fc.constant("no" as const), rejection }),
  fc.record({ type: fc.constant("decided" as const), decision }),
  fc.record({ type: fc.constant("wrong-tablet" as const), range, epoch: fc.nat() }),
  fc.record({ type: fc.constant("collected" as const), range, settled: at }),
  fc.record({ type: fc.constant("rejected" as const), why: fc.constantFrom(...changeRejections) }),
);

/** A command as it comes out of the log, with the values as they went in. */
function plain(decoded: TabletCommand): unknown {
  const plainWrite = ({ stored, ...rest }: StoredWrite) => ({ ...rest, value: stored && valueOf(stored) });
  if (decoded.type === "commit") return { ...decoded, writes: decoded.writes.map(plainWrite) };
  if (!("work" in decoded)) return decoded;
  return { ...decoded, work: { ...decoded.work, writes: decoded.work.writes.map(plainWrite) } };
}

/** Not encoded: the strength of a deletion, and the snapshot of work without reads. */
function normal(given: TabletCommand<Write>): unknown {
  const normalWrite = (each: Write) => ({ ...each, strength: strengthOfWrite(each) });
  if (given.type === "commit") return { ...given, writes: given.writes.map(normalWrite) };
  if (!("work" in given)) return given;
  const writes = given.work.writes.map(normalWrite);
  const snapshot = given.work.reads.length === 0 ? TIMESTAMP_ZERO : given.work.snapshot;
  return { ...given, work: { ...given.work, writes, snapshot } };
}

describe("codecs", () => {
  test("decodeCommand() is inverse to encodeCommand()", async () => {
    await fc.assert(
      fc.property(command, (given) => {
        expect(plain(decodeCommand(encodeCommand(given)))).toEqual(normal(given));
      }),
      { seed: 1, numRuns: 400 },
    );
  });

  test("decodeCommand() throws BytesError for a shortened command, and for extra bytes", async () => {
    await fc.assert(
      fc.property(command, (given) => {
        const bytes = encodeCommand(given);
        for (let length = 0; length < bytes.length; length += 1 + Math.floor(bytes.length / 20)) {
          expect(() => decodeCommand(bytes.subarray(0, length))).toThrow(BytesError);
        }
        expect(() => decodeCommand(Uint8Array.of(...bytes, 0))).toThrow(BytesError);
      }),
      { seed: 2, numRuns: 100 },
    );
    expect(() => decodeCommand(Uint8Array.of(200))).toThrow(BytesError);
  });

  test("decodeResult() is inverse to encodeResult()", async () => {
    await fc.assert(
      fc.property(result, (given) => {
        expect(decodeResult(encodeResult(given))).toEqual(given);
      }),
      { seed: 3, numRuns: 300 },
    );
    expect(() => decodeResult(Uint8Array.of(99))).toThrow(BytesError);
  });

  test("rows: intents and records are decoded as they were, and a split moves records with their anchors", async () => {
    const stored = fc.option(fc.uint8Array({ minLength: 1, maxLength: 20 }), { nil: undefined });
    const intent: fc.Arbitrary<Intent> = fc.record({ transaction: id, attempt, at, anchor: key, stored });
    const record: fc.Arbitrary<TransactionRecord> = fc.record({
      anchor: key,
      state: fc.oneof(decision, fc.record({ type: fc.constant("staging" as const), attempt, at, keys })),
    });
    await fc.assert(
      fc.property(intent, record, id, key, (givenIntent, givenRecord, transaction, border) => {
        expect(decodeIntent(encodeIntent(givenIntent))).toEqual(givenIntent);
        const tablet = new NaiveTablet();
        setRecord(tablet, transaction, givenRecord);
        expect(recordOf(tablet, transaction)).toEqual(givenRecord);
        const name = transactionRow(transaction);
        const side = sideOf({ from: border, to: undefined })("record", name, tablet.row("record", name) ?? name);
        expect(side).toBe(Buffer.compare(givenRecord.anchor, border) >= 0 ? "child" : "parent");
      }),
      { seed: 4, numRuns: 200 },
    );
  });

  test("transaction ids: text, bytes and row key agree, and sort by age", async () => {
    await fc.assert(
      fc.property(id, id, (a, b) => {
        const out = new ByteWriter();
        encodeTransactionId(out, a);
        expect(decodeTransactionId(new ByteReader(out.finish()))).toBe(a);
        expect(Buffer.from(transactionRow(a)).toString("hex")).toBe(a);
        expect(parseTransactionId(a)).toBe(a);
        if (startOf(a) !== startOf(b)) expect(Math.sign(compareAges(a, b))).toBe(Math.sign(startOf(a) - startOf(b)));
      }),
      { seed: 5, numRuns: 200 },
    );
    const parts = { start: timestamp(5), process: 2 ** 40 - 1, counter: 3 };
    expect(processOf(transactionId(parts))).toBe(parts.process);
    for (const text of ["", "0".repeat(31), "g".repeat(32), "f".repeat(32)]) {
      expect(parseTransactionId(text)).toBeUndefined();
    }
    expect(() => transactionId({ ...parts, counter: 2 ** 24 })).toThrow("not a counter");
    expect(() => transactionId({ ...parts, process: 2 ** 40 })).toThrow("not a process");
  });
});
