import { expect, test } from "vitest";
import { testEnvironment } from "../../sql/values/testing/test-environment.ts";
import { allBuiltinTypes } from "../../sql/values/type-registry.ts";
import { MessageWriter } from "./server-messages.ts";

/** The type, the length, the number of columns, and the length of the first value. */
const HEADER_BYTES = 11;

test("MessageWriter.dataRow() writes each text type in its own binary format", () => {
  const environment = testEnvironment();
  const types = allBuiltinTypes().filter(
    ({ representation, name }) => /text/.test(representation) && name !== "aclitem",
  );
  expect(types.map(({ name }) => name)).toEqual(expect.arrayContaining(["text", "bpchar", "char"]));
  for (const type of types) {
    for (const value of type.name.endsWith("_snapshot") ? ["10:20:10,14"] : ["", "a ", "é", "Zoë 😀".repeat(20)]) {
      const writer = new MessageWriter();
      writer.dataRow([value], [{ name: "c", type, typmod: -1, tableOid: 0, columnNumber: 0 }], [1], environment);
      const message = writer.take();
      expect([...message.subarray(HEADER_BYTES)], type.name).toEqual([...type.binaryOf(value, environment)]);
      expect(message.readInt32BE(HEADER_BYTES - 4)).toBe(message.length - HEADER_BYTES);
    }
  }
});
