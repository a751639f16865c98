/** Ketama against npm's hashring: every key must be on the same server. MD5 against RFC 1321 and Node.js. */
import { createHash } from "node:crypto";
import { createRequire } from "node:module";
import { describe, expect, it } from "vitest";
import { Ketama } from "./ketama.ts";
import { md5Words } from "./md5.ts";

interface HashRing {
  get(key: string): string;
  range(key: string, size: number): readonly string[];
}
// A CommonJS package without types.
const HashRing = createRequire(import.meta.url)("hashring") as new (
  servers: Readonly<Record<string, unknown>>,
  algorithm: string,
  options: Readonly<Record<string, unknown>>,
) => HashRing;

function hex(words: readonly number[]): string {
  return words.map((word) => Buffer.from(Uint32Array.of(word).buffer).toString("hex")).join("");
}

describe("md5Words()", () => {
  it.each([
    ["", "d41d8cd98f00b204e9800998ecf8427e"],
    ["a", "0cc175b9c0f1b6a831c399e269772661"],
    ["abc", "900150983cd24fb0d6963f7d28e17f72"],
    ["message digest", "f96b697d7cb7938d525a2f31aaf161d0"],
    ["abcdefghijklmnopqrstuvwxyz", "c3fcd3d76192e4007dfb496cca67e13b"],
  ])("of %j is that of RFC 1321, A.5", (text, digest) => {
    expect(hex(md5Words(Buffer.from(text)))).toBe(digest);
  });
  it("equals that of Node.js for every length around one block", () => {
    for (let length = 0; length < 200; length++) {
      const bytes = Buffer.alloc(length, length);
      expect(hex(md5Words(bytes))).toBe(createHash("md5").update(bytes).digest("hex"));
    }
  });
});

const keys = Array.from({ length: 3_000 }, (_, i) => `user:${i * 7}:é`);

describe("Ketama", () => {
  it.each([
    ["equal servers", [1, 1, 1, 1, 1], {}, {}],
    ["weights", [1, 2, 3, 10, 1], {}, {}],
    ["hash_ring", [1, 1, 2], { compatibility: "hash_ring" }, { compatibility: "hash_ring" }],
    ["another vnode count", [1, 5, 1], { "vnode count": 100 }, { virtualNodes: 100 }],
    ["a default port", [1, 1, 1], { "default port": 11_211 }, { defaultPort: 11_211 }],
  ] as const)("puts every key where hashring puts it: %s", (_, weights, theirs, ours) => {
    const nodes = weights.map((weight, i) => ({ id: `10.0.0.${i + 1}:${i % 2 === 0 ? 11_211 : 11_212}`, weight }));
    const theirRing = new HashRing(Object.fromEntries(nodes.map(({ id, weight }) => [id, { weight }])), "md5", {
      ...theirs,
      "max cache size": 1,
    });
    const ring = new Ketama({ nodes, ...ours });
    for (const key of keys) {
      expect(ring.get(key)).toBe(theirRing.get(key));
    }
    for (const key of keys.slice(0, 200)) {
      expect(ring.getN(key, 3, { spread: "none" })).toEqual(theirRing.range(key, 3));
    }
  });
  it("getN() can return every node, even one whose weight gives it no point", () => {
    const ring = new Ketama({
      nodes: [
        { id: "a:1", weight: 10_000 },
        { id: "b:1", weight: 1, zone: "z" },
      ],
    });
    expect(ring.getN("key", 2)).toEqual(["a:1", "b:1"]);
    expect(ring.getN("key", 2, { spread: "none" })).toEqual(["a:1", "b:1"]);
  });
  it("gives the same results from a snapshot", () => {
    const ring = new Ketama({ nodes: ["a:1", "b:1", "c:1"].map((id) => ({ id })) });
    const again = Ketama.from(ring.snapshot());
    expect(keys.map((key) => again.get(key))).toEqual(keys.map((key) => ring.get(key)));
  });
});
