import { expect, test } from "vitest";
import type { NodeConfig } from "../config/node-config.ts";
import { FakeDisk, fakePorts } from "../sim/testing/fake-ports.ts";
import { configOf } from "../sim/testing/group-scenario.ts";
import { ManualClock } from "../sim/testing/manual-clock.ts";
import { memoryEngineOpener } from "../storage/engine/memory-engine.ts";
import { AlthingNode } from "./node.ts";

/** Creates a node at the address `listed`, restarts it with `changes`, and returns its warnings. */
async function restart(listed: string, changes: Partial<NodeConfig>): Promise<readonly unknown[]> {
  const [clock, disk] = [new ManualClock(), new FakeDisk()];
  disk.spaceBytes = 1e12;
  const ports = fakePorts({ clock, disk });
  const engines = memoryEngineOpener(ports);
  for (const [address, settings] of [[listed, {}] as const, [changes.peerListen ?? listed, changes] as const]) {
    const initialMembers = [{ id: 1, name: "n1", address, clientUrls: [], acceptor: false }];
    const config = { ...configOf(1, 1), peerListen: address, initialMembers, ...settings };
    const opening = AlthingNode.open(ports, engines, config);
    await clock.advance(2_000);
    const closing = (await opening).close();
    await clock.advance(2_000);
    await closing;
  }
  return ports.observer.of("peer-address-mismatch").map((event) => event["why"]);
}

test.each([
  ["127.0.0.1:7401", "127.0.0.1:7501"],
  ["127.0.0.1:7401", "10.0.0.1:7401"],
  ["old.example:7401", "new.example:7401"],
  ["db.example:7401", "0.0.0.0:7501"],
])("a node that is listed at %s and listens on %s warns", async (listed, peerListen) => {
  const cause = `listens on ${peerListen}, but the other nodes connect to ${listed}`;
  expect(await restart(listed, { peerListen })).toEqual([expect.stringContaining(cause)]);
});

test.each<[string, Partial<NodeConfig>]>([
  ["10.0.0.1:7401", {}],
  ["10.0.0.1:7401", { peerListen: "0.0.0.0:7401" }],
  ["db.example:7401", { peerListen: "10.0.0.1:7401" }],
  ["10.0.0.1:7401", { peerListen: "10.0.0.2:7401", peerAddress: "10.0.0.2:7401" }],
])("a node that is listed at %s and restarts with %o does not warn", async (listed, changes) => {
  expect(await restart(listed, changes)).toEqual([]);
});
