/** Which errors of the tablets' engine stop the node. */
import { expect, test, vi } from "vitest";
import { utf8 } from "../../base/bytes.ts";
import { AlthingError } from "../../base/errors.ts";
import { fakePorts } from "../../sim/testing/fake-ports.ts";
import { MemoryEngine, memoryEngineOpener } from "../../storage/engine/memory-engine.ts";
import { TabletEngine } from "./tablet-engine.ts";

test.each([
  ["DISK_FAILED", true],
  ["DISK_FULL", false],
] as const)("tablet-engine/failed-write-stops: %s in a GC step stops the node: %s", async (code, stops) => {
  const ports = fakePorts({});
  const failures: AlthingError[] = [];
  const engine = new TabletEngine(ports, {
    engines: memoryEngineOpener(ports),
    isAlone: () => false,
    hasSpaceForDeleted: () => true,
    isSpaceLow: () => false,
    onSegmentWork: () => undefined,
    onTabletDamage: undefined,
    fail: (error) => failures.push(error),
  });
  const shared = await engine.open();
  const tombstone = shared.createTombstone([{ from: utf8("a"), to: utf8("b") }]);
  await shared.write(tombstone.writes);
  shared.scheduleDeletion(tombstone);

  const error = new AlthingError(code, "Cannot sync the engine");
  using _write = vi.spyOn(MemoryEngine.prototype, "write").mockRejectedValueOnce(error);
  await expect(shared.gcStep()).rejects.toBe(error);
  expect(failures).toEqual(stops ? [error] : []);
  await engine.close();
});
