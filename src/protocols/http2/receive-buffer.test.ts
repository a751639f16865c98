/** The queue compared with a simple one. */
import * as fc from "fast-check";
import { describe, expect, it } from "vitest";
import { ReceiveBuffer } from "./receive-buffer.ts";

describe("ReceiveBuffer", () => {
  it("returns all bytes in order, for any sequence of pushes and shifts", async () => {
    await fc.assert(
      fc.property(
        fc.array(fc.oneof(fc.nat(40_000), fc.nat(20), fc.constant("shift" as const)), { maxLength: 20 }),
        (steps) => {
          const held = new ReceiveBuffer();
          let next = 0;
          let expected = 0;
          const check = (bytes: Uint8Array): void => {
            let wrong = 0;
            for (const byte of bytes) if (byte !== (expected++ & 0xff)) wrong++;
            expect(wrong).toBe(0);
          };
          const given: Uint8Array[] = [];
          for (const step of steps) {
            if (step !== "shift") {
              held.push(Uint8Array.from({ length: step }, () => next++ & 0xff));
            } else {
              const bytes = held.shift();
              expect(bytes === undefined).toBe(next === expected + given.reduce((sum, one) => sum + one.length, 0));
              if (bytes !== undefined) given.push(bytes);
            }
            expect(held.length).toBe(next - given.reduce((sum, one) => sum + one.length, 0));
          }
          for (const bytes of given) check(bytes); // at the end, because returned buffers must not be written to again
          for (let bytes = held.shift(); bytes !== undefined; bytes = held.shift()) check(bytes);
          expect(expected).toBe(next);
        },
      ),
      { numRuns: 40, seed: 3 },
    );
  });

  it("copies the bytes, so the caller may change its array", () => {
    const held = new ReceiveBuffer();
    const bytes = Buffer.from("abc");
    held.push(bytes);
    bytes.fill(0);
    expect(Buffer.from(held.shift() ?? []).toString()).toBe("abc");
  });
});
