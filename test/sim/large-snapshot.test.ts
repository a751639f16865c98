/**
 * Snapshots that need many election timeouts to cross a link, while clients write. The leader stays, the writes hardly
 * notice, and the snapshots take not much longer than their bytes need. `ALTHING_LONG=1` takes 50 MB on both engines.
 */
import { expect, test } from "vitest";
import { isLong, upperLayerEngines } from "../../src/sim/testing/engines.ts";
import { runLargeSnapshot } from "./lib/large-snapshot.ts";

/** How long the snapshots need to cross the link. */
const crossingMs = isLong ? 10_000 : 4_000;
const runs = upperLayerEngines.flatMap((consensus) => [
  { consensus, way: "streams", largeGroups: 3, bytes: isLong ? 50_000_000 : 4_000_000 },
  // as to a node whose version knows no streams
  { consensus, way: "frames", largeGroups: 1, bytes: isLong ? 50_000_000 : 1_000_000 },
]);

test.each(runs)("large snapshots over $way cause no election and no stall, on $consensus", async (run) => {
  const { consensus, way, largeGroups, bytes } = run;
  const result = await runLargeSnapshot({
    consensus,
    largeGroups,
    snapshotBytes: bytes / largeGroups,
    bytesPerMs: bytes / crossingMs,
    durationMs: 5_000 + 1.5 * crossingMs,
    hasStreams: way === "streams",
  });
  expect([result.elections, result.failures]).toEqual([0, 0]);
  expect(result.installMs).toBeLessThan(2 * crossingMs);
  expect(result.putMs.length).toBeGreaterThan(crossingMs / 50);
  expect(result.putMs.at(-1)).toBeLessThan(100);
  // These entries cross the link that the snapshots fill.
  expect(result.followerPutMs.length).toBeGreaterThan(crossingMs / 500);
  expect(result.followerPutMs.at(-1)).toBeLessThan(300);
});
