/** A declaration gives the documented bytes, and its decoder rejects all others. */
import { expect, test } from "vitest";
import { AssertionError } from "./assert.ts";
import { BytesError } from "./bytes.ts";
import * as c from "./codec.ts";

type Message =
  | { readonly type: "ping" }
  | {
      readonly type: "put";
      readonly isNew: boolean;
      readonly isLast: boolean;
      readonly keys: readonly string[];
      readonly limit?: number;
      readonly guard?: { readonly key: Uint8Array; readonly version: number };
      readonly hint?: string;
    };

const message = c.versioned(
  7,
  c.union<Message>({
    ping: {},
    put: {
      ...c.flags("isNew", "isLast"),
      keys: c.list(c.text),
      limit: c.optionalVarint,
      guard: c.optionalStruct({ key: c.optionalBytes, version: c.varint }),
      ...c.unsent("hint"),
    },
  }),
);
const put: Message = { type: "put", isNew: false, isLast: true, keys: ["a"] };

test.each<[Message, number[]]>([
  [{ type: "ping" }, [7, 0]],
  [put, [7, 1, 2, 1, 1, 97, 0, 0]],
  [{ ...put, limit: 0, guard: { key: Uint8Array.of(9), version: 5 } }, [7, 1, 2, 1, 1, 97, 1, 2, 9, 5]],
])("%j has its fields in the declared order", (given, bytes) => {
  expect([...message.encode(given)]).toEqual(bytes);
  expect(message.decode(Uint8Array.from(bytes))).toStrictEqual(given);
});

test("unsent() omits a field", () => {
  expect(message.encode({ ...put, hint: "local" })).toEqual(message.encode(put));
});

test.each([
  [[8, 0], "version 8"],
  [[7, 2], "an unknown tag 2"],
  [[7, 0, 0], "1 trailing bytes"],
  [[7, 1, 4, 0, 0, 0], "unknown flags"],
  [[7, 1, 0, 100, 0, 0], "100 elements do not fit into 2 bytes"],
  [[7, 1, 0, 0, 0], "expected 1 bytes"],
])("decode() rejects %j", (bytes, reason) => {
  const decode = (): Message => message.decode(Uint8Array.from(bytes));
  expect(decode).toThrow(BytesError);
  expect(decode).toThrow(reason);
});

test("repeated() rejects more items than its limit", () => {
  expect(c.repeated(c.u8, 2).decode(Uint8Array.of(1, 2))).toEqual([1, 2]);
  expect(() => c.repeated(c.u8, 2).decode(Uint8Array.of(1, 2, 3))).toThrow("more than 2 elements");
});

test("encode() asserts that a variant is declared", () => {
  expect(() => message.encode({ type: "other" } as never)).toThrow(AssertionError);
});

test("encode() returns bytes that later calls do not change, also when they are nested or large", () => {
  const nested = c.pair(
    c.u8,
    c.bytes.map<string>(
      (text) => c.text.encode(text),
      (bytes) => c.text.decode(bytes),
    ),
  );
  const large = c.rest.encode(new Uint8Array(3 * 1024 * 1024).fill(1));
  const first = nested.encode([5, "a"]);
  nested.encode([6, "b"]);
  expect([...first]).toEqual([5, 2, 1, 97]);
  expect(large.subarray(0, 2)).toEqual(Uint8Array.of(1, 1));
});
