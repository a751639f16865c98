/** Arbitrary remote calls and their parts, for property tests and the fuzzer. */
import * as fc from "fast-check";
import { timestamp } from "../../base/timestamp.ts";
import { rowLockStrengths } from "../../txn/tablet-protocol.ts";
import { transactionId } from "../../txn/transaction-id.ts";
import { HANDLE_BYTES, type TransactionCall } from "../remote/call-wire.ts";

export const type = <T extends string>(name: T): fc.Arbitrary<T> => fc.constant(name);
export const maybe = <T>(of: fc.Arbitrary<T>): fc.Arbitrary<T | undefined> => fc.option(of, { nil: undefined });
export const bytes = fc.uint8Array({ maxLength: 9 });
const keys = fc.array(bytes, { maxLength: 4 });
const strength = fc.constantFrom(...rowLockStrengths);
const waitMs = fc.nat(90_000);
const locking = fc.oneof(fc.constant({}), fc.record({ lock: strength }), fc.record({ lock: strength, waitMs }));
const writes = fc.array(fc.record({ key: bytes, value: maybe(bytes) }), { maxLength: 4 });
const range = fc.record({ from: bytes, to: maybe(bytes) });
export const at = fc.maxSafeNat().map(timestamp);
const id = fc.nat(1_000).map((counter) => transactionId({ start: timestamp(7), process: 3, counter }));
export const ids = fc.array(id, { maxLength: 3 });

const step = fc.oneof(
  fc.tuple(fc.record({ type: type("read"), keys }), locking).map(([a, b]) => ({ ...a, ...b })),
  fc.record({ type: type("read"), keys, at }),
  fc
    .tuple(
      fc.record(
        { type: type("scan"), range, reverse: fc.boolean(), limit: fc.maxSafeNat(), at: at.filter((it) => it > 0) },
        { requiredKeys: ["type", "range", "reverse", "limit"] },
      ),
      locking,
    )
    .map(([a, b]) => ({ ...a, ...b })),
  fc.record({ type: type("lock"), keys, strength }),
  fc.record({ type: type("lock"), keys, strength, waitMs }),
  fc.record({
    type: type("write"),
    writes: fc.array(
      fc.record(
        {
          key: bytes,
          value: maybe(bytes),
          strength: fc.constantFrom("update", "no-key-update"),
          locks: fc.constant(true),
          ifAbsent: fc.constant(true),
        },
        { requiredKeys: ["key", "value"] },
      ),
      { maxLength: 3 },
    ),
  }),
  fc.record({ type: fc.constantFrom("savepoint", "release", "roll-back-to"), number: fc.nat() }),
);
const level = fc.constantFrom("serializable", "repeatable-read", "read-committed");
const common = {
  handle: fc.uint8Array({ minLength: HANDLE_BYTES, maxLength: HANDLE_BYTES }),
  isRetry: fc.boolean(),
  options: fc.oneof(fc.record({ level }), fc.record({ level, lockMs: waitMs })),
};
export const call = fc.oneof(
  fc.record({ ...common, number: fc.integer({ min: 1 }), action: fc.record({ type: type("run"), writes, step }) }),
  fc.record({ ...common, number: fc.integer({ min: 1 }), action: fc.record({ type: type("commit"), writes }) }),
  fc.record({
    ...common,
    number: fc.constant(1),
    options: fc.record({ level, readBefore: fc.record({ at, keys }) }),
    action: fc.record({ type: type("commit"), writes }),
  }),
  fc.record({ ...common, number: fc.integer({ min: 1 }), action: fc.record({ type: type("read"), step }) }),
  fc.record({
    ...common,
    number: fc.constant(1),
    action: fc.record({
      type: type("watch"),
      watcher: fc.maxSafeNat(),
      keys: fc.array(fc.record({ key: bytes, after: at }), { maxLength: 4 }),
    }),
  }),
  fc.record({
    ...common,
    number: fc.constant(0),
    action: fc.record({ type: fc.constantFrom("heartbeat", "abort") }),
  }),
) as fc.Arbitrary<TransactionCall>; // unions of records lose which type has which fields
