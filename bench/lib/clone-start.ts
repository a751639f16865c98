/** `npm run bench start -- --clone`: the time until `npm start` has three new nodes ready. */
import { execSync, spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, rmSync } from "node:fs";
import { availableParallelism, tmpdir } from "node:os";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { root } from "../../scripts/lib/repository.ts";
import { activityOf } from "./process-cost.ts";
import { median } from "./stats.ts";

/** Below the ports that the kernel assigns, and apart from the default. */
const PORT = 27_400;

interface Start {
  readonly tookMs: number;
  /** Of all its processes. */
  readonly cpuMs: number;
}

const commands = { "npm start": "npm start --silent --", "from the sources": "npx althing dev" };

export async function benchCloneStart(runs: number): Promise<void> {
  execSync("node scripts/start.ts --version", { cwd: root }); // makes the build, as `npm ci` does
  for (const [name, command] of Object.entries(commands)) {
    const times = { empty: [] as Start[], full: [] as Start[] };
    for (let run = 0; run < runs; run++) {
      const folder = mkdtempSync(join(tmpdir(), "althing-start-"));
      try {
        for (const [cache, measured] of Object.entries(times)) measured.push(await untilReady(command, folder, cache));
      } finally {
        rmSync(folder, { recursive: true, force: true });
      }
    }
    for (const [cache, measured] of Object.entries(times)) {
      const took = measured.map(({ tookMs }) => tookMs);
      const floorMs = Math.round(median(measured.map(({ cpuMs }) => cpuMs)) / availableParallelism());
      const floor = `the CPU time alone needs ${floorMs} ms on all cores`;
      process.stdout.write(`${name}, ${cache} compile cache: ${median(took)} ms (${took.join(", ")}); ${floor}\n`);
    }
  }
}

async function untilReady(command: string, folder: string, data: string): Promise<Start> {
  const startedMs = performance.now();
  const child = spawn(`${command} --json --port ${PORT} --dir "${join(folder, data)}"`, {
    ...{ cwd: root, shell: true, env: { ...process.env, NODE_COMPILE_CACHE: join(folder, "cache") } },
    stdio: ["pipe", "pipe", "ignore"],
  });
  const closed = once(child, "close");
  let start: Start | undefined;
  for await (const line of createInterface({ input: child.stdout })) {
    if (!line.includes('"event":"ready"')) continue;
    start = { tookMs: Math.round(performance.now() - startedMs), cpuMs: activityOf(child.pid ?? 0).cpuMs };
    child.stdin.end("quit\n");
  }
  await closed;
  if (start === undefined) throw new Error(`Cannot measure: \`${command}\` ended before it was ready`);
  return start;
}
