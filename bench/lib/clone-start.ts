/** `npm run bench start -- --clone`: the time until `npm start` has three new nodes ready. */
import { execSync, spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { root } from "../../scripts/lib/repository.ts";
import { median } from "./stats.ts";

/** Below the ports that the kernel assigns, and apart from the default. */
const PORT = 27_400;

const commands = { "npm start": "npm start --silent --", "from the sources": "npx althing dev" };

export async function benchCloneStart(runs: number): Promise<void> {
  execSync("node scripts/start.ts --version", { cwd: root }); // makes the build, as `npm ci` does
  for (const [name, command] of Object.entries(commands)) {
    const times = { empty: [] as number[], full: [] as number[] };
    for (let run = 0; run < runs; run++) {
      const folder = mkdtempSync(join(tmpdir(), "althing-start-"));
      try {
        for (const [cache, measured] of Object.entries(times))
          measured.push(await msUntilReady(command, folder, cache));
      } finally {
        rmSync(folder, { recursive: true, force: true });
      }
    }
    for (const [cache, measured] of Object.entries(times))
      process.stdout.write(`${name}, ${cache} compile cache: ${median(measured)} ms (${measured.join(", ")})\n`);
  }
}

async function msUntilReady(command: string, folder: string, data: string): Promise<number> {
  const startedMs = performance.now();
  const child = spawn(`${command} --json --port ${PORT} --dir "${join(folder, data)}"`, {
    ...{ cwd: root, shell: true, env: { ...process.env, NODE_COMPILE_CACHE: join(folder, "cache") } },
    stdio: ["pipe", "pipe", "ignore"],
  });
  const closed = once(child, "close");
  let tookMs: number | undefined;
  for await (const line of createInterface({ input: child.stdout })) {
    if (!line.includes('"event":"ready"')) continue;
    tookMs = Math.round(performance.now() - startedMs);
    child.stdin.end("quit\n");
  }
  await closed;
  if (tookMs === undefined) throw new Error(`Cannot measure: \`${command}\` ended before it was ready`);
  return tookMs;
}
