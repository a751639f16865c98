/**
 * How long a cluster that loses all its nodes at the same time accepts no write. All processes are killed with `kill
 * -9` and started again. One client per node then tries to write until the first write is acknowledged.
 */
import type { Cluster } from "../../test/e2e/lib/cluster.ts";
import { KvClient } from "../../test/e2e/lib/kv-client.ts";
import { until } from "../../test/e2e/lib/until.ts";
import { cpuMsOf } from "./process-cost.ts";

const CALL_TIMEOUT_MS = 500;
const LIMIT_MS = 60_000;

export interface Restart {
  /** From the start of the processes to the first write. */
  readonly tookMs: number;
  /** What all nodes together had used by then, or a little later. On a busy machine it says more than the time. */
  readonly cpuMs: number;
}

/** Fails if the write before the kill is lost. */
export async function restartAll(cluster: Cluster, round: number): Promise<Restart> {
  const clients = cluster.endpoints.map((endpoint) => new KvClient(endpoint, { timeoutMs: CALL_TIMEOUT_MS }));
  try {
    const key = `before/${round}`;
    await writeAny(clients, key);
    await Promise.all(cluster.nodes.map((node) => node.process.kill()));
    const startedAt = performance.now();
    for (const node of cluster.nodes) node.process.start();
    const tookMs = (await writeAny(clients, `after/${round}`)) - startedAt;
    const cpuMs = cluster.nodes.reduce((sum, { process }) => sum + cpuMsOf(process.pid), 0);
    await cluster.ready();
    const read = await until("the write before the kill", LIMIT_MS, async () => {
      const outcome = await clients[0]?.get(key);
      return outcome?.type === "done" ? outcome : undefined;
    });
    if (read.value === undefined) throw new Error(`Cannot use the run: ${cluster.name} lost ${key}`);
    return { tookMs, cpuMs };
  } finally {
    for (const client of clients) client.close();
  }
}

/** Every client tries until one of them has written. Returns when that was. */
async function writeAny(clients: readonly KvClient[], key: string): Promise<number> {
  let writtenAt: number | undefined;
  const times = clients.map((client) =>
    until("a write", LIMIT_MS, async () => {
      if (writtenAt === undefined && (await client.put(key, key)).type === "done") writtenAt ??= performance.now();
      return writtenAt;
    }),
  );
  return Math.min(...(await Promise.all(times)));
}
