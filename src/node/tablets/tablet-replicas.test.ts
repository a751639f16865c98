/** Which replicas a node opens, with a stub for the groups. `test/sim/keyspace.test.ts` has whole nodes. */
import { describe, expect, it, vi } from "vitest";
import { utf8 } from "../../base/bytes.ts";
import { type GroupId, groupId, nodeId } from "../../base/ids.ts";
import { TIMESTAMP_ZERO } from "../../base/timestamp.ts";
import { EVERY_KEY } from "../../keyspace/key-range.ts";
import { compactionLimitsFor } from "../../keyspace/runs/compaction-limits.ts";
import { SharedEngine } from "../../keyspace/shared-engine.ts";
import { bootstrapUpdate, declareSplit, FIRST_TABLET, TabletMap } from "../../keyspace/tablet-map.ts";
import { FakeDisk, fakePorts } from "../../sim/testing/fake-ports.ts";
import { ManualClock } from "../../sim/testing/manual-clock.ts";
import { memoryEngineOpener } from "../../storage/engine/memory-engine.ts";
import { MapDirectory } from "../placement/testing/map-directory.ts";
import {
  type ReplicaService,
  type TabletReplica,
  TabletReplicas,
  type TabletReplicasOptions,
} from "./tablet-replicas.ts";

const CHILD = groupId(FIRST_TABLET + 1);

/** Starts a node that has registered both halves of a declared split. `parent.epoch` is 2 once it is past the split. */
async function restart(parent: { readonly epoch: number }) {
  const directory = new MapDirectory();
  const first = { replicas: [nodeId(1)], bootstrap: { members: [], outgoing: [] } };
  await directory.update(bootstrapUpdate(directory, first) ?? expect.unreachable());
  await directory.update(declareSplit(directory, FIRST_TABLET, utf8("m")) ?? expect.unreachable());
  const clock = new ManualClock();
  const ports = fakePorts({ clock, disk: new FakeDisk() });
  const sharedEngine = new SharedEngine(await memoryEngineOpener(ports).open("tablets"));
  const opened: GroupId[] = [];
  const host = {
    ...{ groups: [FIRST_TABLET, CHILD], has: () => true, hasDestroyed: () => false },
    isOpen: (tablet: GroupId) => opened.includes(tablet),
    open: async (tablet: GroupId, options: { opened: (group: unknown) => void }) => {
      opened.push(tablet);
      options.opened({ onChange: () => undefined, hurry: () => undefined });
    },
  };
  const serve = ({ machine }: TabletReplica): void => {
    const metadata = {
      type: "metadata",
      range: EVERY_KEY,
      horizon: TIMESTAMP_ZERO,
      forgotten: TIMESTAMP_ZERO,
    } as const;
    vi.spyOn(machine, "query").mockImplementation(() => ({ ...metadata, epoch: parent.epoch }));
  };
  const options: unknown = {
    ...{ ports, host, serve, nodeId: nodeId(1), compaction: compactionLimitsFor(8_192), fail: expect.unreachable },
    engine: { open: async () => sharedEngine },
    map: () => TabletMap.from(directory),
    isMergedAway: () => false,
  };
  const replicas = new TabletReplicas(options as TabletReplicasOptions<ReplicaService>); // all that opening uses
  await replicas.openHeldTablets();
  await clock.advance(2_000);
  return { clock, opened };
}

describe("replicas/never-empty: the registered child of a split has no state after a restart", () => {
  it("is opened if a snapshot has taken the parent past the split", async () => {
    expect((await restart({ epoch: 2 })).opened).toEqual([FIRST_TABLET, CHILD]);
  });

  it("stays closed until the parent has caught up, and is then opened without a change of the directory", async () => {
    const parent = { epoch: 1 };
    const { clock, opened } = await restart(parent);
    expect(opened).toEqual([FIRST_TABLET]);
    parent.epoch = 2;
    await clock.advance(2_000);
    expect(opened).toEqual([FIRST_TABLET, CHILD]);
  });
});
