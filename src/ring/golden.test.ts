/**
 * Frozen results. Stored data are where these functions have placed them. If a line here must change, stored data
 * cannot be found any more: you need another HASH_VERSION or another seed instead. The values were recorded once, and
 * every process, engine and machine must compute the same.
 */
import { describe, expect, it } from "vitest";
import { HASH_VERSION, hashBytes, hashKey } from "./key-hash.ts";
import type { Placement } from "./placement.ts";
import { SlotTable } from "./slot-table.ts";
import { kinds, someNodes, spacedHashes } from "./testing/placements.ts";

/** A single number for the owners of 10 000 hashes and the three nodes of 200 keys. */
function fingerprint(placement: Placement): string {
  const owners = [...spacedHashes(10_000)].map((hash) => placement.nodes[placement.locate(hash)]?.id).join();
  const threes = Array.from({ length: 200 }, (_, i) => placement.getN(`key-${i}`, 3).join("+")).join();
  return hashKey(`${owners};${threes}`).toString(16).padStart(8, "0");
}

const golden: Readonly<Record<string, readonly [plain: string, weighted: string]>> = {
  ring: ["2d0b4709", "bccdc749"],
  rendezvous: ["a56e7249", "a22378dc"],
  "multi-probe": ["1670e195", "27cde56b"],
  "bounded ring": ["2d0b4709", "bccdc749"],
  maglev: ["fe0830af", "2ba872a9"],
  "slot table": ["9d2b241c", "6a878332"],
  ketama: ["7ca4f996", "134b4e65"],
  jump: ["e45a8b74", "e5524ef9"],
  anchor: ["5b024afe", "74204c7b"],
};

describe("golden results, which no library can change (3FS's SHUFFLE_METHOD)", () => {
  it("are those of hash version 1", () => {
    expect(HASH_VERSION).toBe(1);
    expect(["", "a", "user:7", "猫", "0123456789abcdef0123"].map((key) => hashKey(key, 7))).toEqual([
      3618484216, 3666002600, 2138103587, 4158518973, 1390722128,
    ]);
  });
  it.each(kinds)("$name", ({ name, make, hasWeights }) => {
    const nodes = someNodes(17, 4);
    const weighted = hasWeights ? nodes.map((node, i) => ({ ...node, weight: 1 + (i % 3) })) : nodes.slice(0, 7);
    const changed = make(nodes).with(
      { type: "remove", id: "node-16" },
      { type: "add", node: { id: "x", zone: "zone-9" } },
    );
    expect([fingerprint(changed), fingerprint(make(weighted))]).toEqual(golden[name]);
  });
  it("slot table with three copies, over several changes", () => {
    const table = new SlotTable({ nodes: someNodes(17, 4), slots: 512, seed: 3 })
      .with({ type: "reweight", id: "node-3", weight: 2.5 })
      .with({ type: "remove", id: "node-8" });
    expect(hashBytes(table.snapshot()).toString(16)).toBe("9233cc30");
  });
});
