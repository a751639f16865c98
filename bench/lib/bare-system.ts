/** Starts the three processes of `bare-node.ts`, and `bare-mount.ts`. */
import { mkdirSync } from "node:fs";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { freePorts } from "../../test/e2e/lib/free-ports.ts";
import { NodeProcess } from "../../test/e2e/lib/node-process.ts";
import { until } from "../../test/e2e/lib/until.ts";
import type { S3System } from "./s3-system.ts";

export interface BareSystem extends S3System {
  /** The address for `bare-mount.ts`. */
  readonly node: string;
}

const NODE_PROGRAM = new URL("./bare-node.ts", import.meta.url);

/** Resolves when the program has printed that it is ready. */
export async function startBare(program: URL, args: readonly string[], log: string): Promise<NodeProcess> {
  const bare = new NodeProcess({ file: process.execPath, args: [fileURLToPath(program), ...args] }, log);
  bare.start();
  await until(program.pathname, 60_000, () => {
    if (!bare.running) throw new Error(`Cannot start ${program.pathname}: ${bare.logTail()}`);
    return bare.logTail().includes("ready") || undefined;
  });
  return bare;
}

export async function startBareSystem(folder: string): Promise<BareSystem> {
  const addresses = (await freePorts(6)).map((port) => `127.0.0.1:${port}`);
  const [endpoints, nodes] = [addresses.slice(0, 3), addresses.slice(3)];
  const processes = await Promise.all(
    endpoints.map((endpoint, i) => {
      const own = join(folder, String(i));
      mkdirSync(own);
      return startBare(NODE_PROGRAM, [own, endpoint, ...nodes.slice(i), ...nodes.slice(0, i)], `${own}.log`);
    }),
  );
  return {
    name: "bare Node.js",
    version: process.version,
    endpoints,
    key: { id: "bench", secret: "unchecked" },
    processes,
    node: nodes[0] ?? "",
    close: async () => {
      await Promise.all(processes.map((bare) => bare.kill()));
    },
  };
}
