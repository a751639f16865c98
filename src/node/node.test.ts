/**
 * A complete node with simulated ports: what it reports about its readiness and its resources. The simulator tests
 * clusters.
 */
import { expect, test } from "vitest";
import { logIndex } from "../base/ids.ts";
import { FakeDisk, FakeObserver, fakePorts } from "../sim/testing/fake-ports.ts";
import { configOf } from "../sim/testing/group-scenario.ts";
import { ManualClock } from "../sim/testing/manual-clock.ts";
import { memoryEngineOpener } from "../storage/engine/memory-engine.ts";
import { AlthingNode } from "./node.ts";

test("AlthingNode.unreadiness() gives the reasons; resources are reported until the node closes", async () => {
  const [clock, disk, observer] = [new ManualClock(), new FakeDisk(), new FakeObserver()];
  disk.spaceBytes = 1_000_000_000;
  const ports = fakePorts({ clock, disk, observer });
  const node = await AlthingNode.open(ports, memoryEngineOpener(ports), configOf(1, 1));
  expect(node.unreadiness()).toEqual(["no leader is known"]);
  await clock.advance(3_000);
  expect(node.unreadiness()).toEqual([]);
  expect(observer.of("resources")).toMatchObject([{ engine: "meta", diskFreeBytes: expect.any(Number) }]);

  const status = node.group.status.bind(node.group);
  node.group.status = () => ({ ...status(), damaged: true });
  expect(node.unreadiness()).toEqual(["damaged log entries are being repaired"]);
  const members = node.group.members.map((member) => ({ ...member, incarnation: 0 }));
  node.group.status = () => ({ ...status(), configuration: { members, outgoing: [] } });
  expect(node.unreadiness()).toEqual(["this node waits for its data, or a new cluster for its voters"]);
  node.group.status = () => ({ ...status(), removedAsOf: logIndex(9) });
  expect(node.unreadiness()).toEqual(["this node was removed from the cluster"]);
  expect(node.status().group.removedAsOf).toBe(9);

  const closed = node.close();
  await clock.advance(2_000);
  await closed;
  expect(clock.timerCount).toBe(0);
});

test("node/failed-sync-stops: a failed sync of the audit log stops the node", async () => {
  const [clock, disk, observer] = [new ManualClock(), new FakeDisk(), new FakeObserver()];
  disk.spaceBytes = 1_000_000_000;
  const ports = fakePorts({ clock, disk, observer });
  const node = await AlthingNode.open(ports, memoryEngineOpener(ports), configOf(1, 1));
  disk.failsAt = "audit";
  node.audit.record({ category: "login", action: "peer.login", outcome: "failure", user: undefined, address: "a:1" });
  await clock.advance(1_000);
  expect(observer.of("node-failed")).toMatchObject([{ code: "DISK_FAILED", why: expect.stringContaining("audit") }]);

  const closed = node.close();
  await clock.advance(2_000);
  await closed;
});
