/**
 * Local reads while a snapshot replaces the state. `group.test.ts` and the simulator's group tests test the read
 * levels.
 */

import { expect, test } from "vitest";
import type { AlthingError } from "../../base/errors.ts";
import { groupId, incarnation, type LogIndex, logIndex, nodeId, term } from "../../base/ids.ts";
import { defaultLimits, defaultTimings } from "../../config/limits.ts";
import { EMPTY_CONFIGURATION } from "../../consensus/contract/configuration.ts";
import type { ConsensusCore, Effects } from "../../consensus/contract/core.ts";
import { fakePorts } from "../../sim/testing/fake-ports.ts";
import { ManualClock } from "../../sim/testing/manual-clock.ts";
import type { SlotLog } from "../../storage/wal/write-ahead-log.ts";
import { CoreDriver } from "../driver.ts";
import type { CallOptions } from "../handle.ts";
import { Peers } from "../peers/peers.ts";
import { noLag } from "../testing/no-lag.ts";
import { enrolled } from "../testing/test-enrolment.ts";
import { Reads } from "./reads.ts";

const nothing: Effects = { send: [], persist: undefined, committed: [], reads: [], events: [], outcome: undefined };

/** A leader that grants every read immediately, at index 5. */
class Granting implements ConsensusCore {
  readonly role = "leader";
  readonly term = term(1);
  readonly leader = nodeId(1);
  readonly commit: LogIndex = logIndex(5);
  readonly snapshotsFrom = "leader";
  readonly acceptsProposals = true;
  readonly deadlineMs = Number.POSITIVE_INFINITY;

  step(input: Parameters<ConsensusCore["step"]>[0]): Effects {
    if (input.type !== "read") return nothing;
    this.reads++;
    return { ...nothing, reads: [{ context: input.context, index: this.commit }] };
  }

  status(): ReturnType<ConsensusCore["status"]> {
    const { role, leader, commit } = this;
    return {
      role,
      term: this.term,
      leader,
      commit,
      last: commit,
      first: logIndex(1),
      configuration: EMPTY_CONFIGURATION,
      configurationIndex: logIndex(1),
      uncommitted: { entries: 0, bytes: 0 },
      peers: [],
      damaged: false,
    };
  }

  /** The lease holds before this time. */
  leaseEndMs = 0;
  reads = 0;

  leaseHolds(nowMs: number): boolean {
    return nowMs < this.leaseEndMs;
  }

  isLeap(): boolean {
    return false;
  }

  startAt(): undefined {
    return undefined;
  }
}

const wal: SlotLog = {
  hasSpace: true,
  hasSpaceFor: () => true,
  noteRejection: () => undefined,
  isSpaceNeeded: false,
  isDamaged: false,
  stats: { segments: 1, bytes: 0, flushes: 0, recycled: 0 },
  append: () => undefined,
  flush: () => Promise.resolve(),
  whenDurable: (done) => queueMicrotask(() => done(undefined)),
  trim: () => undefined,
  repaired: () => undefined,
  oldestOpenMs: () => 0,
  close: () => Promise.resolve(),
};

function rig() {
  const clock = new ManualClock();
  const ports = fakePorts({ clock });
  const self = { nodeId: nodeId(1), incarnation: incarnation(1) };
  const settings = {
    ...self,
    group: groupId(1),
    directory: "group",
    wal,
    peers: new Peers(ports, { ...self, clusterId: 1, consensus: "raft", enrolment: enrolled }),
    self: { name: "", clientUrls: [] },
    priority: 0,
    limits: defaultLimits,
    timings: { ...defaultTimings, leaseMs: 100 },
    snapshotBytesPerSecond: 1_000,
    lag: noLag,
    fatal: (error: unknown) => expect.unreachable(String(error)),
  };
  const state = { applied: logIndex(5), isComplete: true };
  const core = new Granting();
  const driver: CoreDriver = new CoreDriver(ports, settings, core, {
    committed: () => undefined,
    granted: (context, index) => reads.coreGranted(context, index),
    event: () => undefined,
    stepped: () => undefined,
    runBatch: () => reads.sendAll(),
  });
  const reads: Reads = new Reads(driver, state, { nextNumber: 1, completedBelow: 1 });
  const told: string[] = [];
  const read = (level: "linearizable" | "lease" | "stale", options: CallOptions = {}): void => {
    const ready = (error: AlthingError | undefined): number => told.push(`${level}: ${error?.code ?? "ready"}`);
    reads.whenReadable(level, ready, options);
  };
  return { clock, core, state, reads, sent: told, read };
}

test("a read under the lease is served without a round, but not if the process was suspended until the lease had ended", async () => {
  const { clock, core, sent: told, read } = rig();
  core.leaseEndMs = clock.monotonicMs() + 100;
  read("lease");
  await clock.advance(0);
  expect([told.splice(0), core.reads]).toEqual([["lease: ready"], 0]);
  clock.turnPauseMs = 100;
  read("lease");
  await clock.advance(0);
  expect([told.splice(0), core.reads]).toEqual([["lease: ready"], 1]); // the leader has proved that it leads
});

test("a read that was granted during an installation is released at its end, whether the state was replaced or not", async () => {
  const { clock, state, reads, sent: told, read } = rig();
  read("linearizable");
  await clock.advance(1);
  expect(told.splice(0)).toEqual(["linearizable: ready"]);
  state.isComplete = false;
  read("linearizable");
  read("stale");
  await clock.advance(50);
  expect(told).toEqual([]);
  state.isComplete = true; // entries had overtaken the snapshot, so nothing was installed
  reads.installEnded();
  reads.replaced();
  await clock.advance(1);
  expect(told.sort()).toEqual(["linearizable: ready", "stale: ready"]);
});

test("an aborted read does not wait for the end of an installation", async () => {
  const { clock, state, reads, sent: told, read } = rig();
  state.isComplete = false;
  const controller = new AbortController();
  read("stale", { signal: controller.signal });
  read("stale");
  await clock.advance(10);
  reads.expire(clock.monotonicMs());
  expect(told).toEqual([]);
  controller.abort();
  reads.expire(clock.monotonicMs());
  expect(told).toEqual(["stale: ABORTED"]);
  reads.close();
  expect(told).toEqual(["stale: ABORTED", "stale: CLOSED"]);
});

test("a read does not wait for the end of an installation beyond its deadline", async () => {
  const { clock, state, reads, sent: told, read } = rig();
  state.isComplete = false;
  read("stale", { timeoutMs: 100 });
  read("stale", { timeoutMs: 300 });
  await clock.advance(99);
  reads.expire(clock.monotonicMs());
  expect(told).toEqual([]);
  await clock.advance(1);
  reads.expire(clock.monotonicMs());
  expect(told).toEqual(["stale: TIMEOUT"]);
  state.isComplete = true;
  reads.installEnded();
  await clock.advance(1);
  expect(told).toEqual(["stale: TIMEOUT", "stale: ready"]);
});
