/** What a node's groups share, with simulated ports. There is a single node here; the simulator tests clusters. */
import { describe, expect, test } from "vitest";
import { AlthingError } from "../base/errors.ts";
import { groupId } from "../base/ids.ts";
import { type ConsensusEngine, consensusEngines } from "../config/node-config.ts";
import type { DiskFile, DiskLock } from "../ports/disk.ts";
import { AppendMachine, appendCommand } from "../sim/testing/append-machine.ts";
import { FakeDisk, type FakeObserver, fakePorts, fakeRandom } from "../sim/testing/fake-ports.ts";
import { configOf } from "../sim/testing/group-scenario.ts";
import type { ManualClock } from "../sim/testing/manual-clock.ts";
import { markJoined } from "./data-directory.ts";
import { clusterId, NodeRuntime } from "./node-runtime.ts";

class MarkedDisk extends FakeDisk {
  /** While true, there is only space in the log. */
  isFull = false;
  refused = 0;

  override async open(path: string, options: { readonly create: boolean }): Promise<DiskFile | undefined> {
    if (this.isFull && path === "identity.new") {
      this.refused++;
      throw new AlthingError("DISK_FULL", `Cannot create ${path}: no space`);
    }
    return super.open(path, options);
  }
}

let starts = 0;

async function start(
  disk: FakeDisk,
  initialMembers: number,
  consensus: ConsensusEngine,
): Promise<{ clock: ManualClock; observer: FakeObserver; runtime: NodeRuntime }> {
  const ports = fakePorts({ disk, random: fakeRandom(++starts) });
  const { clock, observer } = ports;
  return { clock, observer, runtime: await NodeRuntime.open(ports, configOf(1, initialMembers, { consensus })) };
}

