/**
 * What can happen to a job on the nodes of a cluster: to its processes, its nodes, its master, and what its maps have
 * left on disks. Linux only.
 */
import {
  closeSync,
  openSync,
  readdirSync,
  readFileSync,
  readlinkSync,
  readSync,
  rmSync,
  statSync,
  writeSync,
} from "node:fs";
import { join } from "node:path";
import type { Prng } from "../../../src/base/prng.ts";
import { RUNS_DIRECTORY } from "../../../src/node/jobs/job-directories.ts";
import type { Cluster, ClusterNode } from "./cluster.ts";
import { xfs } from "./faults/machine.ts";
import type { SmallDisk } from "./faults/small-disk.ts";
import { sleep } from "./until.ts";

export interface JobScene {
  readonly cluster: Cluster;
  readonly prng: Prng;
  readonly diskOf: (node: ClusterNode) => SmallDisk;
  /** The node of the job's master, if there is one. */
  readonly master: () => Promise<ClusterNode | undefined>;
  /**
   * Waits until masters have written so many records, and returns how many there are then. 0: the job has ended before.
   */
  readonly logged: (records: number) => Promise<number>;
  /** After so many records the first master is killed: one more in each round, up to `MASTER_STRIDE`. */
  readonly records: number;
}

type Kind = (scene: JobScene) => Promise<void>;

/**
 * A master dies after each so many-th record of a job, so after as many rounds there was a death behind each record.
 */
export const MASTER_STRIDE = 4;
const DOWN_MS = 1_000;
/** Longer than the lease of a worker. */
const PAUSE_MS = 7_000;
/** Tasks leave 1 GiB free, and so the disks must be larger than those of other rounds. Their images are sparse. */
export const JOB_DISK_BYTES: number = 2 * 2 ** 30;
/** Enough for the node, and not for tasks. */
const FOR_NODE_BYTES = 2 ** 29;

const kinds = {
  "kill-executor": async ({ cluster, prng }) => void signal(prng, executorsOf(cluster), "SIGKILL"),
  "pause-executor": async ({ cluster, prng }) => {
    const pid = signal(prng, executorsOf(cluster), "SIGSTOP");
    await sleep(PAUSE_MS);
    send(pid, "SIGCONT");
  },
  "slow-executor": async ({ cluster, prng }) => {
    const pid = prng.pick([0, ...executorsOf(cluster)].slice(-3));
    for (let i = 0; i < 30; i++) {
      send(pid, "SIGSTOP");
      await sleep(150);
      send(pid, "SIGCONT");
      await sleep(30);
    }
  },
  "kill-worker": async ({ cluster, prng }) =>
    void signal(prng, processesOf(cluster.nodes, "worker-process"), "SIGKILL"),
  "pause-worker": async ({ cluster, prng }) => {
    const pid = signal(prng, processesOf(cluster.nodes, "worker-process"), "SIGSTOP");
    await sleep(PAUSE_MS);
    send(pid, "SIGCONT");
  },
  "kill-node": ({ cluster, prng }) => restart([prng.pick(cluster.nodes)]),
  "kill-all-nodes": ({ cluster }) => restart(cluster.nodes),
  "kill-master": async ({ master, logged, records }) => {
    // The process of the master ends immediately, also if its node does not.
    for (let next = records, seen = 0; (seen = await logged(next)) > 0;) {
      const node = await master();
      for (const pid of node === undefined ? [] : processesOf([node], "worker-process")) send(pid, "SIGKILL");
      if (node !== undefined && next % 2 === 0) await restart([node]);
      while (next <= seen) next += MASTER_STRIDE;
    }
  },
  "delete-runs": async ({ cluster, prng }) => {
    const path = someRun(cluster, prng);
    if (path !== undefined) rmSync(path, { force: true });
  },
  "flip-runs": async ({ cluster, prng }) => {
    const path = someRun(cluster, prng);
    if (path !== undefined) flip(path, prng);
  },
  "short-disk": (scene) => fill(scene, FOR_NODE_BYTES),
  "fill-disk": (scene) => fill(scene, 0),
} satisfies Readonly<Record<string, Kind>>;

