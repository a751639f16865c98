/** Nodes that start from an old copy of their data directory. */
// @slow
import { describe, expect, test } from "vitest";
import { AlthingError } from "../base/errors.ts";
import { groupId, incarnation, nodeId } from "../base/ids.ts";
import { type ConsensusEngine, consensusEngines } from "../config/node-config.ts";
import { AppendMachine, appendCommand } from "../sim/testing/append-machine.ts";
import { FakeDisk, FakeNetwork, fakePorts, fakeRandom } from "../sim/testing/fake-ports.ts";
import { configOf } from "../sim/testing/group-scenario.ts";
import { ManualClock } from "../sim/testing/manual-clock.ts";
import { NodeRuntime } from "./node-runtime.ts";
import { Watermarks } from "./watermarks.ts";

const outdated = { code: "GROUP_DAMAGED", message: expect.stringContaining("it is an old copy") };

function copyOf(disk: FakeDisk): FakeDisk {
  const copy = new FakeDisk();
  for (const [path, bytes] of disk.files) copy.files.set(path, bytes.slice());
  return copy;
}

let inodes = 0;
/** A directory as on a real file system: a copy of its files has another inode. */
function withOrigin(disk: FakeDisk): FakeDisk {
  const inode = String(++inodes);
  return Object.assign(disk, { origin: async () => ({ inode, birthTime: undefined }) });
}

async function threeNodes(consensus: ConsensusEngine, newDisk = () => new FakeDisk()) {
  const clock = new ManualClock();
  const network = new FakeNetwork();
  let starts = 0;
  const start = async (id: number, disk = newDisk()) => {
    const machine = new AppendMachine();
    const ports = fakePorts({ clock, network, disk, random: fakeRandom(++starts) });
    const runtime = await NodeRuntime.open(ports, configOf(id, 3, { consensus }));
    const group = await runtime.openGroup(groupId(1), { directory: "group", machine });
    const node = {
      disk,
      machine,
      group,
      failure: undefined as unknown,
      append: async (value: number): Promise<void> => {
        let outcome = "";
        group.submit(appendCommand(1, value), ({ type }) => (outcome = type));
        await clock.advance(2_000);
        expect(outcome).toBe("committed");
      },
      close: async (): Promise<void> => {
        const closed = group.close().then(() => runtime.close());
        await clock.advance(2_000);
        await closed;
      },
    };
    void runtime.failed.then((error) => (node.failure = error));
    return node;
  };
  const nodes = [await start(1), await start(2), await start(3)] as const;
  await clock.advance(3_000);
  return { clock, start, nodes };
}

describe.each(consensusEngines)("on %s", (consensus) => {
  test("an old copy forms no majority with a node that has missed writes (watermarks/old-copy-stops)", async () => {
    const { clock, start, nodes } = await threeNodes(consensus);
    const [one, two, three] = nodes;
    const snapshot = copyOf(two.disk);
    await one.append(5);
    await clock.advance(10_000);
    const crashed = copyOf(three.disk);
    await three.close();
    await one.append(6);
    await Promise.all([one.close(), two.close()]);

    const [reverted, behind] = [await start(2, snapshot), await start(3, crashed)];
    await clock.advance(5_000);
    expect([reverted.failure, behind.failure]).toEqual([expect.objectContaining(outdated), undefined]);
    expect([reverted.group.leader, behind.group.leader]).toEqual([undefined, undefined]);
    await Promise.all([reverted.close(), behind.close()]);
    await expect(start(2, snapshot)).rejects.toMatchObject(outdated);

    // The peers return the watermark of the old directory, which says nothing about the empty one.
    const repaired = [await start(1, one.disk), await start(2), await start(3, crashed)];
    await clock.advance(10_000);
    for (const { machine, failure } of repaired) expect([machine.query(1), failure]).toEqual([[5, 6], undefined]);
    await Promise.all(repaired.map((node) => node.close()));
  });

  test("a copy that no running node can detect elects no leader (abstention/until-caught-up)", async () => {
    const { clock, start, nodes } = await threeNodes(consensus, () => withOrigin(new FakeDisk()));
    const [one, two, three] = nodes;
    await one.append(5);
    await three.close();
    await clock.advance(2_000);
    const copy = withOrigin(copyOf(two.disk));
    await one.append(6);
    await Promise.all([one.close(), two.close()]);
    one.disk.files.delete("watermarks"); // as after a crash

    const behind = await start(3, three.disk);
    await (await start(2, copy)).close(); // origin/until-current
    const reverted = await start(2, copy);
    await clock.advance(10_000);
    expect([reverted.group.leader, behind.group.leader]).toEqual([undefined, undefined]);

    const returned = await start(1, one.disk);
    await clock.advance(10_000);
    await Promise.all([returned.close(), reverted.close()]);
    const current = await start(2, copy);
    await clock.advance(5_000);
    await current.append(7);
    expect([behind.machine.query(1), current.failure]).toEqual([[5, 6, 7], undefined]);
    await Promise.all([current.close(), behind.close()]);
  });

  test.each([[[1, 2, 3]], [[2, 3]]])("nodes %j are moved, and all start (abstention/all-present)", async (moved) => {
    const { clock, start, nodes } = await threeNodes(consensus, () => withOrigin(new FakeDisk()));
    await nodes[0].append(5);
    await Promise.all(nodes.map((node) => node.close()));
    const [one, two, three] = nodes.map(({ disk }, i) => (moved.includes(i + 1) ? withOrigin(copyOf(disk)) : disk));

    const started = [await start(1, one), await start(2, two)] as const;
    await clock.advance(5_000);
    expect(started.map(({ group }) => group.leader)).toEqual([undefined, undefined]);
    const last = await start(3, three);
    await clock.advance(5_000);
    await last.append(6);
    for (const { machine, group } of [...started, last])
      expect([machine.query(1), group.abstains]).toEqual([[5, 6], false]);
    await Promise.all([...started, last].map((node) => node.close()));
  });
});

