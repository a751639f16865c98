/** The wire format of remote calls: decoding returns what was encoded, and other bytes are rejected. */
import * as fc from "fast-check";
import { describe, expect, test } from "vitest";
import { BytesError } from "../../base/bytes.ts";
import { timestamp } from "../../base/timestamp.ts";
import { at, bytes, call, ids, maybe, type } from "../testing/arbitrary-calls.ts";
import { type CallResponse, decodeCall, decodeCallResponse, encodeCall, encodeCallResponse } from "./call-wire.ts";

const outcome = fc.oneof(
  fc.record({ type: type("committed"), at }),
  fc.record({
    type: type("retry"),
    why: fc.constantFrom("changed", "intent", "forbidden", "contention", "unavailable"),
  }),
  fc.record({
    type: type("aborted"),
    why: fc.oneof(
      fc.record({ type: type("deadlock"), with: ids }),
      fc.record({ type: type("lock-timeout"), holders: ids }),
      fc.record({ type: fc.constantFrom("statement-timeout", "rollback") }),
    ),
  }),
  fc.record({ type: type("unknown") }),
);
const result = fc.oneof(
  fc.record({ type: type("values"), values: fc.array(maybe(bytes), { maxLength: 4 }) }),
  fc.record({
    type: type("values"),
    values: fc.array(maybe(bytes), { maxLength: 4 }),
    at: fc.integer({ min: 1 }).map(timestamp),
  }),
  fc.record({ type: type("rows"), rows: fc.array(fc.tuple(bytes, bytes), { maxLength: 4 }), at }),
  fc.record({ type: fc.constantFrom("locked", "written", "done") }),
  fc.record({ type: type("exists"), key: bytes }),
  fc.record({ type: type("rejected"), why: fc.string({ unit: "grapheme" }) }),
  fc.record({ type: type("failed"), outcome, isRecoverable: fc.boolean() }),
);
const response = fc.oneof(
  fc.record({ type: type("result"), result }),
  fc.record({ type: type("outcome"), outcome }),
  fc.record({ type: type("acknowledged") }),
) as fc.Arbitrary<CallResponse>;

describe("encoded calls and responses", () => {
  test("decode to what was encoded", async () => {
    await fc.assert(
      fc.property(call, (it) => {
        expect(decodeCall(encodeCall(it))).toEqual(it);
      }),
    );
    await fc.assert(
      fc.property(response, (it) => {
        expect(decodeCallResponse(encodeCallResponse(it))).toEqual(it);
      }),
    );
  });

  test("are rejected when bytes are missing or left over, the version is another one, or they are random", async () => {
    await fc.assert(
      fc.property(call, fc.nat(), (it, place) => {
        const whole = encodeCall(it);
        expect(() => decodeCall(whole.subarray(0, place % whole.length))).toThrow(BytesError);
        expect(() => decodeCall(Uint8Array.from([...whole, 0]))).toThrow(BytesError);
        expect(() => decodeCall(Uint8Array.from([9, ...whole.subarray(1)]))).toThrow("version 9");
      }),
    );
    await fc.assert(
      fc.property(fc.uint8Array({ maxLength: 60 }), (noise) => {
        try {
          decodeCall(Uint8Array.from([1, ...noise]));
        } catch (error) {
          expect(error).toBeInstanceOf(BytesError);
        }
      }),
    );
  });
});
