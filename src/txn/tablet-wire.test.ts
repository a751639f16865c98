/** The bytes between nodes: decoding returns what was encoded, and other bytes are a `BytesError`. */
// @slow
import * as fc from "fast-check";
import { describe, expect, test } from "vitest";
import { BytesError } from "../base/bytes.ts";
import type { Codec } from "../base/codec.ts";
import { userAccount } from "../base/ledger.ts";
import { TIMESTAMP_ZERO, type Timestamp, timestamp } from "../base/timestamp.ts";
import type { KeyRange } from "../keyspace/key-range.ts";
import type { DeadlockMessage } from "./deadlock.ts";
import {
  type Decision,
  type LockedKey,
  lockStrengths,
  type RecordState,
  type Rejection,
  type TabletRequest,
  type TabletResponse,
  type TabletWork,
  type TransactionId,
  type VersionedValue,
  type Write,
} from "./tablet-protocol.ts";
import { deadlockMessage, tabletRequest, tabletResponse } from "./tablet-wire.ts";
import { transactionId } from "./transaction-id.ts";

const key: fc.Arbitrary<Uint8Array> = fc.uint8Array({ maxLength: 12 });
const keys = fc.array(key, { maxLength: 4 });
const at: fc.Arbitrary<Timestamp> = fc.maxSafeNat().map(timestamp);
const attempt = fc.integer({ min: 1, max: 300 });
const id: fc.Arbitrary<TransactionId> = fc
  .record({ start: at, process: fc.nat(2 ** 31 - 1).map((n) => n * 512), counter: fc.nat(2 ** 24 - 1) })
  .map(transactionId);
const ids = fc.array(id, { maxLength: 4 });
const value = fc.uint8Array({ maxLength: 300 });
const optional = <T>(some: fc.Arbitrary<T>): fc.Arbitrary<T | undefined> => fc.option(some, { nil: undefined });
const range: fc.Arbitrary<KeyRange> = fc.record({ from: key, to: optional(key) });
const write: fc.Arbitrary<Write> = fc.record({
  key,
  value: optional(value),
  strength: fc.constantFrom("update", "no-key-update"),
});
const lock: fc.Arbitrary<LockedKey> = fc.record({ key, strength: fc.constantFrom(...lockStrengths), seen: at });
const work: fc.Arbitrary<TabletWork> = fc.record({
  writes: fc.array(write, { maxLength: 4 }),
  locks: fc.array(lock, { maxLength: 3 }),
  absent: keys,
  reads: fc.array(range, { maxLength: 3 }),
  snapshot: at,
});
const type = <Type extends string>(name: Type): fc.Arbitrary<Type> => fc.constant(name);
const decision: fc.Arbitrary<Decision> = fc.oneof(
  fc.record({ type: type("aborted") }),
  fc.record({ type: type("committed"), attempt, at }),
);
const ranges = fc.array(range, { maxLength: 3 });
const prepared = fc.record({ type: type("prepared"), spans: ranges, description: value });
const state: fc.Arbitrary<RecordState> = fc.oneof(
  decision,
  fc.record({ type: type("none") }),
  fc.record({ type: type("staging"), attempt, at, keys }),
  prepared,
);
const rejection: fc.Arbitrary<Rejection> = fc.oneof(
  fc.record({ type: type("forbidden") }),
  fc.record({ type: type("changed"), key }),
  fc.record({ type: type("intent"), key, holder: id }),
);
const version: fc.Arbitrary<VersionedValue> = fc.record({ timestamp: at, value });
const grant = fc.record({ seen: at, grant: fc.maxSafeNat(), value: optional(value) });

