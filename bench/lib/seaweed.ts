/**
 * SeaweedFS as a peer: one master, three volume servers that each get a copy, and a filer that speaks S3. All with
 * their defaults otherwise.
 */
import { spawnSync } from "node:child_process";
import { mkdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { freePorts } from "../../test/e2e/lib/free-ports.ts";
import { NodeProcess } from "../../test/e2e/lib/node-process.ts";
import { until } from "../../test/e2e/lib/until.ts";
import type { S3Key } from "./s3-signer.ts";
import type { S3System } from "./s3-system.ts";

const HOST = "127.0.0.1";
const START_LIMIT_MS = 60_000;
/** Two more copies on other servers of the same rack. */
const THREE_COPIES = "002";

/** Undefined: `weed` is not on the path. */
export function seaweedVersion(): string | undefined {
  const { stdout, error } = spawnSync("weed", ["version"], { encoding: "utf8" });
  return error === undefined ? (/ (\d+\.\d+) /.exec(stdout)?.[1] ?? "unknown") : undefined;
}

export interface SeaweedSystem extends S3System {
  /** The address for `weed mount`. */
  readonly filer: string;
}

export async function startSeaweed(folder: string, version: string): Promise<SeaweedSystem> {
  const key: S3Key = { id: "bench", secret: "benchmark" };
  const config = join(folder, "s3.json");
  const credentials = [{ accessKey: key.id, secretKey: key.secret }];
  writeFileSync(config, JSON.stringify({ identities: [{ name: "bench", credentials, actions: ["Admin"] }] }));
  const ports = [...(await freePorts(12))];
  const take = (): string => String(ports.shift());
  const processes: NodeProcess[] = [];
  const run = (name: string, flags: Readonly<Record<string, string>>): void => {
    const own = join(folder, name);
    mkdirSync(own);
    const all = { ip: HOST, ...flags };
    const args = [`-logdir=${own}`, name.split("-", 1)[0] ?? "", ...Object.entries(all).map(([k, v]) => `-${k}=${v}`)];
    const process = new NodeProcess({ file: "weed", args, env: { HOME: own } }, join(folder, `${name}.log`));
    process.start();
    processes.push(process);
  };
  const close = async (): Promise<void> => {
    await Promise.all(processes.map((process) => process.kill()));
  };

  const [masterPort, masterCalls] = [take(), take()];
  const master = `${HOST}:${masterPort}.${masterCalls}`;
  run("master", {
    port: masterPort,
    "port.grpc": masterCalls,
    mdir: join(folder, "master"),
    defaultReplication: THREE_COPIES,
  });
  for (const id of [1, 2, 3]) {
    const dir = join(folder, `volume-${id}`);
    run(`volume-${id}`, { port: take(), "port.grpc": take(), master, dir, max: "100" });
  }
  const s3Port = take();
  const filerCalls = take();
  run("filer", {
    port: String(Number(filerCalls) - 10_000), // its S3 port looks for the filer's calls there, whatever `port.grpc` says
    "port.grpc": filerCalls,
    master,
    defaultReplicaPlacement: THREE_COPIES,
    defaultStoreDir: join(folder, "filer"),
    s3: "true",
    "s3.port": s3Port,
    "s3.port.iceberg": "0",
    "s3.config": config,
  });
  const endpoint = `${HOST}:${s3Port}`;
  try {
    await until("three volume servers and the S3 port of SeaweedFS", START_LIMIT_MS, async () => {
      const topology = await fetch(`http://${HOST}:${masterPort}/dir/status`).then(
        (it) => it.text(),
        () => "",
      );
      const isOpen = await fetch(`http://${endpoint}`).then(
        () => true,
        () => false,
      );
      return isOpen && (topology.match(/"PublicUrl"/g) ?? []).length === 3 ? true : undefined;
    });
  } catch (error) {
    const logs = processes.map((process) => process.logTail(5)).join("\n");
    await close();
    throw new Error(`Cannot start SeaweedFS: ${String(error)}\n${logs}`, { cause: error });
  }
  const filer = `${HOST}:${Number(filerCalls) - 10_000}`;
  return { name: "SeaweedFS", version, endpoints: [endpoint], key, processes, filer, close };
}
