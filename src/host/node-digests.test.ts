import { createHash, createHmac } from "node:crypto";
import { expect, test } from "vitest";
import { encodedHmacSha256, hmacSha256, NodeDigest } from "./node-digests.ts";

const bytes = (length: number): Uint8Array => Uint8Array.from({ length }, (_, i) => i * 31 + length);
/** Around the size of a block, and around the longest message that is kept. */
const lengths = [0, 1, 55, 63, 64, 65, 4_095, 4_096, 4_097, 10_000];

test("hmacSha256() equals Node's for keys and messages of every kind of length", () => {
  for (const key of lengths.map(bytes)) {
    for (const message of lengths.map(bytes)) {
      expect(hmacSha256(key, message)).toEqual(new Uint8Array(createHmac("sha256", key).update(message).digest()));
    }
  }
});

test("encodedHmacSha256() signs a string as UTF-8, whatever was signed before", () => {
  const key = bytes(32);
  for (const character of ["a", "é", "€", "😀"]) {
    for (const text of [0, 1, 1, 120, 1_365, 1_366, 4_097].map((count) => character.repeat(count)))
      expect(encodedHmacSha256(key, text, "hex")).toBe(createHmac("sha256", key).update(text).digest("hex"));
  }
});

test("NodeDigest equals Node's hashes, however the message is cut, and although its parts change afterwards", () => {
  for (const algorithm of ["sha256", "sha1", "md5"] as const) {
    for (const cuts of [[], [0], [1_024], [4_096], [4_097], [10, 20], [4_096, 1], [5_000, 5_000, 3]]) {
      const digest = new NodeDigest(algorithm);
      const expected = createHash(algorithm);
      for (const part of cuts.map(bytes)) {
        expected.update(part);
        digest.update(part);
        part.fill(0);
      }
      expect(digest.digest()).toEqual(new Uint8Array(expected.digest()));
    }
  }
});
