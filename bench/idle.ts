/** `npm run bench idle`: the CPU time and the wake-ups of three nodes without clients. See `README.md`. */
import { spawn } from "node:child_process";
import { once } from "node:events";
import { setTimeout as sleep } from "node:timers/promises";
import { fileURLToPath } from "node:url";
import { parseArgs } from "node:util";
import { connect } from "../src/client.ts";
import { althingSpec } from "../test/e2e/lib/althing-spec.ts";
import { Cluster, type ClusterSpec } from "../test/e2e/lib/cluster.ts";
import { etcdSpec } from "../test/e2e/lib/etcd-spec.ts";
import { freePorts } from "../test/e2e/lib/free-ports.ts";
import { type Activity, activityOf, sumOf } from "./lib/process-cost.ts";
import { median } from "./lib/stats.ts";

const NODES = 3;
const ROUNDS = 3;

/** Fails if a cluster changes its term, because it was not idle then. */
export async function benchIdle(args: readonly string[]): Promise<void> {
  const { values } = parseArgs({
    args: [...args],
    options: {
      rest: { type: "string", default: "45" },
      seconds: { type: "string", default: "15" },
      before: { type: "string" },
    },
  });
  const [rest, seconds] = [Number(values.rest), Number(values.seconds)];
  if (!(rest >= 0 && seconds > 0)) throw new Error("Cannot use --rest or --seconds: they are numbers of seconds");
  const specs: ClusterSpec[] = [etcdSpec, althingSpec({ preferBuilt: true })];
  if (values.before !== undefined) specs.push({ ...althingSpec({ build: values.before }), name: "before" });
  await using stack = new AsyncDisposableStack();
  const clusters: Cluster[] = [];
  for (const spec of specs) {
    const cluster = stack.use(await Cluster.start(spec, { ports: await freePorts(2 * NODES) }));
    if (spec !== etcdSpec) await createTable(cluster);
    clusters.push(cluster);
  }
  const floor = await startFloor(stack);
  await sleep(1_000 * rest);
  const rows = await Promise.all([
    ...clusters.map((cluster) => measureCluster(cluster, seconds)),
    measure("floor: one frame per peer and beat", floor, seconds),
  ]);
  const head = ["| Three idle nodes | % of a core | Rounds | Wake-ups per second |", "|---|--:|--:|--:|"];
  process.stdout.write(`${[...head, ...rows].join("\n")}\n`);
}

async function createTable(cluster: Cluster): Promise<void> {
  const client = await connect(cluster.endpoints);
  try {
    await client.sql.exec("create table idle (id int primary key)");
  } finally {
    await client.close();
  }
}

/** Returns the ids of its processes. */
async function startFloor(stack: AsyncDisposableStack): Promise<number[]> {
  const [ports, pids] = [[] as string[], [] as number[]];
  for (const port of await freePorts(NODES)) {
    ports.unshift(String(port));
    const program = fileURLToPath(new URL("./lib/idle-floor.ts", import.meta.url));
    const child = stack.use(spawn(process.execPath, [program, ...ports], { stdio: ["pipe", "pipe", "inherit"] }));
    await once(child.stdout, "data");
    pids.push(child.pid ?? 0);
  }
  return pids;
}

async function measureCluster(cluster: Cluster, seconds: number): Promise<string> {
  const termOf = async (): Promise<bigint | undefined> => (await cluster.node(1).status(5_000))?.raftTerm;
  const term = await termOf();
  const pids = cluster.nodes.map(({ process: { pid } }) => pid ?? 0);
  const row = await measure(cluster.name, pids, seconds);
  if ((await termOf()) !== term) throw new Error(`Cannot use the run: ${cluster.name} has changed its term`);
  return row;
}

async function measure(name: string, pids: readonly number[], seconds: number): Promise<string> {
  const total = (): Activity => sumOf(pids.map((pid) => activityOf(pid)));
  const rounds: Activity[] = [];
  for (let round = 0; round < ROUNDS; round++) {
    const before = total();
    await sleep(1_000 * seconds);
    const after = total();
    rounds.push({ cpuMs: after.cpuMs - before.cpuMs, wakeUps: after.wakeUps - before.wakeUps });
  }
  const percents = rounds.map(({ cpuMs }) => cpuMs / seconds / 10);
  const wakeUps = median(rounds.map((one) => one.wakeUps / seconds));
  const each = percents.map((percent) => percent.toFixed(2)).join(", ");
  return `| ${name} | ${median(percents).toFixed(2)} | ${each} | ${wakeUps.toFixed(0)} |`;
}
