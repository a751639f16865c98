import { expect, it } from "vitest";
import { decodePut } from "./decode-put.ts";
import { PutRequest } from "./messages.ts";

function outcome(decode: (bytes: Uint8Array) => PutRequest, bytes: Uint8Array): string {
  try {
    const { key, value, lease, prevKv, ignoreValue, ignoreLease } = decode(bytes);
    const views = [key, value].map(({ byteOffset, length }) => (length === 0 ? "empty" : `${byteOffset}+${length}`));
    return [...views, lease, prevKv, ignoreValue, ignoreLease].join(" ");
  } catch (error) {
    return String(error);
  }
}

it("decodePut() agrees with the generic decoder on valid, truncated and damaged requests", () => {
  for (const keyBytes of [0, 1, 127, 128]) {
    for (const valueBytes of [0, 1, 127, 128, 16_383, 16_384]) {
      for (const more of [{}, { lease: 7n }, { prevKv: true }]) {
        const [key, value] = [new Uint8Array(keyBytes).fill(0x12), new Uint8Array(valueBytes).fill(0x20)];
        const valid = PutRequest.encode({ key, value, ...more }, 3).subarray(3);
        const inputs = [valid, valid.subarray(0, -1)];
        for (const at of [0, 1, keyBytes + 2, keyBytes + 3, keyBytes + 4].filter((at) => at < valid.length)) {
          inputs.push(valid.subarray(0, at), ...[0, 0x7f, 0x80].map((byte) => valid.with(at, byte)));
        }
        const all = (decode: typeof decodePut): string[] => inputs.map((bytes) => outcome(decode, bytes));
        expect(all(decodePut)).toEqual(all((bytes) => PutRequest.decode(bytes)));
      }
    }
  }
});
