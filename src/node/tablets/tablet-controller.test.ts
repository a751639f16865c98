/** A leader that waits for a response while its successor ends the change, and the next change is declared. */
import { describe, expect, it } from "vitest";
import { utf8 } from "../../base/bytes.ts";
import { Deferred } from "../../base/deferred.ts";
import { groupId, nodeId } from "../../base/ids.ts";
import { TIMESTAMP_ZERO } from "../../base/timestamp.ts";
import { EVERY_KEY } from "../../keyspace/key-range.ts";
import {
  bootstrapUpdate,
  cancelMerge,
  completeMerge,
  completeSplit,
  declareMerge,
  declareSplit,
  FIRST_TABLET,
  TabletMap,
  type TabletUpdate,
} from "../../keyspace/tablet-map.ts";
import { ManualClock } from "../../sim/testing/manual-clock.ts";
import type { MergeReport } from "../../txn/tablet/tablet-machine.ts";
import { MapDirectory } from "../placement/testing/map-directory.ts";
import { TabletController, type TabletControllerOptions } from "./tablet-controller.ts";

const tablet = FIRST_TABLET;
const [FAR, NEAR] = [groupId(1_001), groupId(1_002)];

class World {
  readonly directory = new MapDirectory();

  get map(): TabletMap {
    return TabletMap.from(this.directory);
  }

  async apply(update: TabletUpdate | undefined): Promise<void> {
    expect(await this.directory.update(update ?? expect.unreachable())).toBe(true);
  }

  async splitAt(...keys: readonly string[]): Promise<void> {
    const bootstrap = { members: [], outgoing: [] };
    await this.apply(bootstrapUpdate(this.directory, { replicas: [nodeId(1)], bootstrap }));
    for (const key of keys) {
      await this.apply(declareSplit(this.directory, tablet, utf8(key)));
      await this.apply(completeSplit(this.directory, tablet));
    }
  }

  /** The tablet's log has the declared change. Its leader is deposed, and gets a response after `meanwhile`. */
  async expectNoUpdateAfter(meanwhile: () => Promise<void>, outcome: "committed" | "aborted" = "committed") {
    const zero = TIMESTAMP_ZERO;
    const epoch = (this.map.descriptorOf(tablet) ?? expect.unreachable()).epoch + 1;
    const report: MergeReport = {
      ...{ type: "merge", range: EVERY_KEY, epoch, horizon: zero, contentBytes: 0 },
      left: { type: outcome, merge: zero, right: NEAR, isNotified: true },
      right: { type: "open", merge: zero, endedUpTo: zero },
    };
    const [clock, called, response] = [new ManualClock(), new Deferred<void>(), new Deferred<MergeReport>()];
    const group = { isReadyLeader: true, onChange: () => () => undefined, query: () => ({ type: "metadata", epoch }) };
    const call = (): Promise<MergeReport> => {
      called.resolve();
      return response.promise;
    };
    const options: unknown = {
      ...{ ports: { clock }, directory: this.directory, map: () => this.map, calls: { call } },
      replica: { tablet, group, machine: { query: () => report } },
      server: { lockGate: { open: () => undefined } },
      timestamps: { next: () => Promise.resolve(zero) },
    };
    const controller = new TabletController(options as TabletControllerOptions); // all that these steps use
    await clock.advance(1);
    await called.promise;
    group.isReadyLeader = false;
    await meanwhile();
    const { descriptors } = this.map;
    response.resolve(report);
    await controller.close();
    expect(this.map.descriptors).toEqual(descriptors);
  }
}

describe("tablet-map/same-declaration: a deposed leader", () => {
  it("does not complete the next split", async () => {
    const world = new World();
    const { directory } = world;
    await world.splitAt();
    await world.apply(declareSplit(directory, tablet, utf8("t")));
    await world.expectNoUpdateAfter(async () => {
      await world.apply(completeSplit(directory, tablet));
      await world.apply(declareSplit(directory, tablet, utf8("m")));
    });
  });

  it.each([
    ["complete", "committed", completeMerge, FAR],
    ["cancel", "aborted", cancelMerge, NEAR],
  ] as const)("does not %s the next merge", async (_, outcome, end, next) => {
    const world = new World();
    const { directory } = world;
    await world.splitAt("t", "m");
    await world.apply(declareMerge(directory, tablet, NEAR));
    await world.expectNoUpdateAfter(async () => {
      await world.apply(end(directory, tablet));
      await world.apply(declareMerge(directory, tablet, next));
    }, outcome);
  });
});
