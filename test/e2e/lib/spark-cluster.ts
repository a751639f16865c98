/** A standalone Spark cluster on loopback: a master, and two workers with one core each. */
import { type ChildProcess, spawn, spawnSync } from "node:child_process";
import { once } from "node:events";
import { openSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { atExit } from "./at-exit.ts";
import { freePorts } from "./free-ports.ts";
import { until } from "./until.ts";

export const hasSpark = (): boolean => spawnSync("sh", ["-c", "command -v spark-submit spark-class"]).status === 0;

export class SparkCluster {
  readonly url: string;
  readonly #folder: string;
  readonly #processes: { readonly child: ChildProcess; readonly forget: () => void }[] = [];

  private constructor(url: string, folder: string) {
    this.url = url;
    this.#folder = folder;
  }

  /** `folder` gets the logs of all its processes. */
  static async start(folder: string): Promise<SparkCluster> {
    const [port = 0] = await freePorts(1);
    const cluster = new SparkCluster(`spark://127.0.0.1:${port}`, folder);
    await cluster.#start("master", "master.Master", ["--port", String(port)], "I have been elected leader");
    for (const name of ["worker-1", "worker-2"]) {
      const args = ["--cores", "1", "--memory", "1g", "--work-dir", join(folder, name), cluster.url];
      await cluster.#start(name, "worker.Worker", args, "Successfully registered");
    }
    return cluster;
  }

  async close(): Promise<void> {
    for (const { child, forget } of this.#processes.splice(0).reverse()) {
      if (child.kill("SIGTERM")) await once(child, "exit");
      forget();
    }
  }

  async #start(name: string, type: string, args: readonly string[], ready: string): Promise<void> {
    const log = join(this.#folder, `${name}.log`);
    const fd = openSync(log, "w");
    const all = [`org.apache.spark.deploy.${type}`, "--host", "127.0.0.1", "--webui-port", "0", ...args];
    const env = { ...process.env, SPARK_MASTER_OPTS: "-Dspark.master.rest.enabled=false" };
    const child = spawn("spark-class", all, { env, stdio: ["ignore", fd, fd] });
    this.#processes.push({ child, forget: atExit(() => child.kill("SIGTERM")) });
    await until(`Spark's ${name}`, 300_000, () => readFileSync(log, "utf8").includes(ready) || undefined, 200);
  }
}