const request: fc.Arbitrary<TabletRequest> = fc.oneof(
  fc.record({ type: type("read"), at, keys, transaction: optional(id) }),
  fc.record({
    type: type("read"),
    at,
    keys,
    transaction: optional(id),
    wait: fc.record({ waitMs: fc.nat(), ignored: fc.array(at) }),
  }),
  fc.record({ type: type("scan"), at, range, limit: fc.nat(), reverse: fc.boolean(), transaction: optional(id) }),
  fc.record({
    type: type("scan-ranges"),
    at,
    scans: fc.array(fc.record({ range, limit: fc.nat() }), { maxLength: 4 }),
    reverse: fc.boolean(),
    rowsMax: fc.nat(),
    transaction: optional(id),
  }),
  fc.record({
    type: type("try-locks"),
    transaction: id,
    locks: fc.array(fc.record({ key, strength: fc.constantFrom(...lockStrengths) }), { maxLength: 4 }),
    epoch: attempt,
  }),
  fc.record({ type: type("compute"), at, range, limit: fc.nat(), program: value, transaction: optional(id) }),
  fc.record({
    type: type("lock"),
    transaction: id,
    key,
    strength: fc.constantFrom(...lockStrengths),
    waitMs: fc.maxSafeNat(),
  }),
  fc.record({
    type: type("locked-read"),
    transaction: id,
    guard: optional(fc.record({ key, value })),
    shared: optional(key),
    needsProof: fc.boolean(),
    keys,
    strength: fc.constantFrom(...lockStrengths),
    witness: optional(fc.record({ key, grant: fc.maxSafeNat() })),
  }),
  fc.record({ type: type("unlock"), transaction: id, keys }),
  fc.record({
    type: type("unlock"),
    transaction: id,
    keys,
    partial: fc.record({ epoch: attempt, keep: optional(fc.constantFrom(...lockStrengths)) }),
  }),
  fc.record({ type: type("lock"), transaction: id, key, strength: type("share"), waitMs: fc.nat(), epoch: attempt }),
  fc.record({
    type: type("lock"),
    transaction: id,
    key,
    strength: type("share"),
    waitMs: fc.nat(),
    isArbiter: fc.constant(true),
  }),
  fc.record({ type: type("lock"), transaction: id, key, strength: type("update"), waitMs: fc.nat(), turnMs: attempt }),
  fc.record({
    type: type("locked-read"),
    transaction: id,
    guard: fc.record({ key, value }),
    shared: key,
    keys,
    needsProof: fc.boolean(),
    strength: type("update"),
    witness: fc.constant(undefined),
    epoch: attempt,
  }),
  fc.record({
    type: type("try-locks"),
    transaction: id,
    locks: fc.array(fc.record({ key, strength: type("update") })),
    terms: fc.record({ account: optional(fc.constant(userAccount("zoë"))), asOf: optional(attempt.map(timestamp)) }),
  }),
  fc.record({ type: type("overtake"), transaction: id, key }),
  fc.record({ type: type("validate"), transaction: id, at, work }),
  fc.record({ type: type("one-phase-commit"), transaction: id, at, work }),
  fc.record({ type: type("prepare"), transaction: id, attempt, at, anchor: key, work }),
  fc.record({ type: type("stage"), transaction: id, attempt, at, anchor: key, keys, work }),
  fc.record({ type: type("decide"), transaction: id, anchor: key, decision, ifAttempt: optional(fc.nat()) }),
  fc.record({ type: type("resolve"), transaction: id, decision, keys }),
  fc.record({ type: type("forbid"), transaction: id, attempt, at, keys }),
  fc.record({ type: type("find-prepared"), range }),
  fc.record({
    type: type("draw"),
    key,
    count: fc.nat(),
    unused: optional(fc.record({ version: at, draw: fc.nat(), from: fc.nat() })),
  }),
  fc.record({ type: type("mark-prepared"), transaction: id, range, record: prepared }),
  fc.record({
    ...{ type: type("prepare-run"), transaction: id, range, attempt, anchor: key, snapshot: at, reads: ranges },
    protects: ranges,
  }),
  fc.record({ type: fc.constantFrom("inquire", "heartbeat"), transaction: id, anchor: key }),
  fc.record({
    type: type("watch"),
    watcher: fc.maxSafeNat(),
    keys: fc.array(fc.record({ key, after: at }), { maxLength: 4 }),
  }),
);
const response: fc.Arbitrary<TabletResponse> = fc.oneof(
  fc.record({ type: type("values"), values: fc.array(optional(version), { maxLength: 4 }) }),
  fc.record({ type: type("rows"), rows: fc.array(fc.tuple(key, version), { maxLength: 4 }), more: optional(key) }),
  fc.record({
    type: type("pages"),
    pages: fc.array(fc.record({ rows: fc.array(fc.tuple(key, version), { maxLength: 2 }), more: optional(key) })),
  }),
  fc.record({ type: type("grants"), grants: fc.array(grant, { maxLength: 4 }) }),
  fc.record({ type: type("locked"), seen: at, grant: fc.maxSafeNat(), value: optional(value) }),
  fc.record({
    type: type("locked-values"),
    shared: optional(grant),
    rows: fc.array(optional(grant)),
    isProved: fc.boolean(),
  }),
  fc.record({ type: type("lock-rejected"), why: fc.constantFrom("timeout", "exists"), holders: ids }),
  fc.record({ type: fc.constantFrom("yes", "prepared", "forbidden", "done", "unknown") }),
  fc.record({ type: type("write-too-old"), after: at }),
  fc.record({ type: type("no"), rejection }),
  fc.record({ type: type("decided"), decision }),
  fc.record({ type: type("state"), state, heartbeatAgeMs: fc.maxSafeNat() }),
  fc.record({ type: type("wrong-tablet"), range, epoch: fc.nat() }),
  fc.record({ type: type("unavailable"), why: fc.string({ unit: "grapheme", maxLength: 20 }) }),
  fc.record({ type: type("changed"), keys }),
  fc.record({ type: type("undecided"), at: fc.array(at) }),
  fc.record({
    type: type("tickets"),
    value: optional(key),
    first: optional(fc.nat()),
    receipt: fc.record({ version: at, draw: fc.nat() }),
  }),
  fc.record({ type: type("prepared-runs"), runs: fc.array(fc.record({ transaction: id, anchor: key, key })) }),
  fc.record({ type: type("computed"), rows: fc.array(fc.tuple(key, key)), more: fc.option(key, { nil: undefined }) }),
);
const strength = fc.constantFrom(...lockStrengths);
const message: fc.Arbitrary<DeadlockMessage> = fc.oneof(
  fc.record({ type: type("blocked"), transaction: id, key, holders: ids }),
  fc.record({ type: type("probe"), round: fc.nat(), path: ids, holder: id, key, strength }),
  fc.record({ type: type("blocked"), transaction: id, key, holders: ids, isQueued: fc.constant(true) }),
  fc.record({
    type: type("probe"),
    strength,
    round: fc.nat(),
    path: ids,
    holder: id,
    key,
    queued: fc.record({ transaction: id, key }),
  }),
  fc.record({ type: type("victim"), transaction: id, cycle: ids }),
);

