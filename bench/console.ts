/**
 * `npm run bench console`: how fast the console serves a person, what a viewer costs the nodes, and the frames of the
 * laboratory. See `README.md`. Results go to stdout and `bench/results/`; progress goes to stderr.
 */
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { parseArgs } from "node:util";
import type { Browser } from "playwright-core";
import { root } from "../scripts/lib/repository.ts";
import { freePorts } from "../src/cli/dev/port-check.ts";
import { atExit } from "../test/e2e/lib/at-exit.ts";
import { openBrowser } from "../test/e2e/lib/browser.ts";
import { until } from "../test/e2e/lib/until.ts";
import { ConsoleCluster } from "./lib/console-cluster.ts";
import { framesOfLab, keyInteractions, tabletInteractions, timesOf, timeToNewLeader } from "./lib/console-pages.ts";
import { hardware } from "./lib/hardware.ts";
import { cpuMsOf, peakBytesOf } from "./lib/process-cost.ts";
import { median } from "./lib/stats.ts";

/** One viewer costs less than a node at rest varies. */
const VIEWERS = 5;
const FAILURE_MS = 60_000;
/** A look at all tablets is work for the nodes too. */
const LOOK_MS = 5_000;
const PLACES = [
  "overview",
  "data/keys/flat/",
  "data/leases",
  "data/tablets",
  "data/waits",
  "sql",
  "files",
  "jobs",
  "sagas",
];

const whole = (n: number): string => Math.round(n).toLocaleString("en");
const holds = (isSo: boolean): string => (isSo ? "met" : "**missed**");
const progress = (text: string): void => void process.stderr.write(`${text}\n`);

export async function benchConsole(args: readonly string[]): Promise<void> {
  const { values } = parseArgs({
    args: [...args],
    options: {
      keys: { type: "string" },
      tablets: { type: "string" },
      port: { type: "string" },
      failure: { type: "boolean", default: false },
      quick: { type: "boolean", default: false },
    },
  });
  const { quick } = values;
  const keys = Number(values.keys ?? (quick ? 20_000 : 1_000_000));
  const tablets = Number(values.tablets ?? (quick ? 200 : 10_000));
  if (!(keys >= 2_000 && tablets > 50)) throw new Error("Cannot turn pages: give at least 2000 keys and 51 tablets");
  const folder = mkdtempSync(join(tmpdir(), "althing-bench-console-"));
  atExit(() => rmSync(folder, { recursive: true, force: true, maxRetries: 5 }));
  const browser = await openBrowser();
  const { cpu, cores, memoryGiB, kernel, node } = hardware(folder);
  const lines = [
    "# Console and laboratory",
    "",
    `Measured on ${new Date().toISOString().slice(0, 10)}.`,
    `${cpu}, ${cores} cores, ${memoryGiB} GiB, Linux ${kernel}, Node.js ${node}, Chromium ${browser.version()} (headless). The browser and three nodes share the cores.`,
    "",
    `\`npm run bench console\`: ${whole(keys)} etcd keys, and ${whole(tablets)} tablets with a replica on each node.`,
  ];
  let cluster: ConsoleCluster | undefined;
  try {
    cluster = await ConsoleCluster.start(folder, values.port === undefined ? await freePorts(3) : Number(values.port));
    const lab = await labPart(browser, cluster, quick ? 1 : 3);
    const kills = await killsPart(browser, cluster, quick ? 1 : 5);
    const made = await tabletsPart(cluster, tablets);
    progress(`writing ${whole(keys)} keys`); // meanwhile the new tablets write their checkpoints
    await cluster.writeKeys(keys);
    lines.push(
      ...(await interactionsPart(browser, cluster, { keys, tablets, rounds: quick ? 2 : 10 })),
      ...(await viewersPart(browser, cluster, quick ? 2 : 8)),
      ...made,
      ...(values.failure ? await failurePart(cluster, tablets) : []),
      ...kills,
      ...lab,
    );
  } finally {
    await browser.close();
    await cluster?.close();
  }
  const page = `${lines.join("\n")}\n`;
  process.stdout.write(page);
  if (!quick) writeFileSync(join(root, "bench/results/console.md"), page);
}

