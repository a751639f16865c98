/**
 * The faults of torture rounds: what each needs from the machine, how it is made, and how it is healed. When `make`
 * resolves, every node runs again and no fault is active. Nodes are chosen by the run's seed.
 */
import { join } from "node:path";
import type { Prng } from "../../../src/base/prng.ts";
import type { ClusterNode } from "./cluster.ts";
import { type Need, namespaces, root, strace, xfs } from "./faults/machine.ts";
import { TamperedProcess } from "./faults/syscall-faults.ts";
import type { TortureSite } from "./torture-site.ts";
import { sleep, until } from "./until.ts";

interface Scene {
  readonly site: TortureSite;
  readonly nodes: readonly ClusterNode[];
  readonly leader: ClusterNode;
  readonly others: readonly ClusterNode[];
  /** A node of any role; half of the time it is the leader. */
  readonly victim: ClusterNode;
  readonly prng: Prng;
}

interface FaultKind {
  readonly needs: readonly Need[];
  readonly hosts?: true;
  readonly disks?: true;
  readonly keepsProcesses?: true;
  readonly make: (scene: Scene) => Promise<void>;
}

/** Longer than any default lease or election timeout. */
const PAUSE_MS = 2_500;
const LEADER_LIMIT_MS = 15_000;
const END_LIMIT_MS = 15_000;

const kinds = {
  "kill-leader": { needs: [], make: ({ leader, prng }) => killAndRestart([leader], downMs(prng)) },
  "kill-one": { needs: [], make: ({ nodes, prng }) => killAndRestart([prng.pick(nodes)], downMs(prng)) },
  "kill-two": {
    needs: [],
    make: ({ nodes, prng }) => killAndRestart(prng.shuffle([...nodes]).slice(0, 2), downMs(prng)),
  },
  "kill-all": { needs: [], make: ({ nodes, prng }) => killAndRestart(nodes, downMs(prng)) },
  "kill-in-recovery": {
    needs: [],
    make: async ({ victim, prng }) => {
      await killAndRestart([victim], prng.between(0, 50));
      for (let kills = prng.between(1, 3); kills > 0; kills--) {
        await sleep(prng.between(5, 900)); // during the process's start, the replay of the log, or the first elections
        await killAndRestart([victim], prng.between(0, 50));
      }
    },
  },
  "kill-all-in-recovery": {
    needs: [],
    make: async ({ nodes, prng }) => {
      await killAndRestart(nodes, prng.between(0, 50));
      await sleep(prng.between(100, 1_500));
      await killAndRestart(nodes, prng.between(0, 50));
    },
  },
  "pause-leader": { needs: [], keepsProcesses: true, make: ({ leader }) => pause([leader]) },
  "pause-two": {
    needs: [],
    keepsProcesses: true,
    make: ({ nodes, prng }) => pause(prng.shuffle([...nodes]).slice(0, 2)),
  },
  "cut-leader": {
    needs: [namespaces],
    hosts: true,
    keepsProcesses: true,
    make: ({ site, leader }) => cut(site, () => site.hosts.isolate(leader.plan.id)),
  },
  "cut-leader-one-way": {
    needs: [namespaces],
    hosts: true,
    keepsProcesses: true,
    make: ({ site, leader, others, prng }) => {
      const isDeaf = prng.chance(0.5);
      return cut(site, () => {
        for (const other of others) {
          const [from, to] = isDeaf ? [other, leader] : [leader, other];
          site.hosts.cutOneWay(from.plan.id, to.plan.id);
        }
      });
    },
  },
  "cut-one-link": {
    needs: [namespaces],
    hosts: true,
    keepsProcesses: true,
    make: ({ site, leader, others, prng }) => {
      const other = prng.pick(others);
      return cut(site, () => site.hosts.cut(leader.plan.id, other.plan.id));
    },
  },
  "fill-disk": {
    needs: [xfs],
    keepsProcesses: true,
    disks: true,
    make: async ({ site, victim, prng }) => {
      const disk = site.diskOf(victim);
      disk.fill();
      await sleep(prng.between(500, PAUSE_MS));
      disk.free();
    },
  },
  "fail-sync": {
    needs: [root, strace],
    make: async ({ site, victim }) => {
      const log = join(site.folder, "strace.log");
      const fault = { calls: "fdatasync", inject: "fdatasync:error=EIO" };
      const tampered = await TamperedProcess.attach(victim.process.pid, fault, log);
      const code = await tampered.exitCode(END_LIMIT_MS);
      // 137: the node has killed itself, because it did not close within its grace period.
      if (code === 0 || code > 128)
        throw new Error(`Node ${victim.plan.id} ended with exit code ${code} after a failed sync`);
      if (tampered.met === 0) throw new Error(`Node ${victim.plan.id} ended before a sync failed`);
      await restartEnded(victim);
    },
  },
  "slow-sync": {
    needs: [root, strace],
    keepsProcesses: true,
    make: async ({ site, victim, prng }) => {
      const log = join(site.folder, "strace.log");
      const inject = `fdatasync:delay_enter=${prng.between(100, 1_500) * 1_000}`;
      const tampered = await TamperedProcess.attach(victim.process.pid, { calls: "fdatasync", inject }, log);
      await sleep(PAUSE_MS);
      await tampered.detach();
    },
  },
  "shut-down-disk": {
    needs: [xfs],
    disks: true,
    make: async ({ site, victim }) => {
      site.diskOf(victim).shutDown();
      await until(`the end of node ${victim.plan.id}, whose disk is gone`, END_LIMIT_MS, () =>
        victim.process.running ? undefined : true,
      );
      await remount(site, [victim]);
    },
  },
  "shut-down-all-disks": {
    // Like a power failure of the whole room: every node loses its un-synced data at the same moment.
    needs: [xfs],
    disks: true,
    make: async ({ site, nodes }) => {
      for (const node of nodes) site.diskOf(node).shutDown();
      await Promise.all(nodes.map((node) => node.process.kill()));
      await remount(site, nodes);
    },
  },
} satisfies Readonly<Record<string, FaultKind>>;

