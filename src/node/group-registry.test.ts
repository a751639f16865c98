import { expect, test, vi } from "vitest";
import { AlthingError } from "../base/errors.ts";
import { groupId, logIndex, term } from "../base/ids.ts";
import { MemoryDisk } from "../host/memory-disk.ts";
import { nodeKernels } from "../host/node-kernels.ts";
import { GroupRegistry } from "./group-registry.ts";

test("group-registry/durable-destroy: a write that fails does not undo the next change", async () => {
  const ports = { disk: new MemoryDisk(), kernels: nodeKernels };
  const registry = await GroupRegistry.open(ports);
  const [group, promises] = [groupId(1_000), { index: logIndex(5), term: term(2) }];
  await registry.create(group);
  await registry.destroy(group, promises);
  await registry.create(group);
  vi.spyOn(ports.disk, "open").mockRejectedValueOnce(new AlthingError("DISK_FULL", "Cannot write: the disk is full"));
  const results = await Promise.allSettled([registry.clearPromises(group), registry.destroy(group, promises)]);
  expect(results.map(({ status }) => status)).toEqual(["rejected", "fulfilled"]);
  expect((await GroupRegistry.open(ports)).replica(group)).toEqual({ type: "destroyed", promises });
});
