import { createHash, createHmac } from "node:crypto";
import * as fc from "fast-check";
import { expect, test } from "vitest";
import { hmacSha256, sha256 } from "./sha256.ts";

test("sha256() equals Node's implementation", async () => {
  await fc.assert(
    fc.property(fc.uint8Array({ maxLength: 1_000, size: "max" }), (bytes) => {
      expect(Buffer.from(sha256(bytes)).toString("hex")).toBe(createHash("sha256").update(bytes).digest("hex"));
    }),
    { numRuns: 200 },
  );
});

test("hmacSha256() equals the host's, also for keys that are longer than a block", async () => {
  await fc.assert(
    fc.property(fc.uint8Array({ maxLength: 100, size: "max" }), fc.uint8Array({ maxLength: 200 }), (key, message) => {
      const theirs = createHmac("sha256", key).update(message).digest("hex");
      expect(Buffer.from(hmacSha256(key, message)).toString("hex")).toBe(theirs);
    }),
    { numRuns: 200 },
  );
});