export type Fault = keyof typeof kinds;

const table: Readonly<Record<Fault, FaultKind>> = kinds;

/** Every kind, in the order of the table. */
export const allFaults: readonly Fault[] = Object.keys(kinds).filter((name): name is Fault => name in kinds);

/** After these faults a node of another system may end on its own, which is no error. */
export const ownFaults: readonly Fault[] = ["fill-disk"];

/** What this machine lacks for a fault; empty if the fault is possible. */
export function missingFor(fault: Fault): readonly string[] {
  return table[fault].needs.filter((need) => !need.isMet()).map((need) => need.name);
}

export function needsHosts(faults: readonly Fault[]): boolean {
  return faults.some((fault) => table[fault].hosts === true);
}

export function needsDisks(faults: readonly Fault[]): boolean {
  return faults.some((fault) => table[fault].disks === true);
}

/** Injects a fault and heals it. A fault that ends processes leaves out the node `spared`, even if that is the leader. */
export async function makeFault(fault: Fault, site: TortureSite, prng: Prng, spared?: ClusterNode): Promise<void> {
  const { cluster } = site;
  const nodes = cluster.nodes.filter((node) => node !== spared || table[fault].keepsProcesses === true);
  const elected = await until("a leader", LEADER_LIMIT_MS, () => cluster.leader());
  const leader = nodes.includes(elected) ? elected : prng.pick(nodes);
  const others = nodes.filter((node) => node !== leader);
  const victim = prng.chance(0.5) ? leader : prng.pick(others);
  await table[fault].make({ site, nodes, leader, others, victim, prng });
}

const downMs = (prng: Prng): number => prng.between(50, 1_500);

async function killAndRestart(nodes: readonly ClusterNode[], holdMs: number): Promise<void> {
  await Promise.all(nodes.map((node) => node.process.kill()));
  await sleep(holdMs);
  for (const node of nodes) node.process.start();
}

async function pause(nodes: readonly ClusterNode[]): Promise<void> {
  for (const node of nodes) node.process.pause();
  await sleep(PAUSE_MS);
  for (const node of nodes) node.process.resume();
}

async function cut(site: TortureSite, make: () => void): Promise<void> {
  make();
  await sleep(PAUSE_MS);
  site.hosts.heal();
}

async function remount(site: TortureSite, nodes: readonly ClusterNode[]): Promise<void> {
  for (const node of nodes) await site.diskOf(node).remount();
  for (const node of nodes) node.process.start();
}

/** strace notices the end of a process slightly before its parent does. */
async function restartEnded(node: ClusterNode): Promise<void> {
  await until(`the end of node ${node.plan.id}`, END_LIMIT_MS, () => (node.process.running ? undefined : true));
  node.process.start();
}
