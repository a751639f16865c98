/** `npm run bench kv -- --puts`: only the puts of one client and of 256, beside their floor (`put-floor.ts`). */
import { type ChildProcess, fork } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync } from "node:fs";
import { join } from "node:path";
import type { Cluster } from "../../test/e2e/lib/cluster.ts";
import { methods, putRequest } from "../../test/e2e/lib/etcd-messages.ts";
import { freePorts } from "../../test/e2e/lib/free-ports.ts";
import { frame } from "../../test/e2e/lib/grpc-connection.ts";
import { type H2loadReport, runH2load } from "./h2load.ts";
import { runVariant, VALUE_BYTES, type Variant, variants } from "./kv-load.ts";
import { cpuMsOf } from "./process-cost.ts";
import { median } from "./stats.ts";

interface System {
  readonly name: string;
  readonly pids: readonly number[];
  run(variant: Variant, key: string): Promise<H2loadReport>;
}

const measured = variants.filter(({ name }) => name === "puts, one client" || name === "puts, 8×32");

/** Returns a table. The ratios are to the first cluster. Round 0 is a warm-up of twice the size. */
export async function comparePuts(clusters: readonly Cluster[], rounds: number, folder: string): Promise<string> {
  using stored = await startFloor(folder, "stored");
  using logged = await startFloor(folder, "logged");
  const systems = [...clusters.map(systemOf), stored, logged];
  const lines = ["| | System | Per second | Ratio | CPU time of a put, all nodes |", "|---|---|--:|--:|--:|"];
  // The many puts of 256 clients come first, because they get the code compiled.
  for (const variant of measured.toReversed()) {
    const rows = systems.map((system) => ({ system, rates: [] as number[], costs: [] as number[] }));
    for (let round = 0; round <= rounds; round++) {
      for (const { system, rates, costs } of round % 2 === 0 ? rows : rows.toReversed()) {
        const cpuMs = (): number => system.pids.reduce((sum, pid) => sum + cpuMsOf(pid), 0);
        const beforeMs = cpuMs();
        const requests = round === 0 ? variant.requests : variant.requests / 2;
        const { requestsPerSecond } = await system.run({ ...variant, requests }, `é猫/${round}/${variant.name}`);
        if (round === 0) continue;
        rates.push(requestsPerSecond);
        costs.push((1_000 * (cpuMs() - beforeMs)) / requests);
      }
    }
    for (const { system, rates, costs } of rows) {
      const ratio = (median(rates) / median(rows[0]?.rates ?? [])).toFixed(2);
      const [rate, cost] = [rates, costs].map((values) => Math.round(median(values)).toLocaleString("en-US"));
      lines.push(`| ${variant.name} | ${system.name} | ${rate} | ${ratio} | ${cost} µs |`);
    }
  }
  return `${lines.join("\n")}\n`;
}

const systemOf = (cluster: Cluster): System => ({
  name: cluster.name,
  pids: cluster.nodes.map(({ process }) => process.pid),
  run: (variant, key) => runVariant(cluster, variant, key),
});

async function startFloor(folder: string, mode: "stored" | "logged"): Promise<System & Disposable> {
  const [port = 0, ...followers] = await freePorts(3);
  const children: ChildProcess[] = [];
  for (const ports of [...followers.map((follower) => [follower]), [port, ...followers]]) {
    const directory = mkdtempSync(join(folder, "floor-"));
    const child = fork(new URL("./put-floor.ts", import.meta.url), [directory, mode, ...ports.map(String)]);
    children.push(child);
    await once(child, "message", { signal: AbortSignal.timeout(60_000) });
  }
  return {
    name: `floor, ${mode}`,
    pids: children.map(({ pid = 0 }) => pid),
    run: ({ clients, streams, requests }, key) => {
      const body = frame(putRequest(key, Buffer.alloc(VALUE_BYTES, "·")));
      return runH2load({ endpoint: `127.0.0.1:${port}`, method: methods.put, body, clients, streams, requests });
    },
    [Symbol.dispose]: () => {
      for (const child of children) child.kill();
    },
  };
}