async function interactionsPart(
  browser: Browser,
  cluster: ConsoleCluster,
  { keys, tablets, rounds }: { readonly keys: number; readonly tablets: number; readonly rounds: number },
): Promise<readonly string[]> {
  const page = await browser.newPage({ viewport: { width: 1_280, height: 900 } });
  await page.goto(`${cluster.origin(1)}/_althing/`);
  const rows: string[] = [];
  for (const interaction of [...keyInteractions(keys), ...tabletInteractions(`${whole(tablets)} tablets`)]) {
    progress(interaction.name);
    const times = await timesOf(page, interaction, rounds);
    const all = times.map(({ ms }) => ms);
    const [slowest, busy] = [Math.max(...all), median(times.map(({ busyMs }) => busyMs))];
    rows.push(
      `| ${interaction.name} | ${whole(median(all))} | ${whole(slowest)} | ${whole(busy)} | ${holds(slowest < 100)} |`,
    );
  }
  await page.close();
  return [
    "",
    "## Latency from a click to the rendered result",
    "",
    `| ${rounds} times each | median, ms | max, ms | CPU time of the page, median ms | target: max < 100 ms |`,
    "|---|--:|--:|--:|---|",
    ...rows,
  ];
}

/** The CPU time of each node during the work, in milliseconds. */
async function cpuDuring({ pids }: ConsoleCluster, work: () => Promise<unknown>): Promise<readonly number[]> {
  const before = pids.map((pid) => cpuMsOf(pid));
  await work();
  return pids.map((pid, i) => cpuMsOf(pid) - (before[i] ?? 0));
}

async function secondsOf(work: () => Promise<unknown>): Promise<string> {
  const fromMs = performance.now();
  await work();
  return `${((performance.now() - fromMs) / 1_000).toFixed(1)} s`;
}

async function tabletsPart(cluster: ConsoleCluster, tablets: number): Promise<readonly string[]> {
  progress(`making ${whole(tablets)} tablets`);
  let took = "";
  const cpuMs = await cpuDuring(cluster, async () => {
    took = await secondsOf(() => cluster.splitTablets(tablets));
  });
  const each = (Math.max(...cpuMs) / tablets).toFixed(1);
  const memory = whole(Math.max(...cluster.pids.map(peakBytesOf)) / 2 ** 20);
  return [
    "",
    "## The tablets",
    "",
    `The splits took ${took}, and each one ${each} ms of CPU time on the busiest node. The largest node used up to ${memory} MiB then, without the keys.`,
  ];
}

async function failurePart(cluster: ConsoleCluster, tablets: number): Promise<readonly string[]> {
  progress("a node with all tablets is killed, and started again");
  const order = (action: string): Promise<unknown> => cluster.ask("/_althing/v1/console/dev", { action, node: 3 });
  const isLedByOthers = async (): Promise<boolean> =>
    (await cluster.tablets()).every(({ leader }) => leader !== null && leader.node !== 3);
  const orphan = (await cluster.tablets()).findLast(({ leader }) => leader?.node === 3)?.from?.text ?? "";
  await order("kill");
  await until("the end of node 3", FAILURE_MS, () => (cluster.pids[2] === 0 ? true : undefined));
  const [written, led] = await Promise.all([
    secondsOf(() => cluster.writeRow(orphan)),
    secondsOf(async () => {
      while (!(await isLedByOthers())) await sleep(LOOK_MS);
    }),
  ]);
  await order("start");
  const started = await secondsOf(() => cluster.ask("/_althing/v1/tablets?limit=1", undefined, 3));
  return [
    "",
    `Node 3 is killed. A write to a tablet that it led takes ${written}. All ${whole(tablets)} tablets have a leader again after ${led}, polled every ${LOOK_MS / 1_000} s. After a restart, the node responds in ${started}.`,
  ];
}

