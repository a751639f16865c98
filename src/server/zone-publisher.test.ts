import { expect, test } from "vitest";
import { nodeId } from "../base/ids.ts";
import { defaultNodeRecord, nodeRecord, nodeRecordUpdate } from "../node/placement/node-records.ts";
import { MapDirectory } from "../node/placement/testing/map-directory.ts";
import { fakePorts } from "../sim/testing/fake-ports.ts";
import { publishZone } from "./zone-publisher.ts";

test("publishZone() waits for a leader, replaces the zone, and keeps the rest of the record", async () => {
  const [id, directory, ports] = [nodeId(2), new MapDirectory(), fakePorts({})];
  const before = { ...defaultNodeRecord, zone: "old", weight: 3_000, drained: true };
  await directory.update(nodeRecordUpdate(directory, id, before));
  let hasLeader = false;
  const task = publishZone("west", { id, directory, hasLeader: () => hasLeader }, ports);
  await ports.clock.advance(1_000);
  expect(nodeRecord(directory, id)).toEqual(before);
  hasLeader = true;
  await ports.clock.advance(100);
  await task.settled();
  expect(nodeRecord(directory, id)).toEqual({ ...before, zone: "west" });
  expect(task.status().state).toBe("done");
});
