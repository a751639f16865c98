/**
 * `npm run bench start`: the CPU time of a new node from its first instruction until it is ready; with `--cluster` the
 * time until a cluster that lost all its nodes can write again; with `--memory` that of `start({ memory: true })`. See
 * `README.md`, also for `--clone`.
 */
import { spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join, resolve } from "node:path";
import { createInterface } from "node:readline";
import { parseArgs } from "node:util";
import { althingSpec, v8FlagsOf } from "../test/e2e/lib/althing-spec.ts";
import { Cluster } from "../test/e2e/lib/cluster.ts";
import { etcdSpec } from "../test/e2e/lib/etcd-spec.ts";
import { freePorts } from "../test/e2e/lib/free-ports.ts";
import { KvClient } from "../test/e2e/lib/kv-client.ts";
import { until } from "../test/e2e/lib/until.ts";
import { benchCloneStart } from "./lib/clone-start.ts";
import { type Restart, restartAll } from "./lib/cluster-restart.ts";
import { benchMemoryStart } from "./lib/memory-start.ts";
import { cpuMsOf } from "./lib/process-cost.ts";
import { median } from "./lib/stats.ts";

const NODES = 3;
const WRITE_TIMEOUT_MS = 60_000;

export async function benchStart(args: readonly string[]): Promise<void> {
  const { values, positionals } = parseArgs({
    args: [...args],
    options: {
      runs: { type: "string", default: "10" },
      cluster: { type: "boolean", default: false },
      clone: { type: "boolean", default: false },
      memory: { type: "boolean", default: false },
    },
    allowPositionals: true,
  });
  const runs = Number(values.runs);
  if (!(runs >= 1)) throw new Error("Cannot use --runs: a number above 0");
  if (values.cluster) {
    await benchClusterRestart(runs);
    return;
  }
  if (values.clone) {
    await benchCloneStart(runs);
    return;
  }
  if (values.memory) {
    benchMemoryStart(runs);
    return;
  }
  const programs = positionals.length === 0 ? ["src/cli/main.ts"] : positionals;
  const cpu = new Map(programs.map((program) => [program, [] as StartCpu[]]));
  for (let run = 0; run <= runs; run++) {
    for (const [program, measured] of cpu) {
      const start = await startOnce(resolve(program));
      if (run > 0) measured.push(start); // the first run fills the compile cache
    }
  }
  for (const [program, measured] of cpu) {
    const ready = measured.map(({ readyMs }) => readyMs);
    const written = measured.map(({ writtenMs }) => writtenMs);
    process.stdout.write(
      `${program}: ${median(ready)} ms of CPU until ready (${ready.join(", ")}), ${median(written)} ms until the first write (${written.join(", ")})\n`,
    );
  }
}

/** Debian's etcd and the bundle, one after the other. The first run of each fills caches and does not count. */
async function benchClusterRestart(runs: number): Promise<void> {
  for (const spec of [etcdSpec, althingSpec({ preferBuilt: true })]) {
    await using cluster = await Cluster.start(spec, { ports: await freePorts(2 * NODES) });
    const restarts: Restart[] = [];
    for (let run = 0; run <= runs; run++) restarts.push(await restartAll(cluster, run));
    const times = restarts.slice(1).map(({ tookMs }) => Math.round(tookMs));
    const cpu = restarts.slice(1).map(({ cpuMs }) => cpuMs);
    process.stdout.write(
      `${spec.name}: ${median(times)} ms until the first write (${times.join(", ")}), ${median(cpu)} ms of CPU by then (${cpu.join(", ")})\n`,
    );
  }
}

interface StartCpu {
  readonly readyMs: number;
  /** Until a client has got the response to its first write. Shows whether work was only moved behind `ready`. */
  readonly writtenMs: number;
}

async function startOnce(program: string): Promise<StartCpu> {
  const folder = mkdtempSync(join(tmpdir(), "althing-start-"));
  const [port, peerPort] = await freePorts(2);
  const addresses = ["--listen", `127.0.0.1:${port}`, "--peer-listen", `127.0.0.1:${peerPort}`];
  const flags = ["node", "--json", "--dir", join(folder, "data"), ...addresses];
  const child = spawn(process.execPath, [...v8FlagsOf(program), program, ...flags], {
    stdio: ["ignore", "pipe", "ignore"],
  });
  const exit = once(child, "exit");
  try {
    for await (const line of createInterface({ input: child.stdout })) {
      if (!line.includes('"ready"')) continue;
      const pid = child.pid ?? 0;
      const readyMs = cpuMsOf(pid);
      const client = new KvClient(`127.0.0.1:${port}`, { timeoutMs: WRITE_TIMEOUT_MS });
      try {
        await until(
          "a write",
          WRITE_TIMEOUT_MS,
          async () => (await client.put("first", "1")).type === "done" || undefined,
        );
        return { readyMs, writtenMs: cpuMsOf(pid) };
      } finally {
        client.close();
      }
    }
    throw new Error(`Cannot measure: ${program} ended before it was ready`);
  } finally {
    child.kill("SIGTERM");
    await exit;
    rmSync(folder, { recursive: true, force: true });
  }
}