export type JobFault = keyof typeof kinds;
const table: Readonly<Record<JobFault, Kind>> = kinds;
export const jobFaults: readonly JobFault[] = Object.keys(kinds).filter((name): name is JobFault => name in kinds);

export const needsDisk = (fault: JobFault): boolean => fault === "short-disk" || fault === "fill-disk";

/** Leaves out the kinds that are not possible on this machine, and reports them. */
export function possibleJobFaults(): readonly JobFault[] {
  if (xfs.isMet()) return jobFaults;
  process.stderr.write(`NOT RUN: ${jobFaults.filter(needsDisk).join(" and ")} need ${xfs.name}\n`);
  return jobFaults.filter((fault) => !needsDisk(fault));
}

/** Makes a fault and heals it. */
export async function makeJobFault(fault: JobFault, scene: JobScene): Promise<void> {
  await table[fault](scene);
}

export const executorsOf = ({ nodes }: Cluster): readonly number[] => processesOf(nodes, "job-executor");

/** Processes below the directories of these nodes that run such a program. */
function processesOf(nodes: readonly ClusterNode[], program: string): readonly number[] {
  return readdirSync("/proc")
    .map(Number)
    .filter((pid) => {
      if (!(pid > 0)) return false;
      try {
        const folder = readlinkSync(`/proc/${pid}/cwd`);
        const isOurs = nodes.some(({ plan }) => folder.startsWith(`${plan.folder}/`));
        const command = readFileSync(`/proc/${pid}/cmdline`, "utf8");
        return isOurs && command.includes(program) && !command.includes("bwrap\0");
      } catch {
        return false; // it has ended
      }
    });
}

/** Sends it to one of them, and returns which. 0: there is none. */
function signal(prng: Prng, pids: readonly number[], name: "SIGKILL" | "SIGSTOP"): number {
  const pid = pids.length === 0 ? 0 : prng.pick(pids);
  send(pid, name);
  return pid;
}

function send(pid: number, name: "SIGKILL" | "SIGSTOP" | "SIGCONT"): void {
  try {
    if (pid > 0) process.kill(pid, name);
  } catch {
    // it has ended
  }
}

async function restart(nodes: readonly ClusterNode[]): Promise<void> {
  await Promise.all(nodes.map((node) => node.process.kill()));
  await sleep(DOWN_MS);
  for (const node of nodes) node.process.start();
}

/** The disk of a node on which a task runs, or soon will. */
async function fill({ cluster, prng, diskOf }: JobScene, leaveBytes: number): Promise<void> {
  const busy = cluster.nodes.filter((node) => processesOf([node], "job-executor").length > 0);
  const disk = diskOf(prng.pick(busy.length > 0 ? busy : cluster.nodes));
  disk.fill(leaveBytes);
  await sleep(PAUSE_MS);
  disk.free();
}

/** A file that a map has left for reduces. */
function someRun({ nodes }: Cluster, prng: Prng): string | undefined {
  const found = nodes.flatMap(({ plan }) => {
    const folder = join(plan.folder, "data", RUNS_DIRECTORY);
    try {
      return readdirSync(folder, { recursive: true, withFileTypes: true })
        .filter((entry) => entry.isFile())
        .map((entry) => join(entry.parentPath, entry.name));
    } catch {
      return []; // there is none yet, or it is being removed
    }
  });
  return found.length === 0 ? undefined : prng.pick(found);
}

function flip(path: string, prng: Prng): void {
  try {
    const at = prng.below(Math.max(1, statSync(path).size));
    const fd = openSync(path, "r+");
    const byte = new Uint8Array(1);
    readSync(fd, byte, 0, 1, at);
    byte[0] = (byte[0] ?? 0) ^ (1 << prng.below(8));
    writeSync(fd, byte, 0, 1, at);
    closeSync(fd);
  } catch (error) {
    if (!(error instanceof Error && "code" in error && error.code === "ENOENT")) throw error; // the job is done with it
  }
}
