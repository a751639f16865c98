import * as fc from "fast-check";
import { describe, expect, it } from "vitest";
import { byteValues, decodeValue, encodeValue, type JsonCompatible, jsonValues, textValues } from "./value-codec.ts";

describe("jsonValues", () => {
  it("decodes to the value that was encoded", async () => {
    await fc.assert(
      fc.property(fc.jsonValue(), (value) => {
        const given = JSON.parse(JSON.stringify(value)) as JsonCompatible; // −0 is 0 in JSON
        expect(jsonValues.decode(jsonValues.encode(given))).toEqual(given);
      }),
    );
  });

  it("leaves out undefined properties, and rejects values that JSON would change, with their path", () => {
    expect(jsonValues.decode(jsonValues.encode({ a: undefined, b: 1 }))).toEqual({ b: 1 });
    const circle: Record<string, unknown> = {};
    circle["self"] = circle;
    class Account {
      readonly balance = 1;
    }
    for (const [value, message] of [
      [Number.NaN, "JSON cannot hold NaN"],
      [{ seen: [new Date(0)] }, "JSON cannot hold an instance of Date (at seen.0)"],
      [new Map(), "JSON cannot hold an instance of Map"],
      [new Account(), "JSON cannot hold an instance of Account"],
      [[undefined], "JSON cannot hold undefined (at 0)"],
      [{ size: 1n }, "JSON cannot hold a bigint (at size)"],
      [() => 1, "JSON cannot hold a function"],
      [circle, "the value is nested more than 1000 levels deep, or contains itself"],
    ] as const) {
      expect(() => jsonValues.encode(value)).toThrow(new TypeError(message));
    }
  });
});

describe("encodeValue()", () => {
  it("copies a Buffer, and the bytes of a codec that reuses them", () => {
    const buffer = Buffer.of(1);
    const reusing = { encode: () => buffer, decode: () => 1 };
    const kept = [encodeValue("put", byteValues, buffer), encodeValue("put", reusing, 1), byteValues.decode(buffer)];
    buffer.fill(2);
    expect(kept.map((bytes) => bytes[0])).toEqual([1, 1, 1]);
  });

  it("does not expose the stored bytes through a codec that returns a view of them", () => {
    const stored = Uint8Array.of(1, 1);
    decodeValue<Uint8Array>("get", { encode: (bytes) => bytes, decode: (bytes) => bytes.subarray(1) }, stored).fill(2);
    expect(stored).toEqual(Uint8Array.of(1, 1));
  });

  it("fails with REQUEST_INVALID when a codec throws, or returns something else than bytes", () => {
    const refused = expect.objectContaining({ code: "REQUEST_INVALID" }) as Error;
    expect(() => encodeValue("put", textValues, 7 as unknown as string)).toThrow(refused);
    expect(() => encodeValue("put", textValues, "\ud800")).toThrow(refused);
    expect(() => encodeValue("put", byteValues, [1] as unknown as Uint8Array)).toThrow(refused);
    const careless = { encode: () => "text" as unknown as Uint8Array, decode: () => 1 };
    expect(() => encodeValue("put", careless, 1)).toThrow("Cannot put: the codec returned a string, not bytes");
  });

  it("fails with VALUE_TOO_DEEP for a value that is nested 6,000 deep, as many programs could not read it", () => {
    let deep: JsonCompatible = 1;
    for (let level = 0; level < 6_000; level++) deep = [deep];
    expect(() => encodeValue("put", jsonValues, deep)).toThrow(expect.objectContaining({ code: "VALUE_TOO_DEEP" }));
  });
});
