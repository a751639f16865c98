import { BlockList, isIP } from "node:net";
import * as fc from "fast-check";
import { expect, test } from "vitest";
import { isInNetworks, parseNetwork } from "./ip-network.ts";

const runs = { seed: 1, numRuns: process.env["ALTHING_LONG"] === "1" ? 50_000 : 1_000 };
const contains = (network: string, address: string): boolean =>
  isInNetworks(address, [parseNetwork(network) ?? []].flat());

test("parseNetwork() accepts the addresses that node:net accepts", async () => {
  const pieces = fc.array(
    fc.constantFrom(":", "::", ".", "0", "01", "1", "255", "256", "fFfF", "1:2:3:", "1.2.3.4", "g", " ", "１"),
    { maxLength: 8 },
  );
  const texts = fc.oneof(
    fc.ipV4(),
    fc.ipV6(),
    pieces.map((parts) => parts.join("")),
  );
  await fc.assert(
    fc.property(texts, (text) => (parseNetwork(text) !== undefined) === (isIP(text) !== 0)),
    runs,
  );
});

test.each([
  "10.1.1.1/",
  "10.0.0.0/33",
  "10.0.0.0/-1",
  "10.0.0.0/08",
  "10.0.0.0/8/8",
  "10.0.0.0/ 8",
  "::/129",
  "/8",
  "",
])("parseNetwork() rejects %j", (text) => expect(parseNetwork(text)).toBeUndefined());

test("isInNetworks() agrees with node:net for addresses that differ in one bit", async () => {
  const ipv4 = (value: bigint): string => [24n, 16n, 8n, 0n].map((shift) => (value >> shift) & 255n).join(".");
  const ipv6 = (value: bigint): string =>
    value
      .toString(16)
      .padStart(32, "0")
      .replaceAll(/.{4}(?!$)/g, "$&:");
  for (const [family, bits, format] of [
    ["ipv4", 32, ipv4],
    ["ipv6", 128, ipv6],
  ] as const) {
    const bases = fc.bigInt(1n << BigInt(bits - 2), (1n << BigInt(bits)) - 1n);
    const agrees = fc.property(bases, fc.nat(bits), fc.nat(bits - 1), (base, length, bit) => {
      const list = new BlockList();
      list.addSubnet(format(base), length, family);
      const address = format(base ^ (1n << BigInt(bit)));
      return contains(`${format(base)}/${length}`, address) === list.check(address, family);
    });
    await fc.assert(agrees, runs);
  }
});

test("isInNetworks() keeps the families apart, except for IPv4-mapped addresses", () => {
  expect([contains("::/0", "1.2.3.4"), contains("0.0.0.0/0", "::1"), contains("0.0.0.0/0", "")]).toEqual([
    false,
    false,
    false,
  ]);
  expect([
    contains("1.2.0.0/16", "::ffff:102:304"),
    contains("::ffff:1.2.0.0/112", "1.2.3.4"),
    contains("fe80::/10", "fe80::1%eth0"),
  ]).toEqual([true, true, true]);
});