async function viewersPart(browser: Browser, cluster: ConsoleCluster, seconds: number): Promise<readonly string[]> {
  const percents = async (): Promise<readonly number[]> =>
    (await cpuDuring(cluster, () => sleep(1_000 * seconds))).map((ms) => ms / (10 * seconds));
  progress("nodes at rest");
  const rests = [await percents(), await percents()];
  // The lowest, so that a node's occasional background work counts against the console, and never for it.
  const restOf = (): readonly number[] => cluster.pids.map((_, i) => Math.min(...rests.map((one) => one[i] ?? 0)));
  const costsOf = (busy: readonly number[]): readonly number[] =>
    restOf().map((base, i) => Math.max(0, (busy[i] ?? 0) - base) / VIEWERS);
  const pages = await Promise.all(Array.from({ length: VIEWERS }, () => browser.newPage()));
  const watched: (readonly (readonly number[])[])[] = [];
  for (const place of PLACES) {
    progress(`${VIEWERS} viewers of ${place}`);
    for (const page of pages) await page.goto(`${cluster.origin(1)}/_althing/#/${place}`);
    await sleep(125 * seconds); // a page's first question loads code
    const first = await percents();
    // One collection of a node's whole heap costs more than all viewers.
    watched.push(Math.max(...costsOf(first)) < 1 ? [first] : [first, await percents(), await percents()]);
  }
  for (const page of pages) await page.close();
  rests.push(await percents());
  const rest = restOf();
  const rows = PLACES.map((place, at) => {
    const runs = (watched[at] ?? []).map(costsOf);
    const [own = 0, ...others] = rest.map((_, i) => median(runs.map((costs) => costs[i] ?? 0)));
    const all =
      runs.length === 1
        ? ""
        : ` (each node's median of three runs; their busiest nodes had ${runs.map((costs) => Math.max(...costs).toFixed(2)).join(", ")})`;
    const other = Math.max(...others);
    return `| ${place} | ${own.toFixed(2)} | ${other.toFixed(2)} | ${holds(Math.max(own, other) < 1)}${all} |`;
  });
  return [
    "",
    "## CPU cost per viewer",
    "",
    `Percent of a core, above that of an idle node (${rest.map((one) => one.toFixed(1)).join(", ")} %): ${VIEWERS} viewers for ${seconds} s, divided by ${VIEWERS}. There are no leases, tables, files, jobs or sagas.`,
    "",
    "| page | the node that serves it | the busier other node | target: < 1 % |",
    "|---|--:|--:|---|",
    ...rows,
  ];
}

async function killsPart(browser: Browser, cluster: ConsoleCluster, count: number): Promise<readonly string[]> {
  const times: number[] = [];
  for (let i = 1; i <= count; i++) {
    progress(`kill ${i} of the leader`);
    const { status } = await cluster.ask<{ readonly status: { readonly leader: string } }>("/_althing/v1/node");
    const leader = Number(status.leader);
    const page = await browser.newPage();
    await page.goto(`${cluster.origin(1 + (leader % 3))}/_althing/`);
    times.push(await timeToNewLeader(page, leader));
    await page.close();
  }
  const slowest = Math.max(...times);
  return [
    "",
    "## Failover after the console kills the leader",
    "",
    `Time until another node's page shows the new leader, ${count} times, before the tablets were created: median ${whole(median(times))} ms, slowest ${whole(slowest)} ms. Target: within 2 s, ${holds(slowest <= 2_000)}.`,
  ];
}

async function labPart(browser: Browser, cluster: ConsoleCluster, seconds: number): Promise<readonly string[]> {
  progress("the laboratory");
  const found = await framesOfLab(browser, `${cluster.origin(1)}/_althing/lab/`, seconds);
  return [
    "",
    "## The laboratory",
    "",
    `Each system for ${seconds} s at its default speed, with one request per second. The browser renders at most 60 frames per second.`,
    "",
    "| system | nodes | frames/s | longest frame, ms | target: ≥ 30 frames/s |",
    "|---|--:|--:|--:|---|",
    ...found.map(
      ({ system, nodes, perSecond, longestMs }) =>
        `| ${system} | ${nodes} | ${whole(perSecond)} | ${whole(longestMs)} | ${holds(perSecond >= 30)} |`,
    ),
  ];
}