test("members without logs keep their checkpoints until one has a leader (retained-state/until-confirmed)", async () => {
  const { clock, start, nodes } = await threeNodes("raft");
  const [one, two, three] = nodes;
  await one.append(5);
  await Promise.all(nodes.map((node) => node.close()));
  const checkpoint = three.disk.files.get("group/checkpoint") ?? expect.unreachable();
  for (const path of [...three.disk.files.keys()]) if (path.startsWith("wal/")) three.disk.files.delete(path);

  const alone = await start(3, three.disk);
  await clock.advance(5_000);
  await alone.close();
  expect(three.disk.files.get("group/checkpoint.retained")).toEqual(checkpoint);
  const all = [await start(1, one.disk), await start(2, two.disk), await start(3, three.disk)];
  await clock.advance(10_000);
  expect([all[2]?.machine.query(1), three.disk.files.has("group/checkpoint.retained")]).toEqual([[5], false]);
  await Promise.all(all.map((node) => node.close()));
});

test("copies of all nodes from one moment start (watermarks/never-falls)", async () => {
  const { clock, start, nodes } = await threeNodes("raft");
  await nodes[0].append(5);
  await clock.advance(10_000);
  const copies = nodes.map(({ disk }) => copyOf(disk));
  await nodes[0].append(6);
  await Promise.all(nodes.map((node) => node.close()));

  const reverted = await Promise.all(copies.map((disk, i) => start(i + 1, disk)));
  await clock.advance(5_000);
  for (const { machine, failure } of reverted) expect([machine.query(1), failure]).toEqual([[5], undefined]);
  await Promise.all(reverted.map((node) => node.close()));
});

test("a damaged watermark stops no node (watermarks/checked-by-owner)", async () => {
  const { clock, start, nodes } = await threeNodes("raft");
  const [one, two, three] = nodes;
  await one.append(5);
  await three.close();
  const stored = three.disk.files.get("watermarks") ?? new Uint8Array(0);
  expect(stored).toHaveLength(2 * 21);
  three.disk.files.set("watermarks", stored.with(12, 0x7f).subarray(0, -1)); // the first is far ahead, the second cut

  const restarted = await start(3, three.disk);
  await clock.advance(3_000);
  await restarted.append(6);
  expect([one, two, restarted].map(({ failure }) => failure)).toEqual([undefined, undefined, undefined]);
  await Promise.all([one, two, restarted].map((node) => node.close()));
});

test("a node reports nothing while a lost log would keep its incarnation (watermarks/never-falls)", async () => {
  const clock = new ManualClock();
  const current = { incarnation: incarnation(2), joined: false };
  const watermarks = await Watermarks.open(fakePorts({ clock }), { identity: { current }, wal: { watermark: 7 } });
  let [reports, bootId] = [0, 1];
  watermarks.reportTo({
    connected: [nodeId(2)],
    bootIdOf: () => bootId,
    sendWatermark: () => {
      reports++;
    },
  });
  await clock.advance(3_500);
  expect(reports).toBe(0);
  current.joined = true;
  await clock.advance(1_000);
  expect(reports).toBe(1);
  await clock.advance(2_000);
  expect(reports, "an unchanged watermark").toBe(1);
  bootId++;
  await clock.advance(1_000);
  expect(reports, "the peer has restarted").toBe(2);
  await watermarks.close();
});

test("a failed sync stops a node, but a full disk or EMFILE does not (watermarks/failed-disk)", async () => {
  const { clock, nodes } = await threeNodes("raft");
  const [failing, full, crowded] = nodes;
  const failToOpen = (disk: FakeDisk, error: AlthingError): void => {
    const open = disk.open.bind(disk);
    disk.open = (path, options) => (path.startsWith("watermarks") ? Promise.reject(error) : open(path, options));
  };
  failing.disk.failsAt = "watermarks";
  failToOpen(full.disk, new AlthingError("DISK_FULL", "no space"));
  failToOpen(crowded.disk, new AlthingError("DISK_FAILED", "too many open files", { details: { errno: "EMFILE" } }));
  await clock.advance(10_000);
  const stopped = expect.objectContaining({ code: "DISK_FAILED" });
  expect(nodes.map(({ failure }) => failure)).toEqual([stopped, undefined, undefined]);
  await Promise.all(nodes.map((node) => node.close()));
});