/** One codec, for any type. */
interface Sort {
  readonly name: string;
  /** The bytes of a message, and what they mean. */
  readonly sent: fc.Arbitrary<{ readonly bytes: Uint8Array; readonly given: unknown }>;
  readonly decode: (bytes: Uint8Array) => unknown;
}

function sortOf<Message>(name: string, some: fc.Arbitrary<Message>, codec: Codec<Message>): Sort {
  return {
    name,
    sent: some.map((given) => ({ given, bytes: codec.encode(given) })),
    decode: (bytes) => codec.decode(bytes),
  };
}

const sorts: readonly Sort[] = [
  sortOf("tabletRequest", request, tabletRequest),
  sortOf("tabletResponse", response, tabletResponse),
  sortOf("deadlockMessage", message, deadlockMessage),
];

/** undefined: the bytes were accepted. */
function rejectionOf(decode: (bytes: Uint8Array) => unknown, bytes: Uint8Array): unknown {
  try {
    decode(bytes);
    return undefined;
  } catch (error) {
    return error;
  }
}

describe.each(sorts)("decode() of $name", ({ sent, decode }) => {
  test("is inverse to its encoder", async () => {
    await fc.assert(
      fc.property(sent, ({ given, bytes }) => {
        expect(decode(bytes)).toEqual(given);
      }),
      { seed: 1, numRuns: 600 },
    );
  });

  test("throws BytesError for a shortened message, for extra bytes, and for another version", async () => {
    await fc.assert(
      fc.property(sent, ({ bytes }) => {
        for (let end = 0; end < bytes.length; end++) {
          expect(rejectionOf(decode, bytes.subarray(0, end))).toBeInstanceOf(BytesError);
        }
        expect(rejectionOf(decode, Uint8Array.of(...bytes, 0))).toBeInstanceOf(BytesError);
        expect(rejectionOf(decode, Uint8Array.of(2, ...bytes.subarray(1)))).toBeInstanceOf(BytesError);
      }),
      { seed: 2, numRuns: 60 },
    );
  });

  test("returns a message or throws BytesError, whatever the bytes are", async () => {
    const spoilt = fc
      .tuple(sent, fc.array(fc.tuple(fc.nat(400), fc.nat(255)), { minLength: 1, maxLength: 4 }))
      .map(([{ bytes }, changes]) => {
        const copy = bytes.slice();
        for (const [place, byte] of changes) copy[place % copy.length] = byte;
        return copy;
      });
    const kind = fc
      .tuple(fc.nat(20), fc.uint8Array({ maxLength: 80 }))
      .map(([tag, rest]) => Uint8Array.of(1, tag, ...rest));
    await fc.assert(
      fc.property(fc.oneof(spoilt, kind, fc.uint8Array({ maxLength: 80 })), (bytes) => {
        const error = rejectionOf(decode, bytes);
        if (error !== undefined) expect(error).toBeInstanceOf(BytesError);
      }),
      { seed: 3, numRuns: 3_000 },
    );
  });
});

