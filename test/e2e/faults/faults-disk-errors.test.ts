/**
 * A disk that fails or is full under one node of a running cluster. A failed sync stops the node, a full disk stops
 * only writes. No acknowledged write is ever lost, and a temporary problem clears automatically. Simulated disks test
 * the same faults at every byte; here the kernel creates them.
 */
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterEach, beforeEach, expect, it } from "vitest";
import { hasCode } from "../../../src/base/errors.ts";
import { connect } from "../../../src/client.ts";
import { althingSpec } from "../lib/althing-spec.ts";
import { Cluster, type ClusterNode } from "../lib/cluster.ts";
import { AdminClient } from "../lib/faults/admin-client.ts";
import { loopDevices, root, strace } from "../lib/faults/machine.ts";
import { describeWithNeeds, isLong, whenLong } from "../lib/faults/needs.ts";
import { SmallDisk } from "../lib/faults/small-disk.ts";
import { TamperedProcess } from "../lib/faults/syscall-faults.ts";
import { expectWhole, writeMany } from "../lib/faults/verify.ts";
import { freePorts } from "../lib/free-ports.ts";
import { KvClient } from "../lib/kv-client.ts";
import { type Acknowledged, Load } from "../lib/load.ts";
import { sleep, until } from "../lib/until.ts";

const MIB = 1024 * 1024;
const LIMIT_MS = 15_000;

let folder: string;
beforeEach(() => {
  folder = mkdtempSync(join(tmpdir(), "althing-disk-"));
});
afterEach(() => {
  rmSync(folder, { recursive: true, force: true });
});

function loadOn(cluster: Cluster): Load {
  const { endpoints } = cluster;
  return Load.start({ endpoints, clients: 4, registers: 3, seed: 1, timeoutMs: 1_000, pauseMs: 2 });
}

async function writesGoOn(load: Load): Promise<void> {
  const before = load.epoch.acknowledged.length;
  await until("writes to resume", LIMIT_MS, () => (load.epoch.acknowledged.length > before + 10 ? true : undefined));
}

async function roles(cluster: Cluster): Promise<{ readonly leader: ClusterNode; readonly follower: ClusterNode }> {
  const leader = await cluster.ready();
  const follower = cluster.nodes.find((node) => node !== leader);
  if (follower === undefined) throw new Error("Cannot test: a follower is needed");
  return { leader, follower };
}

