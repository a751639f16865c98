/**
 * `npm run bench connections`: what a crowd of idle connections, coming and going at the same time, does to another
 * client. See `README.md`.
 */
import { spawn } from "node:child_process";
import { once } from "node:events";
import { fileURLToPath } from "node:url";
import { parseArgs } from "node:util";
import { althingSpec } from "../test/e2e/lib/althing-spec.ts";
import { Cluster } from "../test/e2e/lib/cluster.ts";
import { freePorts } from "../test/e2e/lib/free-ports.ts";
import { KvClient } from "../test/e2e/lib/kv-client.ts";
import { sleep, until } from "../test/e2e/lib/until.ts";
import { crowdKinds } from "./lib/crowd-kinds.ts";

const CROWD = fileURLToPath(new URL("./lib/crowd.ts", import.meta.url));
/** The node has closed all sockets by then. */
const AFTERMATH_MS = 2_000;

export async function benchConnections(args: readonly string[]): Promise<void> {
  const { values } = parseArgs({ args: [...args], options: { count: { type: "string", default: "10200" } } });
  await using cluster = await Cluster.start(althingSpec({ preferBuilt: true }), { ports: await freePorts(2) });
  const { endpoint } = await until("a leader", 10_000, () => cluster.leader());
  const kv = new KvClient(endpoint);
  process.stdout.write(
    `| Worst read of another client, ms | while ${values.count} come | when they all disconnect |\n`,
  );
  process.stdout.write("|---|--:|--:|\n");
  try {
    for (const kind of Object.keys(crowdKinds)) {
      await worstReadMs(kv, sleep(200)); // the connection and the code are ready
      const crowd = spawn(process.execPath, [CROWD, endpoint, kind, values.count], {
        stdio: ["pipe", "pipe", "inherit"],
      });
      const failed = once(crowd, "exit").then(() => Promise.reject(new Error(`Cannot open the connections: ${kind}`)));
      const comingMs = await worstReadMs(kv, Promise.race([once(crowd.stdout, "data"), failed]));
      crowd.kill("SIGKILL");
      const goingMs = await worstReadMs(kv, sleep(AFTERMATH_MS));
      process.stdout.write(`| ${kind} | ${comingMs.toFixed(0)} | ${goingMs.toFixed(0)} |\n`);
    }
  } finally {
    kv.close();
  }
}

/** Reads until `work` is done. Fails if a read does. */
async function worstReadMs(kv: KvClient, work: Promise<unknown>): Promise<number> {
  const done = work.then(() => true);
  let worstMs = 0;
  do {
    const startMs = performance.now();
    const outcome = await kv.get("key");
    if (outcome.type !== "done") throw new Error(`Cannot read during the connection load: ${outcome.reason}`);
    worstMs = Math.max(worstMs, performance.now() - startMs);
  } while (!(await Promise.race([done, sleep(2)])));
  return worstMs;
}
