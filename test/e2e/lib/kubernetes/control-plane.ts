/**
 * Kubernetes' control plane, started by the commands of `docs/guide/kubernetes.md`. Only the addresses and the
 * directory are replaced, and the flags for TLS are added, so the guide stays true.
 */
import { spawnSync } from "node:child_process";
import { mkdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { freePorts } from "../free-ports.ts";
import { NodeProcess } from "../node-process.ts";
import { shellCommands } from "../page-commands.ts";
import { until } from "../until.ts";
import { KubeApi } from "./kube-api.ts";

const guide = fileURLToPath(new URL("../../../../docs/guide/kubernetes.md", import.meta.url));
const READY_LIMIT_MS = 120_000;

export class ControlPlane {
  readonly api: KubeApi;
  readonly env: Readonly<Record<string, string>>;
  readonly #processes: readonly NodeProcess[];

  private constructor(api: KubeApi, env: Readonly<Record<string, string>>, processes: readonly NodeProcess[]) {
    this.api = api;
    this.env = env;
    this.#processes = processes;
  }

  /** `path` has Kubernetes' programs. Keys, certificates and logs go to `folder`. */
  static async start(options: {
    readonly endpoints: readonly string[];
    readonly folder: string;
    readonly path: string;
    /** The files with which the API server verifies the nodes and authenticates itself. */
    readonly tls: { readonly caFile: string; readonly certFile: string; readonly keyFile: string };
    /** More flags for the API server. */
    readonly flags?: readonly string[];
  }): Promise<ControlPlane> {
    const { endpoints, folder, path, tls, flags = [] } = options;
    const tlsFlags = `--etcd-cafile=${tls.caFile} --etcd-certfile=${tls.certFile} --etcd-keyfile=${tls.keyFile}`;
    const [apiPort = 0, controllersPort = 0] = await freePorts(2);
    const places: Readonly<Record<string, string>> = {
      "http://127.0.0.1:7400,http://127.0.0.1:7410,http://127.0.0.1:7420": endpoints.map((e) => `https://${e}`).join(),
      ".althing/kube": folder,
      "6443": String(apiPort),
      "10257": String(controllersPort),
    };
    const command = (start: string): string => {
      let text = commandOfGuide(start);
      for (const [there, here] of Object.entries(places)) text = text.replaceAll(there, here);
      return text;
    };
    const env = { PATH: path, KUBECONFIG: join(folder, "config"), HOME: folder }; // kubectl keeps a cache at home
    const run = (file: string, text: string): NodeProcess =>
      new NodeProcess({ file: "sh", args: ["-c", `exec ${text}`], env }, join(folder, `${file}.log`));

    mkdirSync(folder, { recursive: true });
    runShell(command("mkdir"), env);
    const apiServer = run("api-server", [command("kube-apiserver"), tlsFlags, ...flags].join(" "));
    const controllers = run("controllers", command("kube-controller-manager"));
    const api = new KubeApi({ port: apiPort, folder });
    const plane = new ControlPlane(api, env, [apiServer, controllers]);
    try {
      apiServer.start();
      runShell(command("cat"), env);
      await until("the API server", READY_LIMIT_MS, async () => {
        if (!apiServer.running) throw new Error("Cannot continue: the API server has ended");
        return (await api.call("GET", "/readyz")).status === 200 ? true : undefined;
      });
      controllers.start();
      return plane;
    } catch (error) {
      const log = apiServer.logTail();
      await plane.close();
      throw new Error(`Cannot start Kubernetes: ${String(error)}\n${log}`, { cause: error });
    }
  }

  /** Runs kubectl and returns its output. */
  kubectl(...args: readonly string[]): string {
    const { status, stdout, stderr } = spawnSync("kubectl", args, { env: this.env, encoding: "utf8" });
    if (status !== 0) throw new Error(`Cannot run kubectl ${args.join(" ")}: ${stderr}`);
    return stdout;
  }

  async close(): Promise<void> {
    this.api.close();
    await Promise.all(this.#processes.map((process) => process.kill()));
  }
}

/** The arguments of the guide's `althing user` commands, which create the API server's user. */
export const userCommandsOfGuide = (): readonly (readonly string[])[] =>
  shellCommands(readFileSync(guide, "utf8")).filter(([command]) => command === "user");

/** The command of the guide that begins with `start`. */
function commandOfGuide(start: string): string {
  const blocks = [...readFileSync(guide, "utf8").matchAll(/^```\n(.*?)^```$/gms)].map(([, block = ""]) => block.trim());
  const found = blocks.filter((block) => block.startsWith(`${start} `));
  const [command] = found;
  if (command === undefined || found.length > 1) {
    throw new Error(`Cannot find the command: ${guide} has ${found.length} blocks that begin with ${start}`);
  }
  return command;
}

function runShell(command: string, env: Readonly<Record<string, string>>): void {
  const { status, stderr } = spawnSync("sh", ["-c", command], { env, encoding: "utf8" });
  if (status !== 0) throw new Error(`Cannot run ${command}: ${stderr}`);
}
