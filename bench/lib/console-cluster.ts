/** The cluster that `npm run bench console` looks at: `althing dev` from the bundle, with many keys and tablets. */
import { type ChildProcess, spawn } from "node:child_process";
import { once } from "node:events";
import { existsSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { root } from "../../scripts/lib/repository.ts";
import { atExit } from "../../test/e2e/lib/at-exit.ts";
import { until } from "../../test/e2e/lib/until.ts";
import { childrenOf } from "./process-cost.ts";

interface DevNode {
  readonly id: number;
  readonly port: number;
}

interface Tablet {
  readonly tablet: number;
  readonly from: { readonly text: string } | null;
  readonly to: { readonly text: string } | null;
  readonly leader: { readonly node: number } | null;
}

/** etcd's limit for one transaction. */
const PUTS_AT_ONCE = 128;
const CALLS_AT_ONCE = 16;
/** A split waits most of its time: for a checkpoint, and for an election. */
const SPLITS_AT_ONCE = 96;
const KEYS_IN_FOLDER = 1_000;
const LIMIT_MS = 120_000;

export const digits = (n: number): string => String(n).padStart(7, "0");

export class ConsoleCluster {
  #nodes: readonly DevNode[] = [];
  readonly #child: ChildProcess;

  private constructor(child: ChildProcess) {
    this.#child = child;
  }

  static async start(folder: string, port: number): Promise<ConsoleCluster> {
    const program = join(root, "dist/bundle/main.js");
    if (!existsSync(program))
      throw new Error("Run `npm run build` first: the benchmark measures the published program");
    const args = [program, "dev", "--json", "--port", String(port), "--dir", folder];
    const env = { ...process.env, ALTHING_GUEST_ACCESS: "all" }; // the benchmark splits tablets
    const child = spawn(process.execPath, args, { stdio: ["pipe", "pipe", "ignore"], env });
    atExit(() => child.kill("SIGKILL")); // its nodes end with it
    const cluster = new ConsoleCluster(child);
    await new Promise<void>((resolve, reject) => {
      child.once("exit", () => reject(new Error(`Cannot start althing dev on port ${port}: it has ended`)));
      createInterface({ input: child.stdout }).on("line", (line) => {
        const { event, nodes = [] } = JSON.parse(line) as { readonly event: string; readonly nodes?: DevNode[] };
        if (event !== "ready") return;
        cluster.#nodes = nodes;
        resolve();
      });
    });
    return cluster;
  }

  /** Of the processes that run now: a node that was started again has another one. */
  get pids(): readonly number[] {
    const commandOf = (pid: number): string => {
      try {
        return readFileSync(`/proc/${pid}/cmdline`, "utf8");
      } catch {
        return ""; // it has just ended
      }
    };
    const children = childrenOf(this.#child.pid ?? 0);
    return this.#nodes.map(({ id }) => children.find((pid) => commandOf(pid).includes(`node-${id}`)) ?? 0);
  }

  origin(node: number): string {
    return `http://127.0.0.1:${this.#nodes[node - 1]?.port}`;
  }

  /** Asks a node, until it says yes. Everything that is asked here may be done twice. */
  async ask<T>(path: string, body?: object, node = 1): Promise<T> {
    const init = body === undefined ? {} : { method: "POST", body: JSON.stringify(body) };
    return await until(`a response to ${path}`, LIMIT_MS, async () => {
      const answer = await fetch(this.origin(node) + path, init).catch(() => undefined);
      const text = await answer?.text();
      return answer?.ok === true ? (JSON.parse(text ?? "") as T) : undefined;
    });
  }

  /** Half of them in the folder `flat/`, and half in folders of a thousand below `tree/`. */
  async writeKeys(count: number): Promise<void> {
    const nameOf = (i: number): string =>
      i < count / 2 ? `flat/${digits(i)}` : `tree/${digits(Math.floor(i / KEYS_IN_FOLDER))}/${digits(i)}`;
    await eachOf(Math.ceil(count / PUTS_AT_ONCE), CALLS_AT_ONCE, async (part) => {
      const first = part * PUTS_AT_ONCE;
      const success = Array.from({ length: Math.min(PUTS_AT_ONCE, count - first) }, (_, i) => ({
        requestPut: { key: btoa(nameOf(first + i)), value: btoa(`value ${first + i}`) },
      }));
      await this.ask("/v3/kv/txn", { success });
    });
    const { total } = await this.ask<{ readonly total: number }>("/_althing/v1/console/keys");
    if (total !== count) throw new Error(`Cannot use the run: the node has ${total} keys, and ${count} were written`);
  }

  async writeRow(text: string): Promise<void> {
    await this.ask("/_althing/v1/transactions/run", {
      statements: [{ type: "put", key: { text }, value: { json: 0 } }],
    });
  }

  async tablets(): Promise<readonly Tablet[]> {
    return (await this.ask<{ readonly tablets: readonly Tablet[] }>("/_althing/v1/tablets")).tablets;
  }

  /** Halves all tablets, until there are so many. */
  async splitTablets(count: number): Promise<void> {
    await this.writeRow(digits(0));
    for (;;) {
      const tablets = await this.tablets();
      if (tablets.length >= count) return;
      await eachOf(tablets.length, SPLITS_AT_ONCE, async (i) => {
        const [from, to] = [Number(tablets[i]?.from?.text ?? 0), Number(tablets[i]?.to?.text ?? count)];
        if (to - from < 2) return;
        const body = JSON.stringify({ at: { text: digits(Math.floor((from + to) / 2)) } });
        const url = `${this.origin(1)}/_althing/v1/tablets/${tablets[i]?.tablet}/split`;
        const answer = await fetch(url, { method: "POST", body }).catch(() => undefined);
        await answer?.text(); // what has failed is tried in the next round
      });
    }
  }

  async close(): Promise<void> {
    if (this.#child.exitCode !== null) return;
    this.#child.kill("SIGKILL");
    await once(this.#child, "exit");
  }
}

async function eachOf(count: number, atOnce: number, work: (index: number) => Promise<void>): Promise<void> {
  let next = 0;
  const worker = async (): Promise<void> => {
    while (next < count) await work(next++);
  };
  await Promise.all(Array.from({ length: atOnce }, worker));
}