describe("tabletRequest.encode()", () => {
  const transaction = transactionId({ start: timestamp(5), process: 1, counter: 1 });
  const lockFor = (waitMs: number): TabletRequest => {
    return { type: "lock", transaction, key: new Uint8Array(1), strength: "share", waitMs };
  };

  test("rounds a wait up, and keeps an infinite one", () => {
    expect(tabletRequest.decode(tabletRequest.encode(lockFor(0.2)))).toEqual(lockFor(1));
    expect(tabletRequest.decode(tabletRequest.encode(lockFor(Number.POSITIVE_INFINITY)))).toEqual(
      lockFor(Number.MAX_SAFE_INTEGER),
    );
  });

  test("keeps the field `value` of a deletion", () => {
    const deletion: Write = { key: new Uint8Array(1), value: undefined, strength: "no-key-update" };
    const work: TabletWork = { writes: [deletion], locks: [], absent: [], reads: [], snapshot: TIMESTAMP_ZERO };
    const request: TabletRequest = { type: "one-phase-commit", transaction, at: timestamp(9), work };
    expect(tabletRequest.decode(tabletRequest.encode(request))).toStrictEqual(request);
  });

  test("wastes no memory, and does not copy values when it decodes", () => {
    const written: Write = { key: new Uint8Array(26), value: new Uint8Array(100_000), strength: "update" };
    const work: TabletWork = { writes: [written], locks: [], absent: [], reads: [], snapshot: TIMESTAMP_ZERO };
    const bytes = tabletRequest.encode({ type: "one-phase-commit", transaction, at: timestamp(9), work });
    expect(bytes.buffer.byteLength).toBeLessThan(100_200);
    const decoded = tabletRequest.decode(bytes);
    const [first] = decoded.type === "one-phase-commit" ? decoded.work.writes : [];
    expect(first?.value?.buffer).toBe(bytes.buffer);
  });
});

describe("counts", () => {
  test("larger than the message are rejected immediately", () => {
    // A read of 2^40 keys.
    const count = [0x80, 0x80, 0x80, 0x80, 0x80, 0x20];
    const bytes = Uint8Array.of(1, 0, 1, 0, 0, 0, 0, 0, 0, 0, 0, ...count);
    expect(() => tabletRequest.decode(bytes)).toThrow("1099511627776 elements do not fit into 0 bytes");
  });
});
