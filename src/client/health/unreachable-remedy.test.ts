import { expect, test } from "vitest";
import type { ReplicationReport } from "../../node/replication/replication-report.ts";
import { unreachableRemedy } from "./unreachable-remedy.ts";

/** The advice for node 2, which holds nothing. */
function remedy(factor: number): string {
  const nodes = [1, 2, 3, 4].map((node) => ({
    node,
    state: node === 2 ? "dead" : "live",
    drained: false,
    replicas: 0,
  }));
  const none = { total: 0, unavailable: 0 };
  const report = { factor, copiesWanted: factor, nodes, tablets: none, blobs: none };
  return unreachableRemedy(2n, report as unknown as ReplicationReport, (args) => args);
}

test("an empty node must be drained first only with a replication factor of 1", () => {
  expect(remedy(3)).toBe("start it, or member remove 2");
  expect(remedy(1)).toBe("start it; if it is lost, member drain 2, and then member remove 2");
});