describeWithNeeds("a sync that fails", [root, strace], () => {
  it.each<"leader" | "follower">(isLong ? ["leader", "follower"] : ["leader"])(
    "on the %s: the node reports it and ends with exit code 1, the others continue, and it starts again",
    async (role) => {
      await using cluster = await Cluster.start(althingSpec(), { ports: await freePorts(6) });
      const victim = (await roles(cluster))[role];
      const load = loadOn(cluster);
      try {
        await writesGoOn(load);
        const fault = { calls: "fdatasync", inject: "fdatasync:error=EIO" };
        const tampered = await TamperedProcess.attach(victim.process.pid, fault, join(folder, "strace"));
        expect(await tampered.exitCode(LIMIT_MS)).toBe(1);
        expect(tampered.met).toBeGreaterThan(0);
        expect(victim.process.running).toBe(false);
        const said = victim.process.logTail(60).split("\n");
        expect(said.filter((line) => line.includes('"event":"failed"'))).toEqual([
          expect.stringMatching(/"message":"Cannot sync .*EIO.*"code":"DISK_FAILED"/),
        ]);
        await writesGoOn(load);
        victim.process.start();
        await cluster.ready();
        await writesGoOn(load);
      } finally {
        await load.stop();
      }
      expect(load.epoch.judge().type).toBe("ok");
      await expectWhole(cluster, load.epoch.journal, load.epoch.acknowledged);
    },
  );

  it("a sync that hangs for two seconds on the leader: it steps down, and writes continue", async () => {
    await using cluster = await Cluster.start(althingSpec(), { ports: await freePorts(6) });
    const { leader } = await roles(cluster);
    const load = loadOn(cluster);
    try {
      await writesGoOn(load);
      const fault = { calls: "fdatasync", inject: "fdatasync:delay_enter=2000000" };
      const tampered = await TamperedProcess.attach(leader.process.pid, fault, join(folder, "strace"));
      await until("another leader", LIMIT_MS, async () => {
        const found = await cluster.leader();
        return found === undefined || found === leader ? undefined : true;
      });
      await writesGoOn(load);
      await tampered.detach();
      expect(leader.process.running).toBe(true);
      await cluster.ready();
      await writesGoOn(load);
    } finally {
      await load.stop();
    }
    expect(load.epoch.judge().type).toBe("ok");
    await expectWhole(cluster, load.epoch.journal, load.epoch.acknowledged);
  });
});

describeWithNeeds("a full disk", [root, loopDevices], () => {
  const DISK_BYTES = 96 * MIB;

  /** Starts three nodes, each on its own disk. `fill` is applied to one of them as soon as its role is known. */
  async function onSmallDisks(
    act: (cluster: Cluster, diskOf: (node: ClusterNode) => SmallDisk) => Promise<void>,
  ): Promise<void> {
    const disks: SmallDisk[] = [];
    try {
      for (const id of [1, 2, 3]) disks.push(SmallDisk.open(join(folder, `node-${id}`), DISK_BYTES));
      const config = join(folder, "althing.json");
      writeFileSync(config, JSON.stringify({ limits: { diskReserveBytes: 16 * MIB }, walSegmentBytes: 4 * MIB }));
      const spec = althingSpec({ flags: ["--config", config] });
      await using cluster = await Cluster.start(spec, { ports: await freePorts(6), folder });
      await act(cluster, (node) => {
        const disk = disks[node.plan.id - 1];
        if (disk === undefined) throw new Error(`Cannot find the disk of node ${node.plan.id}`);
        return disk;
      });
    } finally {
      for (const disk of disks) disk.close();
    }
  }

  it("by the cluster's own data: deleting it frees space, without a restart, as often as one likes", async () => {
    await onSmallDisks(async (cluster, diskOf) => {
      const leader = await cluster.ready();
      for (const node of cluster.nodes) diskOf(node).fill(48 * MIB); // so that little data is enough
      const kv = new KvClient(leader.endpoint, { timeoutMs: 10_000 });
      const value = "x".repeat(1_000_000);
      for (let round = 1; round <= 3; round++) {
        const keys: string[] = [];
        const put = async (): Promise<boolean> => {
          const key = `own/${round}/${keys.length}`;
          const outcome = await kv.put(key, value);
          if (outcome.type === "done") keys.push(key);
          else expect(outcome.reason).toContain("etcdserver: mvcc: database space exceeded");
          return outcome.type === "done";
        };
        // Three times ten values do not fit beside each other.
        while (keys.length < 10) await until("room for a value", 30_000, async () => (await put()) || undefined);
        while (await put());
        for (const key of keys) expect(await kv.delete(key)).toMatchObject({ type: "done" });
        expect(await kv.compact()).toMatchObject({ type: "done" });
      }
      expect(cluster.nodes.every((node) => node.process.running)).toBe(true);
      kv.close();
    });
  });

  whenLong(() => {
    it("by rows of the database: deleting them frees space, without a restart", async () => {
      await onSmallDisks(async (cluster) => {
        await using client = await connect((await cluster.ready()).endpoint);
        const { db } = client;
        const value = "x".repeat(1_000);
        const write = (part: number, how: "put" | "delete"): Promise<unknown> =>
          db
            .transaction(async (tx) => {
              for (let row = 0; row < 250; row++) {
                if (how === "put") tx.put([part, row], value);
                else tx.delete([part, row]);
              }
            })
            .then(
              () => "done",
              (error: unknown) => error,
            );
        const insist = (part: number, how: "put" | "delete"): Promise<true> =>
          until(`room to ${how}`, 120_000, async () => (await write(part, how)) === "done" || undefined, 500);
        let parts = 0;
        for (let before = -1; parts > before; await sleep(3_000)) {
          before = parts; // the log gives some space back after a while
          while (!hasCode(await write(parts, "put"), "DISK_FULL")) parts++;
        }
        for (let part = 0; part < parts; part++) await insist(part, "delete");
        for (let part = 0; part < parts / 2; part++) await insist(parts + part, "put");
        expect(cluster.nodes.every((node) => node.process.running)).toBe(true);
      });
    }, 600_000);
  });

  const fills: readonly (readonly [role: "leader" | "follower", how: string, leaveBytes: number])[] = [
    ["leader", "to the last byte", 0],
    ["follower", "to the last byte", 0],
    ...(isLong ? ([["leader", "below the reserve", 8 * MIB]] as const) : []),
  ];
  it.each(fills)(
    "of the %s, %s: the others continue, until a second disk is full; with space again, writes continue too",
    async (role, _, leave) => {
      await onSmallDisks(async (cluster, diskOf) => {
        const first = (await roles(cluster))[role];
        const [second, intact] = cluster.nodes.filter((node) => node !== first);
        if (second === undefined || intact === undefined) throw new Error("Cannot find the other nodes");
        const kv = new KvClient(intact.endpoint, { timeoutMs: 2_000 });
        const admin = new AdminClient(intact.endpoint);
        const acknowledged: Acknowledged[] = [...(await writeMany(kv, "full/", 100, { valueBytes: 512 }))];
        let count = 0;
        const isRejected = async (): Promise<boolean> => {
          const key = `full/late-${count++}`;
          const outcome = await kv.put(key, "x".repeat(512));
          if (outcome.type === "done") acknowledged.push({ key, value: "x".repeat(512) });
          return outcome.type === "failed" && outcome.reason.includes("etcdserver: mvcc: database space exceeded");
        };

        diskOf(first).fill(leave);
        while (acknowledged.length < 130) {
          expect(await isRejected()).toBe(false);
          await sleep(100);
        }
        expect(await admin.noSpace()).toMatchObject({ type: "done", value: [] });

        diskOf(second).fill(8 * MIB);
        await until("the rejection", LIMIT_MS, async () => (await isRejected()) || undefined);
        expect(await kv.get(acknowledged[0]?.key ?? "")).toMatchObject({ type: "done", value: { version: 1n } });
        // Deletes must continue to work, as in etcd, because they free space.
        expect(await kv.delete("full/nothing-is-here")).toMatchObject({ type: "done" });
        expect(cluster.nodes.every((node) => node.process.running)).toBe(true);

        for (const node of [first, second]) diskOf(node).free();
        await until("a write after space was freed", LIMIT_MS, async () =>
          (await kv.put("full/again", "x")).type === "done" ? true : undefined,
        );
        acknowledged.push(...(await writeMany(kv, "full/after-", 50)));
        await expectWhole(cluster, "full/", acknowledged);
        kv.close();
        admin.close();
      });
    },
  );

  whenLong(() => {
    it("of every node, while the nodes are killed: they start on full disks, and nothing is lost", async () => {
      await onSmallDisks(async (cluster, diskOf) => {
        const leader = await cluster.ready();
        const kv = new KvClient(leader.endpoint, { timeoutMs: 2_000 });
        const acknowledged = [...(await writeMany(kv, "full/", 100, { valueBytes: 512 }))];
        for (const node of cluster.nodes) diskOf(node).fill();
        await sleep(500);
        await Promise.all(cluster.nodes.map((node) => node.process.kill()));
        for (const node of cluster.nodes) node.process.start();
        await cluster.ready();
        expect(await kv.get(acknowledged[0]?.key ?? "")).toMatchObject({ type: "done", value: { version: 1n } });
        for (const node of cluster.nodes) diskOf(node).free();
        await until("a write after space was freed", LIMIT_MS, async () =>
          (await kv.put("full/again", "x")).type === "done" ? true : undefined,
        );
        await expectWhole(cluster, "full/", acknowledged);
        kv.close();
      });
    });
  });
});
