/**
 * `npm run bench snapshot`: a node that was down gets the whole state from the leader, while a client writes to the
 * leader. See `README.md`.
 */
import { loadavg } from "node:os";
import { parseArgs } from "node:util";
import { althingSpec } from "../test/e2e/lib/althing-spec.ts";
import { Cluster, type ClusterNode } from "../test/e2e/lib/cluster.ts";
import { freePorts } from "../test/e2e/lib/free-ports.ts";
import { KvClient } from "../test/e2e/lib/kv-client.ts";
import { fill } from "../test/e2e/lib/steadiness.ts";
import { sleep, until } from "../test/e2e/lib/until.ts";
import { runLargeSnapshot } from "../test/sim/lib/large-snapshot.ts";
import { median, percentile } from "./lib/stats.ts";

const SIMULATED = { groups: 3, bytes: 50_000_000, bytesPerMs: 5_000 };
const NODES = 3;
const CALM_MS = 2_000;
const PAUSE_MS = 2;
const LIMIT_MS = 120_000;
const LOG_LINES = 100_000;

interface Round {
  readonly installMs: number;
  readonly lostTerms: number;
  readonly calmPutMs: readonly number[];
  readonly putMs: readonly number[];
}

export async function benchSnapshot(args: readonly string[]): Promise<void> {
  const { values } = parseArgs({
    args: [...args],
    options: {
      rounds: { type: "string", default: "3" },
      rows: { type: "string", default: "50000" },
      part: { type: "string" },
    },
  });
  if (values.part !== "processes") await benchSimulated();
  if (values.part !== "simulated") await benchProcesses(Number(values.rounds), Number(values.rows));
}

/** In simulated time, so the numbers do not depend on the machine. */
async function benchSimulated(): Promise<void> {
  const lines = [
    `${SIMULATED.groups} snapshots of ${SIMULATED.bytes / 1e6} MB together over ${SIMULATED.bytesPerMs / 1e3} MB/s, in simulated ms`,
    "",
    "| Sent as | installed after | put on the leader: median, worst | put on the receiving node: median, 90 %, worst |",
    "|---|--:|--:|--:|",
  ];
  for (const way of ["streams", "frames"]) {
    const { installMs, putMs, followerPutMs } = await runLargeSnapshot({
      consensus: "raft",
      largeGroups: SIMULATED.groups,
      snapshotBytes: SIMULATED.bytes / SIMULATED.groups,
      bytesPerMs: SIMULATED.bytesPerMs,
      durationMs: 5_000 + (2 * SIMULATED.bytes) / SIMULATED.bytesPerMs,
      hasStreams: way === "streams",
    });
    const at = (values: readonly number[], share: number): string => percentile(values, share).toFixed(0);
    lines.push(
      `| ${way} | ${installMs?.toFixed(0) ?? "never"} | ${at(putMs, 0.5)}, ${at(putMs, 1)} | ${at(followerPutMs, 0.5)}, ${at(followerPutMs, 0.9)}, ${at(followerPutMs, 1)} |`,
    );
  }
  process.stdout.write(`${lines.join("\n")}\n\n`);
}

async function benchProcesses(count: number, rows: number): Promise<void> {
  const rounds: Round[] = [];
  for (let round = 1; round <= count; round++) {
    const result = await measure(rows);
    rounds.push(result);
    process.stderr.write(
      `round ${round}, load ${loadavg()[0]?.toFixed(0)}: installed after ${result.installMs.toFixed(0)} ms\n`,
    );
  }
  const of = (pick: (round: Round) => number): string => median(rounds.map(pick)).toFixed(1);
  const row = (name: string, pick: (round: Round) => readonly number[]): string =>
    `| ${name} | ${of((one) => percentile(pick(one), 0.5))} | ${of((one) => percentile(pick(one), 0.99))} | ${of((one) => Math.max(...pick(one)))} |`;
  process.stdout.write(
    [
      `A snapshot of ${rows} KB installed after ${of(({ installMs }) => installMs)} ms; term changes: ${rounds.reduce((sum, { lostTerms }) => sum + lostTerms, 0)}`,
      "",
      "| One put at a time on the leader, ms | median | 99 % | worst |",
      "|---|--:|--:|--:|",
      row("before", ({ calmPutMs }) => calmPutMs),
      row("while the snapshot is sent", ({ putMs }) => putMs),
      "",
    ].join("\n"),
  );
}

async function measure(rows: number): Promise<Round> {
  await using cluster = await Cluster.start(althingSpec({ preferBuilt: true, flags: ["--log-level", "debug"] }), {
    ports: await freePorts(2 * NODES),
  });
  const leader = await cluster.ready();
  const away = cluster.nodes.find((node) => node !== leader);
  if (away === undefined) throw new Error("Cannot measure: there is no follower");
  await away.process.kill();
  await fill(cluster, { largeRows: rows, manyKeys: 0 });
  await sleep(2_000); // checkpoints end, and the log is trimmed
  const before = await until("a status", LIMIT_MS, () => leader.status());
  const puts = new Puts(leader);
  await sleep(CALM_MS);
  away.process.start();
  const installedMs = await until("the installation", LIMIT_MS, () => timeOf(away, "snapshot-installed"));
  const sentMs = await until("the beginning", LIMIT_MS, () => timeOf(leader, "snapshot-sending"));
  const all = await puts.stop();
  const after = await until("a status", LIMIT_MS, () => leader.status());
  return {
    installMs: installedMs - sentMs,
    lostTerms: Number(after.raftTerm - before.raftTerm),
    calmPutMs: all.filter(({ atMs }) => atMs < sentMs).map(({ tookMs }) => tookMs),
    putMs: all.filter(({ atMs }) => atMs >= sentMs && atMs <= installedMs).map(({ tookMs }) => tookMs),
  };
}

/** When a node logged an event for the last time. */
function timeOf(node: ClusterNode, event: string): number | undefined {
  const line = node.process
    .logTail(LOG_LINES)
    .split("\n")
    .findLast((text) => text.includes(`"event":"${event}"`));
  return line === undefined ? undefined : Date.parse((JSON.parse(line) as { readonly time: string }).time); // our own log
}

interface Put {
  readonly atMs: number;
  readonly tookMs: number;
}

/** Writes one small key again and again. */
class Puts {
  readonly #taken: Put[] = [];
  readonly #done: Promise<void>;
  #isStopping = false;

  constructor({ endpoint }: ClusterNode) {
    this.#done = this.#run(new KvClient(endpoint));
  }

  async #run(client: KvClient): Promise<void> {
    while (!this.#isStopping) {
      const [atMs, since] = [Date.now(), performance.now()];
      const result = await client.put("small", "x");
      if (result.type !== "done") throw new Error(`Cannot measure: a put ${result.type}: ${result.reason}`);
      this.#taken.push({ atMs, tookMs: performance.now() - since });
      await sleep(PAUSE_MS);
    }
    client.close();
  }

  async stop(): Promise<readonly Put[]> {
    this.#isStopping = true;
    await this.#done;
    return this.#taken;
  }
}
