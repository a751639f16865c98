/** A node closes while it serves a peer's call. The engine fails an assertion if it is used after it was closed. */
import { expect, onTestFinished, test } from "vitest";
import { assert } from "../base/assert.ts";
import { EMPTY_BYTES } from "../base/bytes.ts";
import { Deferred } from "../base/deferred.ts";
import { nodeId } from "../base/ids.ts";
import { CallService } from "../group/peers/node-calls.ts";
import { FakeDisk, fakePorts } from "../sim/testing/fake-ports.ts";
import { configOf } from "../sim/testing/group-scenario.ts";
import { ManualClock } from "../sim/testing/manual-clock.ts";
import { memoryEngineOpener } from "../storage/engine/memory-engine.ts";
import { AlthingNode } from "./node.ts";
import { encodeTabletCall } from "./tablets/tablet-call-wire.ts";

/** A node with one tablet. `lateUses` lists the failed assertions that would end its process. */
async function openNode(rowCount: number) {
  const [clock, disk] = [new ManualClock(), new FakeDisk()];
  const ports = fakePorts({ clock, disk });
  const node = await AlthingNode.open(ports, memoryEngineOpener(ports), configOf(1, 1));
  const { keyspace } = node;
  assert(keyspace !== undefined, "the node is no acceptor");
  const run = async (work: Promise<unknown>): Promise<void> => {
    await Promise.all([work, clock.advance(3_000)]);
  };
  await clock.advance(3_000);
  await run(
    keyspace.database.transaction(async (tx) => {
      for (let i = 0; i < rowCount; i++) tx.put(`row/${i}`, i);
    }),
  );
  const call = (service: CallService, request: Uint8Array) =>
    keyspace.calls.call(nodeId(1), service, request).catch(() => undefined); // the caller closes too
  const lateUses: unknown[] = [];
  const onRejection = (error: unknown): void => void lateUses.push(error);
  process.on("unhandledRejection", onRejection);
  onTestFinished(() => void process.off("unhandledRejection", onRejection));
  return { node, keyspace, clock, disk, lateUses, run, call };
}

test("a node that closes does not close the engine under the search for a tablet's middle key", async () => {
  const { node, keyspace, clock, lateUses, run, call } = await openNode(8_000);
  const [replica] = keyspace.replicas;
  assert(replica !== undefined, "the keyspace was created");
  await run(replica.group.checkpoint()); // otherwise closing takes longer than the search
  clock.afterIteration = (callback) => void clock.timer(1, callback); // each step of the search takes time
  const middle = encodeTabletCall({ type: "middle", tablet: replica.tablet });
  const close = replica.group.close.bind(replica.group);
  replica.group.close = async (options) => {
    await close(options);
    void call(CallService.tabletCalls, middle); // a second call arrives when the replica has been closed
  };
  await run(Promise.all([call(CallService.tabletCalls, middle), node.close()]));
  expect(lateUses).toEqual([]);
});

test("a survey that waits for the disk while the node closes does not use the closed engine", async () => {
  const { node, clock, disk, lateUses, run, call } = await openNode(1);
  const freeBytes = disk.freeBytes.bind(disk);
  const slow = new Deferred<number>();
  disk.freeBytes = () => {
    disk.freeBytes = freeBytes;
    return slow.promise;
  };
  const surveyed = call(CallService.survey, EMPTY_BYTES);
  await clock.advance(0);
  await run(Promise.all([surveyed, node.close()]));
  slow.resolve(1_000_000_000);
  await clock.advance(0);
  expect(lateUses).toEqual([]);
});
