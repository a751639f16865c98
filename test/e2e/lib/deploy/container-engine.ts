/**
 * Runs what `deploy/Dockerfile` describes without a container engine: the packed package, installed by npm, with the
 * image's entry point, user and variables. A container has its own network, process and mount namespaces, a read-only
 * root, and no capabilities. This machine's `/usr` stands in for the base image.
 */
import { execFile, spawnSync } from "node:child_process";
import {
  chmodSync,
  chownSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  writeFileSync,
} from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { promisify } from "node:util";
import { root } from "../../../../scripts/lib/repository.ts";
import { type Need, namespaces } from "../faults/machine.ts";
import { NetNamespaces } from "../net-namespaces.ts";
import { type NodeCommand, NodeProcess } from "../node-process.ts";

const run = promisify(execFile);
const dockerfile = readFileSync(join(root, "deploy/Dockerfile"), "utf8");
const lastStage = dockerfile.slice(dockerfile.lastIndexOf("\nFROM "));
const instruction = (name: string): string => new RegExp(`^${name} (.*)`, "m").exec(lastStage)?.[1] ?? "";
const [uid = 0, gid = 0] = instruction("USER").split(":").map(Number);

export const containers: readonly Need[] = [
  namespaces,
  ...["tini", "bwrap"].map((name) => ({ name, isMet: () => spawnSync(name, ["--version"]).status === 0 })),
];

export interface ContainerSpec {
  /** The network namespace, from 1. */
  readonly host: number;
  readonly entrypoint?: readonly string[] | null;
  readonly args: readonly string[];
  readonly env?: Readonly<Record<string, string>>;
  readonly mounts: readonly { readonly source: string; readonly target: string; readonly readOnly?: boolean }[];
}

export class ContainerEngine {
  readonly directory: string = mkdtempSync(join(tmpdir(), "althing-containers-"));
  readonly network: NetNamespaces;
  readonly #started: NodeProcess[] = [];

  constructor(hosts: number) {
    this.network = NetNamespaces.open(hosts);
    this.setNames({});
  }

  /** Needs a built package and npm's registry. */
  async build(): Promise<void> {
    const [cwd, prefix] = [this.directory, join(this.directory, "local")];
    const { stdout } = await run("npm", ["pack", "--silent", "--ignore-scripts", root], { cwd });
    const flags = /^ +npm (install .*) --cache /m.exec(dockerfile)?.[1]?.split(" ") ?? [];
    await run("npm", [...flags, "--prefix", prefix, `./${stdout.trim()}`], { cwd });
    writeFileSync(join(prefix, "bin/node"), ""); // a mount point
  }

  /** Replaces the host names that containers can resolve, also for running ones. */
  setNames(hosts: Readonly<Record<string, number>>): void {
    const lines = Object.entries(hosts).map(([name, host]) => `${this.network.address(host)} ${name}\n`);
    writeFileSync(join(this.directory, "hosts"), `127.0.0.1 localhost\n${lines.join("")}`);
  }

  /** Creates a directory of the image's user, unless it exists. */
  volume(name: string): string {
    const path = join(this.directory, "volumes", name);
    mkdirSync(path, { recursive: true });
    chownSync(path, uid, gid);
    return path;
  }

  /** Starts a container in the background. `stop` of the result does not reach it; see `terminate`. */
  start(name: string, spec: ContainerSpec): NodeProcess {
    const container = new NodeProcess(this.#command(spec), join(this.directory, `${name}.log`));
    this.#started.push(container);
    container.start();
    return container;
  }

  /** Runs a container to its end, and returns its stdout. Rejects unless the exit code is 0. */
  async run(spec: ContainerSpec): Promise<string> {
    const { file, args } = this.#command(spec);
    return (await run(file, args)).stdout;
  }

  /** Sends SIGTERM to process 1 of a container. */
  terminate({ pid }: NodeProcess): void {
    process.kill(Number(readFileSync(`/proc/${pid}/task/${pid}/children`, "utf8")), "SIGTERM");
  }

  /** The last lines of every container's log. */
  logs(): string {
    return this.#started.map((container) => container.logTail(8)).join("\n\n");
  }

  async close(): Promise<void> {
    for (const { pid, running } of this.#started) {
      if (running) spawnSync("sh", ["-c", `kill -9 $(cat /proc/${pid}/task/${pid}/children)`]);
    }
    await Promise.all(this.#started.map((container) => container.kill()));
    this.network.close();
    rmSync(this.directory, { recursive: true, maxRetries: 5 });
  }

  #command({ host, entrypoint, args, env, mounts }: ContainerSpec): NodeCommand {
    const temporary = mkdtempSync(join(this.directory, "tmp-"));
    chmodSync(temporary, 0o1777);
    const variables = Object.entries({ PATH: "/usr/local/bin:/usr/bin:/bin", ...env }).map((pair) => pair.join("="));
    const system = readdirSync("/").filter((name) => /^(usr|s?bin|lib.*)$/.test(name));
    const directories = ["/etc", "/etc/althing", "/var", "/var/lib"];
    return this.network.wrap(host, "bwrap", [
      ...["--unshare-pid", "--as-pid-1", "--proc", "/proc", "--dev", "/dev", "--bind", temporary, "/tmp"],
      ...directories.flatMap((path) => ["--perms", "0755", "--dir", path]),
      ...system.flatMap((name) => ["--ro-bind", `/${name}`, `/${name}`]),
      ...["--ro-bind", join(this.directory, "local"), "/usr/local"],
      ...["--ro-bind", process.execPath, "/usr/local/bin/node"],
      ...["--ro-bind", join(this.directory, "hosts"), "/etc/hosts"],
      ...mounts.flatMap(({ source, target, readOnly }) => [readOnly === true ? "--ro-bind" : "--bind", source, target]),
      ...["--remount-ro", "/", "--chdir", instruction("WORKDIR")],
      ...["setpriv", `--reuid=${uid}`, `--regid=${gid}`, "--clear-groups", "--inh-caps=-all", "--bounding-set=-all"],
      ...["env", "-i", instruction("ENV"), ...variables],
      ...(entrypoint ?? (JSON.parse(instruction("ENTRYPOINT")) as readonly string[])), // the exec form
      ...args,
    ]);
  }
}
