/** The systems of `npm run bench saga`: their servers, and a process that runs the sagas. */
import { type ChildProcess, execFileSync, fork } from "node:child_process";
import { readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { PostgresServer, postgresBinDirectory } from "../../src/host/postgres/testing/postgres-server.ts";
import { althingSpec } from "../../test/e2e/lib/althing-spec.ts";
import { atExit } from "../../test/e2e/lib/at-exit.ts";
import { Cluster } from "../../test/e2e/lib/cluster.ts";
import { freePorts } from "../../test/e2e/lib/free-ports.ts";
import { NodeProcess } from "../../test/e2e/lib/node-process.ts";
import { until } from "../../test/e2e/lib/until.ts";
import { installPackages } from "./npm-packages.ts";
import { profiled } from "./profiled.ts";
import type { PeerName, SagaJob, SagaMeasure } from "./saga-peer.ts";

const START_MS = 60_000;
/** A clock tick of `/proc`: 10 ms on every Linux that Node.js runs on. */
const TICK_MS = 10;

export interface SagaSystem {
  readonly name: string;
  readonly version: string;
  readonly peer: PeerName;
  readonly url: string;
  readonly packages: string;
  /**
   * On which its programs listen, if they do. The next process has the same one, because Restate looks for its runs
   * there.
   */
  readonly port: number;
  /** A directory for the CPU profiles of Althing's nodes and of the processes that run the sagas. */
  readonly profiles: string | undefined;
  /** The servers, without the process that runs the sagas. */
  readonly servers: () => readonly number[];
  close(): Promise<void>;
}

export async function althingOnNodes(folder: string, profiles?: string): Promise<SagaSystem> {
  const spec = althingSpec({ preferBuilt: true });
  const options = { ports: await freePorts(6), folder };
  const cluster = await Cluster.start(profiles === undefined ? spec : profiled(spec, profiles), options);
  return {
    name: "Althing, three nodes",
    version: spec.version(),
    peer: "althing",
    url: cluster.endpoints[0] ?? "",
    packages: folder,
    port: 0,
    profiles,
    servers: () => cluster.nodes.map((node) => node.process.pid),
    close: async () => {
      if (profiles !== undefined) await Promise.all(cluster.nodes.map((node) => node.process.stop(30_000)));
      await cluster.close();
    },
  };
}

export async function onPostgres(folder: string, peer: "althing" | "dbos", profiles?: string): Promise<SagaSystem> {
  const server = await PostgresServer.start({ directory: folder, isSynced: true });
  const version = execFileSync(join(postgresBinDirectory ?? "", "postgres"), ["--version"], { encoding: "utf8" });
  const on = `PostgreSQL ${/\d+/.exec(version)?.[0] ?? ""}`;
  const packages = join(folder, "packages");
  const own = peer === "althing" ? althingSpec().version() : installPackages(packages, ["@dbos-inc/dbos-sdk"]);
  return {
    name: `${peer === "althing" ? "Althing" : "DBOS Transact"}, ${on}`,
    version: own,
    peer,
    url: server.url,
    packages,
    port: 0,
    profiles,
    servers: () => [server.pid],
    close: () => server.close(),
  };
}

export async function restate(folder: string): Promise<SagaSystem> {
  const packages = join(folder, "packages");
  const version = installPackages(packages, ["@restatedev/restate-server", "@restatedev/restate-sdk"]);
  const [port = 0, ...ports] = await freePorts(3);
  const ingress = Math.max(...ports);
  const admin = ingress + 1; // as `saga-restate.ts` expects it
  const own = join(packages, "node_modules", "@restatedev");
  // The program itself, for this CPU: the one on the path starts it and would leave it behind.
  const program = readdirSync(own).find((name) => name.startsWith("restate-server-")) ?? "restate-server";
  const server = new NodeProcess(
    {
      file: join(own, program, "bin", "restate-server"),
      args: ["--base-dir", join(folder, "data")],
      env: {
        RESTATE_INGRESS__BIND_ADDRESS: `127.0.0.1:${ingress}`,
        RESTATE_ADMIN__BIND_ADDRESS: `127.0.0.1:${admin}`,
        RESTATE_BIND_ADDRESS: `127.0.0.1:${ports[0] === ingress ? ports[1] : ports[0]}`,
        RESTATE_LOG_FILTER: "warn",
        DO_NOT_TRACK: "1",
      },
    },
    join(folder, "restate.log"),
  );
  server.start();
  await until("the admin API of Restate", START_MS, async () => {
    if (!server.running) throw new Error(`Cannot start Restate: ${server.logTail()}`);
    const answer = await fetch(`http://127.0.0.1:${admin}/health`).catch(() => undefined);
    return answer?.ok === true ? true : undefined;
  });
  return {
    name: "Restate",
    version,
    peer: "restate",
    url: `http://127.0.0.1:${ingress}`,
    packages,
    port,
    profiles: undefined,
    servers: () => [server.pid],
    close: () => server.kill(),
  };
}

/** The process that runs the sagas of one system. */
export class SagaProcess {
  readonly #child: ChildProcess;
  readonly #forget: () => void;

  private constructor(child: ChildProcess) {
    this.#child = child;
    this.#forget = atExit(() => child.kill("SIGKILL"));
  }

  /** `signal` kills it, and what waits for it fails. */
  static async start(system: SagaSystem, isHanging: boolean, signal?: AbortSignal): Promise<SagaProcess> {
    const { peer, url, packages, port, profiles } = system;
    const options = JSON.stringify({ url, packages, port, isHanging });
    const env = { ...process.env, RESTATE_LOGGING: "ERROR" }; // else it writes two lines for each run
    const execArgv = profiles === undefined ? [] : ["--cpu-prof", `--cpu-prof-dir=${profiles}`];
    signal?.throwIfAborted();
    const child = fork(new URL("./saga-process.ts", import.meta.url), [peer, options], { env, execArgv });
    signal?.addEventListener("abort", () => child.kill("SIGKILL"));
    const started = new SagaProcess(child);
    await started.#answer();
    return started;
  }

  get pid(): number {
    return this.#child.pid ?? 0;
  }

  async do(job: SagaJob): Promise<SagaMeasure> {
    if (!this.#child.connected) throw endedError();
    const answer = this.#answer();
    this.#child.send(job, () => undefined); // if it has just ended, the response fails
    return await answer;
  }

  /** It exits without being killed, so that it can write its profile. */
  async end(): Promise<void> {
    const ended = new Promise((resolve) => this.#child.once("exit", resolve));
    this.#child.disconnect();
    await ended;
    this.#forget();
  }

  async kill(): Promise<void> {
    const { exitCode, signalCode } = this.#child;
    if (exitCode === null && signalCode === null) {
      const ended = new Promise((resolve) => this.#child.once("exit", resolve));
      this.#child.kill("SIGKILL");
      await ended;
    }
    this.#forget();
  }

  #answer(): Promise<SagaMeasure> {
    return new Promise((resolve, reject) => {
      const ended = (): void => reject(endedError());
      this.#child.once("exit", ended);
      this.#child.once("message", (message: { readonly measure: SagaMeasure; readonly why?: string }) => {
        this.#child.off("exit", ended);
        if (message.why === undefined) resolve(message.measure);
        else reject(new Error(message.why));
      });
    });
  }
}

const endedError = (): Error => new Error("Cannot use the run: the process of the sagas has ended");

/** User and system time of the processes and of all their children, also of those that have ended (proc(5), `stat`). */
export function cpuMsOf(pids: readonly number[]): number {
  const wanted = new Set(pids);
  let ticks = 0;
  for (const entry of readdirSync("/proc")) {
    if (!/^\d+$/.test(entry)) continue;
    let text: string;
    try {
      text = readFileSync(`/proc/${entry}/stat`, "utf8");
    } catch {
      continue; // it has just ended
    }
    const fields = text.slice(text.lastIndexOf(")") + 2).split(" ");
    const isOwn = wanted.has(Number(entry));
    if (!isOwn && !wanted.has(Number(fields[1]))) continue;
    ticks += Number(fields[11]) + Number(fields[12]);
    if (isOwn) ticks += Number(fields[13]) + Number(fields[14]);
  }
  return ticks * TICK_MS;
}