describe.each(consensusEngines)("Foundation on %s", (consensus) => {
  test("a node serves and marks its directory as that of a member; a full disk delays the mark only", async () => {
    const disk = new MarkedDisk();
    const { clock, observer, runtime } = await start(disk, 1, consensus);
    disk.isFull = true;
    const machine = new AppendMachine();
    const group = await runtime.openGroup(groupId(7), { directory: "group", machine });
    await clock.advance(500);
    let outcome = "";
    group.submit(appendCommand(1, 5), (o) => {
      outcome = o.type;
    });
    await clock.advance(3_000);
    expect(outcome).toBe("committed");
    expect(machine.query(1)).toEqual([5]);
    expect(disk.refused).toBeGreaterThan(1);
    expect([runtime.identity.joined, observer.of("node-failed")]).toEqual([false, []]);
    disk.isFull = false;
    await clock.advance(1_500);
    expect(runtime.identity.joined).toBe(true);
    const closed = group.close().then(() => runtime.close());
    await clock.advance(2_000);
    await closed;
    expect(clock.timerCount).toBe(0);
  });

  test("close() waits for the write of the cluster's key (data-directory/written-under-lock)", async () => {
    const events: string[] = [];
    const slowWrite = Promise.withResolvers<void>();
    const disk = new (class extends FakeDisk {
      override async lock(): Promise<DiskLock> {
        return { close: async () => void events.push("unlocked") };
      }
      override async rename(from: string, to: string): Promise<void> {
        if (to === "identity" && this.files.has(to)) {
          events.push("writing");
          await slowWrite.promise;
          events.push("written");
        }
        await super.rename(from, to);
      }
    })();
    const { clock, runtime } = await start(disk, 1, consensus);
    const group = await runtime.openGroup(groupId(7), { directory: "group", machine: new AppendMachine() });
    const closed = group.close().then(() => runtime.close());
    await clock.advance(2_000);
    expect(events).toEqual(["writing"]);
    slowWrite.resolve();
    await closed;
    expect(events).toEqual(["writing", "written", "unlocked"]);
  });

  test.each([1, 2])("fails with the first error if closing the files fails too: sync %i", async (fatal) => {
    let syncs = 0;
    const disk = new (class extends FakeDisk {
      override async lock(): Promise<DiskLock> {
        return { close: () => Promise.reject(new AlthingError("DISK_FAILED", "Cannot unlock: input/output error")) };
      }
      override async syncDirectory(): Promise<void> {
        if (++syncs >= fatal) throw new AlthingError("DISK_FAILED", "Cannot sync: input/output error");
      }
    })();
    await expect(start(disk, 1, consensus)).rejects.toMatchObject({
      code: "DISK_FAILED",
      message: "Cannot sync: input/output error",
    });
  });

  test("if the log of a member is gone, the directory gets a new incarnation (data-directory/new-incarnation)", async () => {
    const disk = new FakeDisk();
    const first = await start(disk, 2, consensus);
    const { identity } = first.runtime;
    await first.runtime.close();
    await markJoined(disk, identity);
    for (const path of [...disk.files.keys()]) if (path.startsWith("wal/")) disk.files.delete(path);
    const second = await start(disk, 2, consensus);
    expect(second.observer.of("log-lost")).toHaveLength(1);
    expect(second.runtime.identity.incarnation).not.toBe(identity.incarnation);
    const group = await second.runtime.openGroup(groupId(7), { directory: "group", machine: new AppendMachine() });
    expect(group.members).toEqual([]); // it is no initial member any more, and waits to be added
    await group.close();
    await second.runtime.close();
    await second.clock.advance(5_000);
    expect(second.clock.timerCount).toBe(0);
  });

  test("a single node whose log is gone fails to start", async () => {
    const disk = new FakeDisk();
    const first = await start(disk, 1, consensus);
    const { identity } = first.runtime;
    await first.runtime.close();
    await markJoined(disk, identity);
    for (const path of [...disk.files.keys()]) if (path.startsWith("wal/")) disk.files.delete(path);
    await expect(start(disk, 1, consensus)).rejects.toMatchObject({ code: "GROUP_DAMAGED" });
    expect(disk.opened.size).toBe(0);
  });

  test("if the log was cut off, it may have had a vote: the directory gets a new incarnation, and the rest of the log is deleted (data-directory/new-incarnation)", async () => {
    const disk = await withCutLog(consensus, 1_000); // before any record that names members
    const before = new TextDecoder().decode(disk.files.get("identity"));
    const { runtime, observer } = await start(disk, 3, consensus);
    expect(observer.of("log-lost")).toHaveLength(1);
    expect(before).not.toContain(String(runtime.identity.incarnation));
    const group = await runtime.openGroup(groupId(1), { directory: "group", machine: new AppendMachine() });
    expect(group.members).toEqual([]);
    expect(observer.of("log-damaged")).toEqual([]); // nothing is left that could be found damaged again
    await group.close();
    await runtime.close();
  });

  test("a single node whose log was cut off fails to start and deletes nothing", async () => {
    const disk = await withCutLog(consensus, 10_000); // after such a record: the log says who else there is
    const before = new Map(disk.files);
    await expect(start(disk, 1, consensus)).rejects.toMatchObject({ code: "GROUP_DAMAGED" });
    const names = [...before.keys()].filter((name) => name.startsWith("wal/"));
    expect(names.every((name) => disk.files.has(name))).toBe(true);
    expect(disk.opened.size).toBe(0);
  });
});

/** A directory whose only log file was cut off after `bytesLeft` bytes, in the middle of acknowledged commands. */
async function withCutLog(consensus: ConsensusEngine, bytesLeft: number): Promise<FakeDisk> {
  const disk = new FakeDisk();
  const { clock, runtime } = await start(disk, 1, consensus);
  const group = await runtime.openGroup(groupId(1), { directory: "group", machine: new AppendMachine() });
  let answered = 0;
  for (let i = 1; i <= 50; i++) {
    group.submit(appendCommand(1, i), () => answered++);
    await clock.advance(100);
  }
  await clock.advance(2_000);
  expect(answered).toBe(50);
  const closed = group.close().then(() => runtime.close());
  await clock.advance(2_000);
  await closed;
  const written = [...disk.files].find(
    ([path, bytes]) => path.startsWith("wal/") && bytes.subarray(bytesLeft).some(Boolean),
  );
  if (written === undefined) throw new Error("no log file holds a command");
  disk.files.set(written[0], written[1].slice(0, bytesLeft));
  return disk;
}

test("clusterId() gives equal names equal numbers, and others different ones", () => {
  expect(clusterId("althing")).toBe(clusterId("althing"));
  expect(new Set(["althing", "althinG", "lthinga", "", "a"].map(clusterId)).size).toBe(5);
  expect(Number.isSafeInteger(clusterId("x".repeat(1_000)))).toBe(true);
});
